/** Finds the database of each entry in a history. An entry has its id, which follows from all earlier creates. */
import { assert, assertDefined } from "../../base/assert.ts";
import { DATABASES_MAX, DEFAULT_NAME } from "../../base/named_database.ts";
import type { CatalogCommand } from "../../command/command.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { changesCatalog, kindByteOf } from "../../command/command_format.ts";
import { CommandReader } from "../../command/command_reader.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../command/database_id.ts";
import type { ClusterHistory } from "../../history/cluster_history.ts";
import type { CatalogFile } from "../../history/history_file.ts";
import type { HistoryStore } from "../../history/history_store.ts";
import { isWrite, type TimedEntry } from "../../history/segment.ts";
import type { CatalogRecord } from "../../state_machine/catalog/catalog.ts";
import { decodeCatalog } from "../../state_machine/catalog/catalog_format.ts";
import { CatalogRequests } from "../../state_machine/catalog/catalog_requests.ts";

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
  #names = new Map<number, string>();
  #taken = new Set<string>();
  #lastId = 0;
  #requests = new CatalogRequests();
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
    const command = decodeCommand(payload);
    assert(
      command.kind === "create_database" || "id" in command,
      "DatabaseEntries: another kind of command",
    );
    if (!this.#admits(command, entry)) return undefined;
    if (command.kind === "drop_database") {
      const name = this.#names.get(command.id);
      this.#names.delete(command.id);
      this.#taken.delete(name ?? "");
      return ["drop", name];
    }
    if (command.kind !== "create_database") return undefined;
    if (command.replaces !== undefined) return ["write", this.#names.get(command.replaces)];
    if (this.#taken.has(command.name) || this.#taken.size >= DATABASES_MAX) return undefined;
    this.#names.set(++this.#lastId, command.name);
    this.#taken.add(command.name);
    return ["create", command.name];
  }

  /** Whether the command runs, by the rule of `CatalogEditor.apply`. A repeated request does not. */
  #admits(command: CatalogCommand, { index, payload }: TimedEntry): boolean {
    const { request } = command;
    if (request === undefined) return true;
    const reader = new CommandReader();
    reader.open(payload);
    const stamp = { index, timeMs: reader.nowMs };
    if (this.#requests.find(request, stamp) !== undefined) return false;
    if ("id" in command && !this.#names.has(command.id)) return false;
    this.#requests.remember(request, stamp, "[]");
    return true;
  }

  async #readCatalog(): Promise<void> {
    const file = assertDefined(this.#catalogs.shift(), "DatabaseEntries: no catalog");
    const { databases, lastId, requests } = await readCatalog(this.#store, file);
    this.#requests = new CatalogRequests(requests);
    this.#names = new Map(databases.map(({ id, name }) => [id, name]));
    this.#taken = new Set(this.#names.values());
    [this.#lastId, this.#index] = [lastId, Math.max(this.#index, file.index)];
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
