/** Finds the entries of one database in a history. They have its id, which follows from all earlier creates. */
import { assertDefined } from "../../base/assert.ts";
import { DATABASES_MAX, DEFAULT_NAME } from "../../base/named_database.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { changesCatalog, kindByteOf } from "../../command/command_format.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../command/database_id.ts";
import type { ClusterHistory } from "../../history/cluster_history.ts";
import type { CatalogFile } from "../../history/history_file.ts";
import type { HistoryStore } from "../../history/history_store.ts";
import { isWrite, type TimedEntry } from "../../history/segment.ts";
import { decodeCatalog } from "../../state_machine/catalog/catalog_format.ts";

export class DatabaseFilter {
  readonly #name: string;
  readonly #store: HistoryStore;
  /** Those that are not read yet. Each makes up for a gap before it. */
  readonly #catalogs: CatalogFile[];
  #names = new Map<number, string>();
  #taken = new Set<string>();
  #lastId = 0;
  /** The names are known as of this entry. */
  #index: number;

  constructor(name: string, { databases, bases }: ClusterHistory, store: HistoryStore) {
    this.#name = name;
    this.#store = store;
    this.#catalogs = name === DEFAULT_NAME ? [] : [...databases.catalogs];
    this.#index = bases[0]?.index ?? 0;
  }

  /** Whether `select` must get every segment. */
  get needsAll(): boolean {
    return this.#name !== DEFAULT_NAME;
  }

  /** @returns its writes, and the entries that have created and dropped it. */
  async select(entries: readonly TimedEntry[]): Promise<readonly TimedEntry[]> {
    const selected: TimedEntry[] = [];
    for (const entry of entries) {
      while ((this.#catalogs[0]?.index ?? Infinity) <= Math.max(entry.index - 1, this.#index)) {
        await this.#readCatalog();
      }
      if (entry.kind === "normal" && this.#nameOf(entry) === this.#name) selected.push(entry);
    }
    return selected;
  }

  #nameOf(entry: TimedEntry): string | undefined {
    const { index, payload } = entry;
    if (isWrite(entry)) {
      return databaseOf(payload) === DEFAULT_DATABASE
        ? DEFAULT_NAME
        : this.#names.get(databaseOf(payload));
    }
    if (index <= this.#index || !changesCatalog(kindByteOf(payload))) return undefined;
    this.#index = index;
    const command = decodeCommand(payload);
    if (command.kind === "drop_database") {
      const name = this.#names.get(command.id);
      this.#names.delete(command.id);
      this.#taken.delete(name ?? "");
      return name;
    }
    if (
      command.kind !== "create_database" || this.#taken.has(command.name) ||
      this.#taken.size >= DATABASES_MAX
    ) return undefined;
    this.#names.set(++this.#lastId, command.name);
    this.#taken.add(command.name);
    return command.name;
  }

  async #readCatalog(): Promise<void> {
    const file = assertDefined(this.#catalogs.shift(), "DatabaseFilter: no catalog");
    const { databases, lastId } = decodeCatalog(
      new TextDecoder().decode(await this.#store.readCatalog(file)),
      file.name,
    );
    this.#names = new Map(databases.map(({ id, name }) => [id, name]));
    this.#taken = new Set(this.#names.values());
    [this.#lastId, this.#index] = [lastId, Math.max(this.#index, file.index)];
  }
}
