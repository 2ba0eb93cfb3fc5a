/**
 * Applies the entries that change the list of databases (D9): creates, forks, loads, settings and drops. A new
 * file is published before the catalog names it. database_set.ts then moves the catalog past the entry.
 */
import { assert, assertDefined } from "../../../base/errors/assert.ts";
import {
  DATABASES_MAX,
  DEFAULT_NAME,
  healingText,
  nameTakenText,
} from "../../../base/names/named_database.ts";
import { statementCosts } from "../../../base/telemetry/statement_counters.ts";
import type { CatalogCommand, CreateDatabaseCommand } from "../../../command/command.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { CommandReader } from "../../../command/command_reader.ts";
import { unknownDatabase } from "../../../command/database_id.ts";
import type { EntryResult } from "../../../node/ports/apply.ts";
import { supportsChecksums } from "../../../sqlite/page_checksums.ts";
import {
  type Catalog,
  type CatalogChange,
  type CatalogDatabase,
  loadedAt,
  type ReplayScope,
} from "../../catalog/catalog.ts";
import { databaseFile } from "../../shared/files/catalog_paths.ts";
import { createDatabaseFile, isPublished } from "./new_files.ts";
import { requireDamage } from "../../shared/files/file_damage.ts";
import { applyLoadEntry, publishStaged } from "./staged_file.ts";
import { firstRecord, type Position } from "../../system_tables/state_record.ts";
import type { ApplyBatch } from "../../shared/apply_batch.ts";
import type { BatchOutcome } from "../entries/batch_runner.ts";
import type { FileCache } from "./file_cache.ts";
import type { FileWriter } from "../file_writer.ts";
import { Outages } from "./outages.ts";
import type { StagedFile } from "../../channels/writer_messages.ts";
import { levelRulesOf } from "../../shared/determinism/apply_rules.ts";

export interface CatalogEditorOptions {
  readonly catalog: Catalog;
  /** The folder of the named databases. */
  readonly folder: string;
  readonly files: Pick<FileCache, "close">;
  readonly defaultWriter: FileWriter;
  readonly replay: ReplayScope | undefined;
}

export const NO_DATABASE: EntryResult = {
  error: unknownDatabase().message,
  code: unknownDatabase().code,
};

/** The file that apply waits for. @see ApplyOutcome */
export interface AwaitedFile {
  readonly awaitedFile: string;
  readonly awaitedDatabase: number;
}

type Outcome = EntryResult | AwaitedFile;

/**
 * The result of an entry that this node has skipped because it lacks the database's file. Members
 * with the file apply the entry.
 */
export function passedOver({ name }: CatalogDatabase): EntryResult {
  return {
    error: `The write may or may not take effect. ${healingText(name)}`,
    code: "outcome_unknown",
  };
}

/** The methods throw on a full disk, and may then be called again. */
export class CatalogEditor {
  /** The staged file that an entry has waited for. Once it is set, the entry can be applied. */
  staged: StagedFile | undefined;
  readonly outages: Outages;
  readonly #catalog: Catalog;
  readonly #options: CatalogEditorOptions;
  #changes: CatalogChange[] | undefined;

  constructor(options: CatalogEditorOptions) {
    this.#catalog = options.catalog;
    this.#options = options;
    this.outages = new Outages(
      { ...options, record: (...change) => this.#record(...change) },
    );
  }

  /** Returns the changes since the last call; undefined for none, unless the catalog file is new. */
  takeChanges(): readonly CatalogChange[] | undefined {
    const changes = this.#changes;
    this.#changes = undefined;
    return changes;
  }

  onFirstCatalog(): void {
    this.#changes ??= [];
  }

  apply(batch: ApplyBatch, at: number): Outcome {
    const command = decodeCommand(batch.bytes.subarray(batch.from(at), batch.to(at)));
    assert(
      command.kind === "create_database" || "id" in command,
      "CatalogEditor: another kind of command",
    );
    const [{ request }, position] = [command, this.#catalog.positionAfter(batch, at)];
    if (request === undefined) return this.#run(command, position);
    const stamp = { index: batch.index(at), timeMs: batch.open(at, new CommandReader()).nowMs };
    const known = this.#catalog.requests.find(request, stamp);
    if (known !== undefined) return known;
    // No id is used twice, so this result need not be stored.
    if ("id" in command && this.#catalog.get(command.id) === undefined) return NO_DATABASE;
    const outcome = this.#run(command, position);
    if (typeof outcome === "object" && "awaitedFile" in outcome) return outcome;
    // The result has the database's settings after the command, or null after a drop.
    const database = "id" in command
      ? this.#catalog.get(command.id)
      : this.#catalog.named(command.name);
    // A fork whose file only this node lacks has succeeded, and every replica's catalog must store
    // the same result.
    const isDone = !(typeof outcome === "object" && "error" in outcome) ||
      outcome.code === "outcome_unknown";
    const result = isDone ? JSON.stringify([database?.settings ?? null]) : outcome;
    this.#catalog.requests.remember(request, stamp, result);
    return typeof outcome === "string" ? result : outcome;
  }

  #run(command: CatalogCommand, position: Position): Outcome {
    if (command.kind === "create_database") return this.#create(command, position);
    const database = this.#catalog.get(command.id);
    if (database === undefined) return command.kind === "drop_database" ? "[]" : NO_DATABASE;
    if (command.kind === "drop_database") return this.#record("dropped", database);
    return this.#record("configured", {
      ...database,
      settings: { ...database.settings, ...command.settings },
    });
  }

