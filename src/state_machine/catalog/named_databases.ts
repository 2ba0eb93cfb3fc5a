/** The main thread's list of the named databases, and their part in a snapshot. The writer has the catalog. */
import { assert } from "../../base/assert.ts";
import { entryChainText } from "../../base/entry_chain.ts";
import { logIndex, term } from "../../base/ids.ts";
import { CHECKED_DATABASES_MAX } from "../../command/check_plan.ts";
import { DEFAULT_DATABASE, unknownDatabase } from "../../command/database_id.ts";
import type { AppliedState, DatabaseWrite, NamedList } from "../../node/ports.ts";
import type { GenerationPlace } from "../storage/state_folders.ts";
import type { AppliedReply } from "../writer/thread/writer_messages.ts";
import type { CatalogDatabase, CatalogRecord } from "./catalog.ts";
import { type DatabaseFile, databaseFile, databasesFolder } from "./catalog_paths.ts";
import { removeOutdated, syncDatabases, writeCatalog } from "./saved_catalogs.ts";
import { moveStaged, stageCatalog } from "./staged_catalog.ts";

export class NamedDatabases implements NamedList {
  hasCatalog = false;
  lastIndex = 0;
  version = 0;
  readonly #folder: string;
  readonly #byId = new Map<number, CatalogDatabase>();
  readonly #byName = new Map<string, CatalogDatabase>();
  readonly #listeners: ((write: DatabaseWrite) => void)[] = [];
  #defaultIndex: number | undefined;
  #saved: CatalogRecord | undefined;
  /** The catalogs of staged generations. */
  readonly #staged = new Map<number, CatalogRecord>();
  /** In the order of their last writes. */
  readonly #written = new Set<number>();

  constructor(dataDirectory: string, saved: CatalogRecord | undefined) {
    this.#folder = databasesFolder(dataDirectory);
    this.#use(saved);
  }

  list(): readonly CatalogDatabase[] {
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

  find(key: string | number = DEFAULT_DATABASE): CatalogDatabase | undefined {
    return typeof key === "string" ? this.#byName.get(key) : this.#byId.get(key);
  }

  lastIndexOf(id = DEFAULT_DATABASE): number | undefined {
    return id === DEFAULT_DATABASE ? this.#defaultIndex : this.#byId.get(id)?.lastIndex;
  }

  watch(listener: (write: DatabaseWrite) => void): void {
    this.#listeners.push(listener);
  }

  /** @see IntegrityPort.takeWrittenDatabases */
  takeWritten(): readonly number[] {
    const ids = [...this.#written].slice(-CHECKED_DATABASES_MAX);
    this.#written.clear();
    return ids;
  }

  /** Takes over what a batch has done, whose last entry is `index`. */
  onApplied(
    index: number,
    { changes = [], writes = [] }: Pick<AppliedReply, "changes" | "writes">,
  ): void {
    this.hasCatalog = true;
    this.#defaultIndex ??= index;
    for (const { kind, database } of changes) {
      this.version += 1;
      if (kind === "dropped") {
        this.#byId.delete(database.id);
        this.#byName.delete(database.name);
      } else this.#add(database);
      this.#notify({ id: database.id, index, tables: "schema", sizeBytes: database.sizeBytes });
    }
    for (const write of writes) {
      const database = this.#byId.get(write.id);
      if (database !== undefined && write.index > database.lastIndex) {
        [database.lastIndex, database.sizeBytes] = [write.index, write.sizeBytes];
      }
      if (write.id === DEFAULT_DATABASE) this.#defaultIndex = write.index;
      else this.#notify(write);
    }
  }

  #notify(write: DatabaseWrite): void {
    this.lastIndex = Math.max(this.lastIndex, write.index);
    this.#written.delete(write.id);
    if (this.#byId.has(write.id)) this.#written.add(write.id);
    for (const listener of this.#listeners) listener(write);
  }

  #add(database: CatalogDatabase): void {
    this.#byId.set(database.id, database);
    this.#byName.set(database.name, database);
  }

  #use(saved: CatalogRecord | undefined): void {
    this.#saved = saved;
    this.hasCatalog = saved !== undefined;
    this.lastIndex = this.#savedIndex;
    this.#defaultIndex = saved?.position.appliedIndex;
    this.version += 1;
    this.#byId.clear();
    this.#byName.clear();
    for (const database of saved?.databases ?? []) this.#add({ ...database });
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
    const catalog = this.#staged.get(place.generation);
    for (const other of this.#staged.keys()) {
      if (other <= place.generation) this.#staged.delete(other);
    }
    this.#use(catalog);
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
    timeMs: position.lastTimeMs,
  };
}
