/** Finds the database of each entry in a history. An entry has its id, which follows from all earlier creates. */
import { assertDefined } from "../../base/errors/assert.ts";
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { changesCatalog, kindByteOf } from "../../command/command_format.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../command/database_id.ts";
import type { ClusterHistory } from "../../services/history/cluster_history.ts";
import type { CatalogFile } from "../../services/history/history_file.ts";
import type { HistoryStore } from "../../services/history/history_store.ts";
import { isWrite, type TimedEntry } from "../../services/history/segment.ts";
import { DatabaseNames } from "./database_names.ts";
import type { CatalogRecord } from "../../state_machine/catalog/catalog.ts";
import { decodeCatalog } from "../../state_machine/catalog/catalog_format.ts";

/** A write or a load, or the entry that has created or dropped a database. */
export interface DatabaseEntry {
  readonly entry: TimedEntry;
  readonly kind: "write" | "create" | "drop";
  readonly name: string;
}

/** To know the named databases, it must get every segment, in order. */
export class DatabaseEntries {
  readonly #store: HistoryStore;
  /** The catalogs that are not read yet. Each makes up for a gap before it. */
  readonly #catalogs: CatalogFile[];
  #names = new DatabaseNames();
  /** The names are known as of this entry. */
  #index: number;

  constructor(
    { databases, bases }: ClusterHistory,
    store: HistoryStore,
    { needsNames }: { readonly needsNames: boolean },
  ) {
    this.#store = store;
    this.#catalogs = needsNames ? [...databases.catalogs] : [];
    this.#index = bases[0]?.index ?? 0;
  }

  async select(entries: readonly TimedEntry[]): Promise<readonly DatabaseEntry[]> {
    const selected: DatabaseEntry[] = [];
    for (const entry of entries) {
      while ((this.#catalogs[0]?.index ?? Infinity) <= Math.max(entry.index - 1, this.#index)) {
        await this.#readCatalog();
      }
      const [kind, name] = entry.kind === "normal" && this.#follow(entry) || [];
      if (kind !== undefined && name !== undefined) selected.push({ entry, kind, name });
    }
    return selected;
  }

  #follow(entry: TimedEntry): readonly [DatabaseEntry["kind"], string | undefined] | undefined {
    const { index, payload } = entry;
    if (isWrite(entry)) {
      const id = databaseOf(payload);
      return ["write", id === DEFAULT_DATABASE ? DEFAULT_NAME : this.#names.get(id)];
    }
    if (index <= this.#index || !changesCatalog(kindByteOf(payload))) return undefined;
    this.#index = index;
    const change = this.#names.follow(entry);
    return change && [change.kind === "replace" ? "write" : change.kind, change.name];
  }

  async #readCatalog(): Promise<void> {
    const file = assertDefined(this.#catalogs.shift(), "DatabaseEntries: no catalog");
    this.#names = new DatabaseNames(await readCatalog(this.#store, file));
    this.#index = Math.max(this.#index, file.index);
  }
}

/** @throws {Error} that names the file. */
export async function readCatalog(store: HistoryStore, file: CatalogFile): Promise<CatalogRecord> {
  return decodeCatalog(new TextDecoder().decode(await store.readCatalog(file)), file.name);
}

/**
 * @param currentId that of the database that has the name now. To spare reading the whole history, the
 * search then begins at the last base that has an earlier one, or else at the base before its creation.
 * @returns the index of the last entry that dropped a database of this name, if one is found.
 */
export async function findLastDrop(
  database: string,
  { history, store }: { readonly history: ClusterHistory; readonly store: HistoryStore },
  currentId?: number,
): Promise<number | undefined> {
  let [startIndex, endIndex] = [0, Infinity];
  for (const file of history.databases.catalogs.toReversed()) {
    const found = (await readCatalog(store, file)).databases.find(({ name }) => name === database);
    if (found === undefined) {
      if (currentId !== undefined) startIndex ||= file.index;
    } else if (found.id === currentId) endIndex = file.index;
    else {
      startIndex = file.index;
      break;
    }
  }
  const entries = new DatabaseEntries(history, store, { needsNames: true });
  let index: number | undefined;
  for (const file of history.segments) {
    if (file.last <= startIndex || file.first > endIndex) continue;
    for (
      const { entry, kind, name } of await entries.select((await store.readSegment(file)).entries)
    ) {
      if (name !== database) continue;
      if (kind === "drop") index = entry.index;
      else if (kind === "create" && currentId === undefined) index = undefined;
    }
  }
  return index;
}
