/**
 * Applies the entries that change the list of databases (D9): creates, forks, loads, settings and drops. A new
 * file is published before the catalog names it. database_set.ts then moves the catalog past the entry.
 */
import { assert, assertDefined } from "../../../base/assert.ts";
import { DATABASES_MAX, DEFAULT_NAME, nameTakenText } from "../../../base/named_database.ts";
import type { CreateDatabaseCommand } from "../../../command/command.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { unknownDatabase } from "../../../command/database_id.ts";
import type { EntryResult } from "../../../node/ports.ts";
import type {
  Catalog,
  CatalogChange,
  CatalogDatabase,
  ReplayScope,
} from "../../catalog/catalog.ts";
import { databaseFile } from "../../catalog/catalog_paths.ts";
import { createDatabaseFile, isPublished } from "../../catalog/new_files.ts";
import { applyLoadEntry, publishStaged } from "../../load/staged_file.ts";
import { firstRecord, type Position } from "../../system_tables/state_record.ts";
import type { ApplyBatch } from "../thread/apply_batch.ts";
import type { BatchOutcome } from "../entries/batch_runner.ts";
import type { FileCache } from "./file_cache.ts";
import type { Writer } from "../writer.ts";

/** The file of a load or a fork (S6), which the main thread has handed over. */
export interface StagedFile {
  readonly name: string;
  readonly path: string;
}

export interface CatalogEditorOptions {
  /** That of the named databases. */
  readonly folder: string;
  readonly files: Pick<FileCache, "close">;
  readonly defaultWriter: Writer;
  readonly replay: ReplayScope | undefined;
}

export const NO_DATABASE: EntryResult = {
  error: unknownDatabase().message,
  code: unknownDatabase().code,
};

type Outcome = EntryResult | { readonly awaitedFile: string };

/** Its methods throw on a full disk, and may then be repeated. */
export class CatalogEditor {
  /** Lets the entry that has awaited this file be applied. */
  staged: StagedFile | undefined;
  readonly #options: CatalogEditorOptions;
  #changes: CatalogChange[] | undefined;

  constructor(options: CatalogEditorOptions) {
    this.#options = options;
  }

  /** Those since the last call; undefined for none, unless the catalog is new. */
  takeChanges(): readonly CatalogChange[] | undefined {
    const changes = this.#changes;
    this.#changes = undefined;
    return changes;
  }

  onFirstCatalog(): void {
    this.#changes ??= [];
  }

  apply(catalog: Catalog, batch: ApplyBatch, at: number): Outcome {
    const command = decodeCommand(batch.bytes.subarray(batch.from(at), batch.to(at)));
    if (command.kind === "create_database") {
      return this.#create(catalog, command, catalog.positionAfter(batch, at));
    }
    assert("id" in command, "CatalogEditor: another kind of command");
    const database = catalog.get(command.id);
    if (database === undefined) return command.kind === "drop_database" ? "[]" : NO_DATABASE;
    if (command.kind === "drop_database") return this.#record(catalog, "dropped", database);
    return this.#record(catalog, "configured", {
      ...database,
      settings: { ...database.settings, ...command.settings },
    });
  }

  /** Gives a new file to the database of the first entry without an answer. @returns false if that is not here. */
  load(
    catalog: Catalog,
    batch: ApplyBatch,
    { answers, name }: Pick<BatchOutcome, "answers"> & { readonly name: string },
  ): boolean {
    const old = assertDefined(
      catalog.get(batch.database(answers.length)),
      "CatalogEditor: no database to load",
    );
    const index = batch.index(answers.length);
    const path = this.#pathOf(loadedAt(old, index));
    const [{ staged }, { library }] = [this, this.#options.defaultWriter.connection];
    const isThere = isPublished(path);
    if (!isThere && this.#options.replay !== undefined) {
      this.#record(catalog, "loaded", { ...old, lost: { index, lastIndex: old.lastIndex } });
      return true;
    }
    if (!isThere) {
      if (staged?.name !== name) return false;
      const paths = { staged: staged.path, statePath: this.#pathOf(old), path };
      publishStaged(
        library,
        paths,
        () => applyLoadEntry(library, staged, { batch, answers, shared: catalog }),
      );
    }
    this.#record(catalog, "loaded", loadedAt(old, index));
    return true;
  }

  /** Whether a replay passes over this entry's database. A lost one returns with the file of a later load. */
  leavesOut(catalog: Catalog, batch: ApplyBatch, at: number): boolean {
    if (this.#options.replay === undefined) return false;
    const database = catalog.get(batch.database(at));
    if (!this.#isWanted(database?.name ?? DEFAULT_NAME)) return true;
    if (database?.lost === undefined) return false;
    const loaded = loadedAt(database, batch.index(at));
    if (!isPublished(this.#pathOf(loaded))) return true;
    this.#record(catalog, "loaded", loaded);
    return false;
  }

  #create(catalog: Catalog, command: CreateDatabaseCommand, position: Position): Outcome {
    const { name, nonce, foreignKeys, loadedFile } = command;
    const present = catalog.named(name);
    if (present !== undefined) {
      return present.nonce === nonce ? "[]" : { error: nameTakenText(name), code: "bad_request" };
    }
    if (catalog.size >= DATABASES_MAX) {
      return {
        error: `Cannot create a database: a cluster holds at most ${DATABASES_MAX}`,
        code: "conflict",
      };
    }
    const database = catalog.plan(command);
    const path = this.#pathOf(database);
    if (!this.#isWanted(name) || isPublished(path)) {
      return this.#record(catalog, "created", database);
    }
    if (loadedFile !== undefined && this.staged?.name !== loadedFile) {
      if (this.#options.replay === undefined) return { awaitedFile: loadedFile };
      return this.#record(catalog, "created", {
        ...database,
        lost: { index: database.fileIndex, lastIndex: 0 },
      });
    }
    const { clusterId, connection: { library }, record: { extensions } } =
      this.#options.defaultWriter;
    createDatabaseFile(library, { path, staged: loadedFile && this.staged?.path }, {
      record: { ...firstRecord(position, { clusterId, foreignKeys }), extensions },
      identity: { clusterId, configuration: catalog.configuration },
    });
    return this.#record(catalog, "created", database);
  }

  #record(catalog: Catalog, kind: CatalogChange["kind"], database: CatalogDatabase): EntryResult {
    if (kind !== "configured") this.#options.files.close(database.id);
    if (kind === "dropped") catalog.remove(database);
    else catalog.add(database);
    (this.#changes ??= []).push({ kind, database });
    return "[]";
  }

  #isWanted(name: string): boolean {
    return (this.#options.replay?.database ?? name) === name;
  }

  #pathOf(database: CatalogDatabase): string {
    return databaseFile(this.#options.folder, database).path;
  }
}

function loadedAt(database: CatalogDatabase, index: number): CatalogDatabase {
  return {
    ...database,
    fileIndex: index,
    lastIndex: index,
    isLoaded: true,
    sizeBytes: 0,
    lost: undefined,
  };
}
