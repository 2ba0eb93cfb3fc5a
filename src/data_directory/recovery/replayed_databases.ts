/** The named databases in the replay of a history: fetches the copies that it needs, and checks their results. */
import { rmSync } from "node:fs";
import { NotFoundError } from "../../services/backup/storage.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import type { DatabaseCopy } from "../../services/history/history_file.ts";
import { DamagedFileError, type HistoryStore } from "../../services/history/history_store.ts";
import type { RestorePlan } from "../../services/history/restore_plan.ts";
import type { Check } from "../../services/history/segment.ts";
import type { LogEntry } from "../../node/ports/log.ts";
import type { DatabaseWrite, NamedDatabase, NamedList } from "../../node/ports/named_databases.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import type { CatalogDatabase } from "../../state_machine/catalog/catalog.ts";
import { decodeCatalog, encodeCatalog } from "../../state_machine/catalog/catalog_format.ts";
import {
  catalogPath,
  databasesFolder,
  fileNameOf,
} from "../../state_machine/shared/files/catalog_paths.ts";
import { makeFolder } from "../../state_machine/shared/files/state_folders.ts";
import type { Logger } from "../../base/telemetry/logger.ts";

export interface ReplayedDatabasesOptions {
  readonly store: HistoryStore;
  readonly plan: RestorePlan;
  /** The replay's data directory. */
  readonly folder: string;
  /** The one database to replay; undefined for all. */
  readonly database?: string | undefined;
  /** Whether a database without a usable copy for the base counts as lost, instead of failing. */
  readonly mayLoseCopies?: boolean;
  readonly logger: Logger;
}

/** A named database whose replay gives other results than the cluster had, as after a silent change of the leader's file. */
export interface Divergence extends Pick<CatalogDatabase, "id" | "name" | "fileIndex"> {
  /** The results match up to this entry. */
  readonly trustedIndex: number;
}

export function divergenceText({ name, trustedIndex }: Divergence): string {
  return `the replay of the database ${name} gives other results than the cluster had; ` +
    `its latest state that matches is --before ${trustedIndex + 1}`;
}

export class ReplayedDatabases {
  readonly #options: ReplayedDatabasesOptions;
  readonly #folder: string;
  readonly #loads: Map<number, DatabaseCopy>;
  /** By id, the last write that no check has covered. */
  readonly #unchecked = new Map<number, DatabaseWrite>();
  /** By id, the index of the fetched copy or of the last check that has matched. */
  readonly #trusted = new Map<number, number>();
  readonly #diverged = new Map<number, Divergence>();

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
    const { store, mayLoseCopies = false, plan: { base, history: { databases } } } = this.#options;
    const file = databases.catalogOf(base);
    if (file === undefined) return;
    const catalog = decodeCatalog(
      new TextDecoder().decode(await store.readCatalog(file)),
      file.name,
    );
    const listed: CatalogDatabase[] = [];
    for (const database of catalog.databases) {
      const isLost = this.isWanted(database.name) &&
        !await this.#succeeds(this.#fetchAtBase(database), { mayFail: mayLoseCopies });
      listed.push(
        isLost ? { ...database, lost: { index: database.fileIndex, lastIndex: 0 } } : database,
      );
    }
    makeFolder(this.#folder);
    await Deno.writeFile(
      catalogPath(this.#folder, base.index),
      encodeCatalog({ ...catalog, databases: listed }),
    );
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
    if (!this.isWanted(isCreate ? command.name : named.find(copy.id)?.name)) return;
    // The writer marks the database as lost, until a later load or its drop.
    await this.#succeeds(this.#fetch(copy), { mayFail: true });
  }

  onWritten(write: DatabaseWrite): void {
    if (write.resultChain !== undefined) this.#unchecked.set(write.id, write);
  }

  /** The results of a replaced file no longer matter. */
  forget(id: number): void {
    this.#unchecked.delete(id);
  }

  /** Compares the results with the cluster's. @returns the databases that differ for the first time. */
  check({ index: checkIndex, databases = [] }: Check, named: NamedList): readonly Divergence[] {
    const found: Divergence[] = [];
    for (const [id, index, resultChain] of databases) {
      const [own, database] = [this.#unchecked.get(id), named.find(id)];
      if (own?.index !== index) continue;
      this.#unchecked.delete(id);
      if (own.resultChain === resultChain) this.#trusted.set(id, checkIndex);
      else if (database !== undefined && this.divergenceOf(database) === undefined) {
        const [{ name, fileIndex }, { base }] = [database, this.#options.plan];
        const trustedIndex = Math.max(this.#trusted.get(id) ?? 0, fileIndex, base.index);
        found.push({ id, name, fileIndex, trustedIndex });
      }
    }
    for (const each of found) this.#diverged.set(each.id, each);
    return found;
  }

  /** A load replaces the file, and so ends a divergence. */
  divergenceOf({ id, fileIndex }: NamedDatabase): Divergence | undefined {
    const divergence = this.#diverged.get(id);
    return divergence?.fileIndex === fileIndex ? divergence : undefined;
  }

  async #fetchAtBase(database: CatalogDatabase): Promise<void> {
    const { base, history } = this.#options.plan;
    const copy = history.databases.copyAt(database, base.build);
    if (copy !== undefined) return await this.#fetch(copy);
    const last = history.lastBaseWith(database.id, base.index);
    if (last?.index === base.index) {
      throw new NotFoundError(`the copy of ${database.name} for ${base.name} is missing`);
    }
    const end = last && (history.segmentsAfter(last.index).at(-1)?.last ?? last.index);
    const advice = end !== undefined && end < base.index
      ? `; its latest state is --before ${end + 1}`
      : "";
    throw new NotFoundError(`${database.name} was unavailable for ${base.name}${advice}`);
  }

  async #succeeds(
    fetching: Promise<void>,
    { mayFail }: { readonly mayFail: boolean },
  ): Promise<boolean> {
    try {
      await fetching;
      return true;
    } catch (error) {
      if (!mayFail || !(error instanceof DamagedFileError || error instanceof NotFoundError)) {
        throw error;
      }
      this.#options.logger.warn("Cannot use the copy of a database", { reason: error.message });
      return false;
    }
  }

  async #fetch(copy: DatabaseCopy): Promise<void> {
    makeFolder(this.#folder);
    const path = joinPath(this.#folder, fileNameOf(copy));
    await this.#options.store.readBase(copy, (content) => Deno.writeFile(path, content)).catch(
      (error) => {
        rmSync(path, { force: true });
        throw error;
      },
    );
    this.#trusted.set(copy.id, copy.index);
  }
}