  /**
   * Applies a load, which is the first entry without a result in `answers`: the staged file `name`
   * becomes the database's file.
   */
  load(
    batch: ApplyBatch,
    { answers, name }: Pick<BatchOutcome, "answers"> & { readonly name: string },
  ): Outcome {
    const old = assertDefined(
      this.#catalog.get(batch.database(answers.length)),
      "CatalogEditor: no database to load",
    );
    const { library } = this.#options.defaultWriter.connection;
    const make = (path: string, staged = ""): void =>
      publishStaged(
        library,
        { staged, statePath: this.#pathOf(old), path },
        () =>
          applyLoadEntry(
            library,
            { path: staged, name },
            { batch, answers, shared: this.#catalog },
          ),
      );
    return this.#publish(loadedAt(old, batch.index(answers.length)), { name, make });
  }

  /**
   * Whether a replay skips this entry. A database that the replay has lost is applied again from a
   * later load whose file exists.
   */
  leavesOut(batch: ApplyBatch, at: number): boolean {
    if (this.#options.replay === undefined) return false;
    const database = this.#catalog.get(batch.database(at));
    if (!this.#isWanted(database?.name ?? DEFAULT_NAME)) return true;
    if (database?.lost === undefined) return false;
    const loaded = loadedAt(database, batch.index(at));
    if (!isPublished(this.#pathOf(loaded))) return true;
    this.#record("loaded", loaded);
    return false;
  }

  #create(command: CreateDatabaseCommand, position: Position): Outcome {
    const { name, nonce, replaces } = command;
    if (replaces !== undefined) {
      const old = this.#catalog.get(replaces);
      if (old === undefined) return NO_DATABASE;
      return this.#makeFile(loadedAt(old, position.appliedIndex), { command, position });
    }
    const present = this.#catalog.named(name);
    if (present !== undefined) {
      return present.nonce === nonce ? "[]" : { error: nameTakenText(name), code: "bad_request" };
    }
    if (this.#catalog.size >= DATABASES_MAX) {
      return {
        error: `Cannot create a database: a cluster holds at most ${DATABASES_MAX}`,
        code: "conflict",
      };
    }
    return this.#makeFile(this.#catalog.plan(command), { command, position });
  }

  /** Creates the database's file. It gets new system tables, so no earlier file is needed. */
  #makeFile(
    database: CatalogDatabase,
    { command, position }: { readonly command: CreateDatabaseCommand; readonly position: Position },
  ): Outcome {
    const { foreignKeys, loadedFile: name } = command;
    const { clusterId, connection: { library }, record: { extensions } } =
      this.#options.defaultWriter;
    const make = (path: string, staged?: string): void =>
      createDatabaseFile(
        library,
        { path, staged },
        {
          record: { ...firstRecord(position, { clusterId, foreignKeys }), extensions },
          identity: { clusterId, configuration: this.#catalog.configuration },
          closedSessions: command.replaces === undefined ? [] : this.#catalog.sessions,
          rememberedMs:
            command.replaces !== undefined && levelRulesOf(position.featureLevel).forgetsRestoredIds
              ? position.lastTimeMs
              : undefined,
        },
      );
    return this.#publish(database, { name, make });
  }

  /** Records a database with a new file. `name` is that of the staged file that `make` needs, if any. */
  #publish(
    planned: CatalogDatabase,
    { name, make }: {
      readonly name: string | undefined;
      readonly make: (path: string, staged?: string) => void;
    },
  ): Outcome {
    const hasChecksums = levelRulesOf(this.#catalog.position.featureLevel).addsChecksums &&
      supportsChecksums(this.#options.defaultWriter.connection.library);
    const database = { ...planned, ...hasChecksums && { hasChecksums } };
    const { id, fileIndex: index } = database;
    const [old, path] = [this.#catalog.get(id), this.#pathOf(database)];
    const kind = old === undefined ? "created" : "loaded";
    const miss = (cause: string): EntryResult => {
      this.outages.begin(database, cause);
      return passedOver(database);
    };
    if (!this.#isWanted(database.name) || isPublished(path)) {
      return this.#record(kind, database);
    }
    if (name !== undefined && this.staged?.name !== name) {
      if (this.#options.replay !== undefined) {
        const lost = { index, lastIndex: old?.lost?.lastIndex ?? old?.lastIndex ?? 0 };
        return this.#record(kind, { ...old ?? database, lost });
      }
      if (!this.outages.mayMiss(id, index)) return { awaitedFile: name, awaitedDatabase: id };
      return miss(`this node has not received the file of entry ${index}`);
    }
    try {
      make(path, name && this.staged?.path);
    } catch (error) {
      return miss(requireDamage(error));
    }
    return this.#record(kind, database);
  }

  #record(kind: CatalogChange["kind"], database: CatalogDatabase): EntryResult {
    if (kind !== "configured") this.#options.files.close(database.id);
    if (kind !== "configured" && kind !== "lost") this.outages.end(database.id);
    if (kind === "dropped") {
      this.#catalog.remove(database);
      this.outages.forget(database.id);
      statementCosts(database.id).clear(database.id);
    } else this.#catalog.add(database);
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
