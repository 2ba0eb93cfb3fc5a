/** The main thread's list of the named databases, and their part in a snapshot. The writer has the catalog. */
import { assert } from "../../base/assert.ts";
import { entryChainText } from "../../base/entry_chain.ts";
import { logIndex, term } from "../../base/ids.ts";
import { CHECKED_DATABASES_MAX } from "../../command/check_plan.ts";
import { databaseOf, DEFAULT_DATABASE, unknownDatabase } from "../../command/database_id.ts";
import type { AppliedState, LogEntry, NamedDatabase } from "../../node/ports.ts";
import type { GenerationPlace } from "../storage/state_folders.ts";
import type { CatalogChange } from "../writer/database_set.ts";
import type { CatalogRecord } from "./catalog.ts";
import { type DatabaseFile, databaseFile, databasesFolder } from "./catalog_paths.ts";
import { removeOutdated, syncDatabases, writeCatalog } from "./saved_catalogs.ts";
import { moveStaged, stageCatalog } from "./staged_catalog.ts";

export class NamedDatabases {
  /** Whether the node has ever applied the creation of one. */
  hasCatalog: boolean;
  readonly #folder: string;
  #byId: Map<number, NamedDatabase>;
  #saved: CatalogRecord | undefined;
  /** The catalogs of staged generations. */
  readonly #staged = new Map<number, CatalogRecord>();
  /** In the order of their last writes. */
  readonly #written = new Set<number>();

  constructor(dataDirectory: string, saved: CatalogRecord | undefined) {
    this.hasCatalog = saved !== undefined;
    this.#folder = databasesFolder(dataDirectory);
    this.#byId = new Map(saved?.databases.map((database) => [database.id, database]));
    this.#saved = saved;
  }

  /** In the order of their creation. */
  list(): readonly NamedDatabase[] {
    return [...this.#byId.values()];
  }

  /** @returns undefined for the default database. @throws {OperatingError} for an unknown one. */
  fileOf(id = DEFAULT_DATABASE): DatabaseFile | undefined {
    if (id === DEFAULT_DATABASE) return undefined;
    const database = this.#byId.get(id);
    if (database === undefined) throw unknownDatabase();
    return databaseFile(this.#folder, database);
  }

  /** By id. */
  files(databases = this.list()): readonly DatabaseFile[] {
    return databases.map((database) => databaseFile(this.#folder, database));
  }

  /** Undefined if there is no such named database. */
  find(id = DEFAULT_DATABASE): NamedDatabase | undefined {
    return this.#byId.get(id);
  }

  onWritten(entries: readonly LogEntry[]): void {
    for (const { kind, payload } of entries) {
      const id = kind === "normal" ? databaseOf(payload) : DEFAULT_DATABASE;
      this.#written.delete(id);
      if (this.#byId.has(id)) this.#written.add(id);
    }
  }

  /** @see IntegrityPort.takeWrittenDatabases */
  takeWritten(): readonly number[] {
    const ids = [...this.#written].slice(-CHECKED_DATABASES_MAX);
    this.#written.clear();
    return ids;
  }

  onChanges(changes: readonly CatalogChange[]): void {
    this.hasCatalog = true;
    for (const { kind, database } of changes) {
      if (kind === "dropped") {
        this.#byId.delete(database.id);
        this.#written.delete(database.id);
      } else this.#byId.set(database.id, database);
    }
  }

  /** Makes the catalog and its databases durable, unless a switch has overtaken it. */
  async save(catalog: CatalogRecord): Promise<void> {
    if (catalog.position.appliedIndex < this.#savedIndex) return;
    await syncDatabases(this.#folder, catalog.databases, this.#savedIndex);
    await writeCatalog(this.#folder, catalog);
    this.#saved = catalog;
  }

  /**
   * Completes a generation with its catalog, and makes the databases durable that did not come with it.
   * @param appliedIndex none of those may have a later entry.
   * @returns whether there are any.
   */
  async stage(
    place: GenerationPlace,
    catalog: CatalogRecord,
    appliedIndex: number,
  ): Promise<boolean> {
    const kept = await stageCatalog(place, catalog);
    assert(
      kept.every(({ lastIndex }) => lastIndex <= appliedIndex),
      "NamedDatabases: a file is missing",
    );
    await syncDatabases(this.#folder, kept, this.#savedIndex);
    this.#staged.set(place.generation, catalog);
    return kept.length > 0;
  }

  /** Switches to the catalog of a generation, if it has one. No database may be open. */
  async activate(place: GenerationPlace): Promise<CatalogRecord | undefined> {
    const catalog = this.#saved = this.#staged.get(place.generation);
    for (const other of this.#staged.keys()) {
      if (other <= place.generation) this.#staged.delete(other);
    }
    this.hasCatalog = catalog !== undefined;
    this.#byId = new Map(catalog?.databases.map((database) => [database.id, database]));
    if (catalog !== undefined) await moveStaged(place);
    return catalog;
  }

  get #savedIndex(): number {
    return this.#saved?.position.appliedIndex ?? 0;
  }

  /** @see removeOutdated */
  async onSnapshotRecorded(): Promise<void> {
    if (this.#saved !== undefined) await removeOutdated(this.#folder, this.#saved);
  }
}

export function appliedStateOf({ position, configuration, members }: CatalogRecord): AppliedState {
  return {
    index: logIndex(position.appliedIndex),
    term: term(position.appliedTerm),
    entryChain: entryChainText(position.entryChain),
    configuration,
    members,
  };
}
