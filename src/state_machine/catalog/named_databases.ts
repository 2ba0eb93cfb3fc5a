/** The main thread's list of the named databases, and their part in a snapshot. The writer has the catalog. */
import { assert } from "../../base/assert.ts";
import { entryChainText } from "../../base/entry_chain.ts";
import { logIndex, term } from "../../base/ids.ts";
import { DEFAULT_DATABASE, unknownDatabase } from "../../command/database_id.ts";
import type { AppliedState, NamedDatabase } from "../../node/ports.ts";
import type { CatalogChange } from "../writer/database_set.ts";
import type { CatalogRecord } from "./catalog.ts";
import { type DatabaseFile, databaseFile, databasesFolder } from "./catalog_paths.ts";
import { removeOutdated, saveCatalog } from "./saved_catalogs.ts";

export class NamedDatabases {
  /** Whether the node has ever applied the creation of one. */
  hasCatalog: boolean;
  readonly #folder: string;
  readonly #byId: Map<number, NamedDatabase>;
  #saved: CatalogRecord | undefined;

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

  /** Transfers and loads take the default database for the whole state. */
  assertNone(): void {
    assert(!this.hasCatalog, "NamedDatabases: one file is not the whole state");
  }

  onChanges(changes: readonly CatalogChange[]): void {
    this.hasCatalog = true;
    for (const { kind, database } of changes) {
      if (kind === "created") this.#byId.set(database.id, database);
      else this.#byId.delete(database.id);
    }
  }

  /** @see saveCatalog */
  async save(catalog: CatalogRecord): Promise<AppliedState> {
    await saveCatalog(this.#folder, catalog, this.#saved?.position.appliedIndex ?? 0);
    const { position, configuration, members } = this.#saved = catalog;
    return {
      index: logIndex(position.appliedIndex),
      term: term(position.appliedTerm),
      entryChain: entryChainText(position.entryChain),
      configuration,
      members,
    };
  }

  /** @see removeOutdated */
  async onSnapshotRecorded(): Promise<void> {
    if (this.#saved !== undefined) await removeOutdated(this.#folder, this.#saved);
  }
}
