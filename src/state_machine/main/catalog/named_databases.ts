/**
 * The main thread's view of the writer's catalog: the file and the last entry of every database, with the
 * default one as id 0. Also the part of the named databases in a snapshot.
 */
import { rmSync, statSync } from "node:fs";
import { assert } from "../../../base/errors/assert.ts";
import { entryChainText } from "../../../base/checksums/entry_chain.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex, term } from "../../../base/names/ids.ts";
import { noCopyText } from "../../../base/names/named_database.ts";
import { CHECKED_DATABASES_MAX } from "../../../command/check_plan.ts";
import { DEFAULT_DATABASE, unknownDatabase } from "../../../command/database_id.ts";
import type { AppliedState } from "../../../node/ports/apply.ts";
import type {
  DatabaseFault,
  DatabaseWrite,
  NamedList,
} from "../../../node/ports/named_databases.ts";
import type { StageOptions } from "../../../node/ports/snapshots.ts";
import { DefaultDamage } from "./default_damage.ts";
import type { FileDamage } from "../../shared/files/file_damage.ts";
import type { ScannedFile } from "../../jobs/integrity/state_scan_worker.ts";
import type { CopiedState } from "../../jobs/copy/copied_state.ts";
import type { GenerationPlace } from "../../shared/files/state_folders.ts";
import type { AppliedReply } from "../../channels/writer_messages.ts";
import { withOutages } from "../../catalog/absent_files.ts";
import type { CatalogDatabase, CatalogRecord } from "../../catalog/catalog.ts";
import {
  type DatabaseFile,
  databaseFile,
  databasesFolder,
} from "../../shared/files/catalog_paths.ts";
import { DatabaseFaults } from "./database_faults.ts";
import {
  removeDropped,
  removeOutdated,
  syncDatabases,
  writeCatalog,
} from "../../catalog/saved_catalogs.ts";
import { moveStaged, stageCatalog, stagedFolder } from "../../catalog/staged_catalog.ts";

export class NamedDatabases implements NamedList {
  readonly defaultDamage = new DefaultDamage();
  hasCatalog = false;
  lastIndex = 0;
  version = 0;
  lastLoadIndex = 0;
  #appliedIndex = 0;
  #faults = new DatabaseFaults();
  /** By database: the files that loads have replaced, which the saved catalog may still need. */
  readonly #replaced = new Map<number, readonly string[]>();
  #removed: Promise<void> = Promise.resolve();
  readonly #folder: string;
  readonly #byId = new Map<number, CatalogDatabase>();
  readonly #byName = new Map<string, CatalogDatabase>();
  readonly #listeners: ((write: DatabaseWrite) => void)[] = [];
  #defaultFile: DatabaseFile = { id: DEFAULT_DATABASE, path: "" };
  #defaultIndex = 0;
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

  /** Call whenever a writer has opened the default database at `path`, and starts after entry `index`. */
  onOpened(path: string, index: number): void {
    this.#defaultFile = { id: DEFAULT_DATABASE, path };
    this.#defaultIndex = this.#appliedIndex = index;
  }

  /**
   * Chooses the format of a snapshot, a transfer or a base. Until the first named database is created, that
   * is a plain copy of the default database, which `copy` makes.
   * @returns undefined if the caller must use the format with a catalog.
   */
  async plainCopy<Copy extends Pick<CopiedState, "needsCatalog">>(
    copy: () => Promise<Copy>,
    discard?: (copied: Copy) => Promise<void>,
  ): Promise<Copy | undefined> {
    if (this.hasCatalog) return undefined;
    const copied = await copy();
    // The first named database may have been created meanwhile.
    if (copied.needsCatalog !== true) return copied;
    await discard?.(copied);
    return undefined;
  }

