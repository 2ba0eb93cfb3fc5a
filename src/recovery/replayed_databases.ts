/** The named databases in the replay of a history: fetches the copies that it needs, and checks their results. */
import { NotFoundError } from "../backup/storage.ts";
import { decodeCommand } from "../command/command_decoder.ts";
import type { DatabaseCopy } from "../history/history_file.ts";
import type { HistoryStore } from "../history/history_store.ts";
import type { RestorePlan } from "../history/restore_plan.ts";
import type { Check } from "../history/segment.ts";
import type { DatabaseWrite, LogEntry, NamedList } from "../node/ports.ts";
import { joinPath } from "../os/files/file_system.ts";
import { decodeCatalog } from "../state_machine/catalog/catalog_format.ts";
import {
  catalogPath,
  databasesFolder,
  fileNameOf,
} from "../state_machine/catalog/catalog_paths.ts";
import { makeFolder } from "../state_machine/storage/state_folders.ts";

export interface ReplayedDatabasesOptions {
  readonly store: HistoryStore;
  readonly plan: RestorePlan;
  /** The replay's data directory. */
  readonly folder: string;
  /** The one database to replay; undefined for all. */
  readonly database?: string | undefined;
}

export class ReplayedDatabases {
  readonly #options: ReplayedDatabasesOptions;
  readonly #folder: string;
  readonly #loads: Map<number, DatabaseCopy>;
  /** By id, the last write that no check has covered. */
  readonly #unchecked = new Map<number, DatabaseWrite>();

  constructor(options: ReplayedDatabasesOptions) {
    this.#options = options;
    this.#folder = databasesFolder(options.folder);
    this.#loads = new Map(options.plan.history.databases.byLoad());
  }

  get isChecked(): boolean {
    return this.#unchecked.size === 0;
  }

  isWanted(name: string | undefined): boolean {
    return (this.#options.database ?? name) === name;
  }

  /** Fetches what belongs to the plan's base. @throws as `HistoryStore.readBase` */
  async fetchBase(): Promise<void> {
    const { store, plan: { base, history: { databases } } } = this.#options;
    const file = databases.catalogOf(base);
    if (file === undefined) return;
    const bytes = await store.readCatalog(file);
    makeFolder(this.#folder);
    await Deno.writeFile(catalogPath(this.#folder, base.index), bytes);
    for (const database of decodeCatalog(new TextDecoder().decode(bytes), file.name).databases) {
      if (!this.isWanted(database.name)) continue;
      const copy = databases.copyAt(database, base.build);
      if (copy === undefined) {
        throw new NotFoundError(`the copy of ${database.name} for ${base.name} is missing`);
      }
      await this.#fetch(copy);
    }
  }

  /** Such an entry must be the first of its batch. */
  needsFile(index: number): boolean {
    return this.#loads.has(index);
  }

  /** Puts the file of a load or a fork where the writer looks for it. */
  async fetchFor({ index, payload }: LogEntry, named: NamedList): Promise<void> {
    const copy = this.#loads.get(index);
    // A copy may have been stored before the entries that it has.
    if (copy === undefined || copy.index > this.#options.plan.range.last) return;
    this.#loads.delete(index);
    const command = decodeCommand(payload);
    const isCreate = command.kind === "create_database";
    if (isCreate && command.loadedFile === undefined) return;
    if (this.isWanted(isCreate ? command.name : named.find(copy.id)?.name)) await this.#fetch(copy);
  }

  onWritten(write: DatabaseWrite): void {
    if (write.resultChain !== undefined) this.#unchecked.set(write.id, write);
  }

  /** The results of a replaced file no longer matter. */
  forget(id: number): void {
    this.#unchecked.delete(id);
  }

  /** @returns false if a result differs from the cluster's. */
  check({ databases = [] }: Check): boolean {
    return databases.every(([id, index, resultChain]) => {
      const own = this.#unchecked.get(id);
      return own?.index !== index || this.#unchecked.delete(id) && own.resultChain === resultChain;
    });
  }

  async #fetch(copy: DatabaseCopy): Promise<void> {
    makeFolder(this.#folder);
    const path = joinPath(this.#folder, fileNameOf(copy));
    await this.#options.store.readBase(copy, (content) => Deno.writeFile(path, content));
  }
}