  /** @throws {OperatingError} for a database that is unknown or out of service. */
  fileOf(id = DEFAULT_DATABASE): DatabaseFile {
    if (id === DEFAULT_DATABASE) return this.#defaultFile;
    const database = this.#byId.get(id);
    if (database === undefined) throw unknownDatabase();
    const refusal = this.refusal(id);
    if (refusal !== undefined) throw refusal;
    return databaseFile(this.#folder, database);
  }

  faults(): readonly DatabaseFault[] {
    return this.#faults.listAt(this.#appliedIndex);
  }

  hasFault(id = DEFAULT_DATABASE): boolean {
    return this.#faults.has(id);
  }

  isHealing(id = DEFAULT_DATABASE): boolean {
    return this.#faults.isHealing(id);
  }

  refusal(id = DEFAULT_DATABASE): OperatingError | undefined {
    return this.#faults.refusal(id);
  }

  setNoCopy(id: number, finding: Pick<DatabaseFault, "hasNoCopy">): void {
    this.#faults.setNoCopy(id, finding);
  }

  /** Ignores a file that is no longer in use. */
  readonly onDamage = (damage: FileDamage): void => {
    if (damage.id === DEFAULT_DATABASE && damage.path === this.#defaultFile.path) {
      return this.defaultDamage.add(damage);
    }
    const database = this.#byId.get(damage.id);
    if (database === undefined || databaseFile(this.#folder, database).path !== damage.path) return;
    if (this.#faults.add(database, damage)) this.version += 1;
  };

  /** Notes damage that a request has met. @returns the error for that request. */
  failRequest(id: number, cause: string): OperatingError {
    const database = this.#byId.get(id);
    const file = id === DEFAULT_DATABASE
      ? this.#defaultFile
      : database && databaseFile(this.#folder, database);
    if (file !== undefined) this.onDamage({ ...file, cause, hasFailedRequest: true });
    return this.copyFailure(id);
  }

  /** The error for a copy of a damaged database, even one that is still in service. */
  copyFailure(id: number): OperatingError {
    if (id === DEFAULT_DATABASE) return this.defaultDamage.failure;
    const database = this.#byId.get(id);
    if (database === undefined) return unknownDatabase();
    return this.refusal(id) ?? new OperatingError("quarantined", noCopyText(database.name));
  }

  /** Scans the files that are here. @returns the default database's result, which is complete only if all are intact. */
  async scan(
    run: (files: readonly DatabaseFile[]) => Promise<readonly ScannedFile[]>,
  ): Promise<ScannedFile | undefined> {
    const databases = this.list().filter(({ outage }) => outage === undefined);
    const known = new Set(this.faults().map(({ id }) => id));
    const [own, ...scans] = await run(this.files(databases));
    if (own === undefined) return undefined;
    let { isComplete } = own;
    for (const [at, database] of databases.entries()) {
      const file = databaseFile(this.#folder, database);
      const [scanned, now] = [scans[at], this.#byId.get(file.id)];
      if (now?.fileIndex !== database.fileIndex || now.outage !== undefined) continue;
      if (scanned?.damage !== undefined) this.onDamage({ ...file, cause: scanned.damage });
      else if (scanned?.isComplete !== true) isComplete = false;
      // REINDEX can repair a file.
      else if (known.has(file.id) && this.refusal(file.id) === undefined) {
        this.#faults.delete(file.id);
        this.version += 1;
      }
    }
    return { ...own, isComplete: isComplete && this.faults().length === 0 };
  }

  /** The default database's file, and then those of `databases`, by id. */
  files(databases = this.list()): readonly DatabaseFile[] {
    return [
      this.#defaultFile,
      ...databases.map((database) => databaseFile(this.#folder, database)),
    ];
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
    { changes, writes }: Pick<AppliedReply, "changes" | "writes">,
  ): void {
    // The writer lists no writes while the default database gets every entry.
    if (!this.hasCatalog) this.#defaultIndex = index;
    this.hasCatalog ||= changes !== undefined;
    this.#appliedIndex = index;
    for (const { kind, database } of changes ?? []) {
      this.version += 1;
      if (kind === "dropped") {
        this.#byId.delete(database.id);
        this.#byName.delete(database.name);
        this.#faults.delete(database.id);
      } else {
        this.#add(database);
        if (kind !== "configured") this.#faults.follow(database);
      }
      this.#notify({ id: database.id, index, tables: "schema", sizeBytes: database.sizeBytes });
    }
    for (const write of writes ?? []) {
      const database = this.#byId.get(write.id);
      if (database !== undefined && write.index > database.lastIndex) {
        [database.lastIndex, database.sizeBytes] = [write.index, write.sizeBytes];
      }
      if (database && write.hasChecksums !== undefined) database.hasChecksums = write.hasChecksums;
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
    const { id, fileIndex, isLoaded } = database;
    const old = this.#byId.get(id);
    if (old !== undefined && old.fileIndex !== fileIndex) {
      this.#replaced.set(id, [
        ...this.#replaced.get(id) ?? [],
        databaseFile(this.#folder, old).path,
      ]);
    }
    if (isLoaded) this.lastLoadIndex = Math.max(this.lastLoadIndex, fileIndex);
    this.#byId.set(database.id, database);
    this.#byName.set(database.name, database);
  }

  #use(saved: CatalogRecord | undefined): void {
    this.#saved = saved;
    this.hasCatalog = saved !== undefined;
    this.lastIndex = this.#appliedIndex = this.#savedIndex;
    this.version += 1;
    this.#byId.clear();
    this.#byName.clear();
    this.#faults = new DatabaseFaults();
    for (const database of saved?.databases ?? []) {
      this.#add({ ...database });
      this.#faults.follow(database);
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
   * @param own.appliedIndex none of those may have a later entry.
   * @returns whether there are any.
   */
  async stage(
    place: GenerationPlace,
    received: CatalogRecord,
    { appliedIndex, mayKeepFiles }: StageOptions & { readonly appliedIndex: number },
  ): Promise<boolean> {
    const databases = received.databases.map((database) =>
      mayKeepFiles && database.lastIndex <= appliedIndex
        ? this.#keepIfLacking(place, database)
        : database
    );
    const catalog = { ...received, databases };
    const kept = await stageCatalog(place, catalog);
    assert(
      kept.every(({ lastIndex }) => lastIndex <= appliedIndex),
      "NamedDatabases: a file is missing",
    );
    await syncDatabases(this.#folder, kept, this.#savedIndex);
    this.#staged.set(place.generation, catalog);
    return kept.length > 0;
  }

  /** This node's file may be the last good copy of a database that the sender lacks. */
  #keepIfLacking(place: GenerationPlace, database: CatalogDatabase): CatalogDatabase {
    const [own, { path }] = [
      this.#byId.get(database.id),
      databaseFile(stagedFolder(place), database),
    ];
    if (own === undefined || statSync(path, { throwIfNoEntry: false })?.size !== 0) return database;
    rmSync(path);
    // The sender may have passed over a load.
    return { ...database, fileIndex: own.fileIndex, isLoaded: own.isLoaded };
  }

  /** Switches to the catalog of a generation, if it has one. No database may be open. */
  async activate(place: GenerationPlace): Promise<CatalogRecord | undefined> {
    const staged = this.#staged.get(place.generation);
    for (const other of this.#staged.keys()) {
      if (other <= place.generation) this.#staged.delete(other);
    }
    if (staged !== undefined) await moveStaged(place);
    const catalog = staged && withOutages(this.#folder, staged);
    this.defaultDamage.clear();
    this.#use(catalog);
    return catalog;
  }

  get #savedIndex(): number {
    return this.#saved?.position.appliedIndex ?? 0;
  }

  /** @see removeDropped */
  removeDropped(database: CatalogDatabase, index: number): Promise<void> {
    const { id, path } = databaseFile(this.#folder, database);
    const paths = [...this.#replaced.get(id) ?? [], path];
    this.#replaced.delete(id);
    return this.#removed = this.#removed.then(() =>
      removeDropped(this.#folder, { id, index, paths })
    );
  }

  untilRemoved(): Promise<void> {
    return this.#removed;
  }

  /** @see removeOutdated */
  async onSnapshotRecorded({ isCopying }: { readonly isCopying: boolean }): Promise<void> {
    if (this.#saved === undefined) return;
    if (!isCopying && this.lastLoadIndex <= this.#savedIndex) this.#replaced.clear();
    await removeOutdated(this.#folder, this.#saved, { isCopying });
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
