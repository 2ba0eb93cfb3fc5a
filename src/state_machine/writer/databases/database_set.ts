/**
 * All databases of a node, on the writer thread. Routes each run of consecutive entries to its
 * database, in log order, and skips the entries that a file already contains (D9). The cluster's
 * own entries go to the default database.
 */
import { entryChainText, isSameEntryChain } from "../../../base/checksums/entry_chain.ts";
import type { FatalError } from "../../../base/errors/errors.ts";
import { changesCatalog } from "../../../command/command_format.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { Repair } from "../../../node/ports/copies_port.ts";
import type { Decision, EntryResult } from "../../../node/ports/apply.ts";
import type { DatabaseWrite } from "../../../node/ports/named_databases.ts";
import type { TransactionStep } from "../../../node/ports/step.ts";
import { hasChecksums } from "../../../sqlite/page_checksums.ts";
import {
  Catalog,
  type CatalogDatabase,
  type CatalogRecord,
  type ReplayScope,
} from "../../catalog/catalog.ts";
import { databaseFile } from "../../shared/files/catalog_paths.ts";
import { saveFirstCatalog } from "./new_files.ts";
import { isDiskFull } from "../../shared/files/disk_full.ts";
import {
  badPageIn,
  DamagedFile,
  requireDamage,
  staleFileText,
  TRUNCATED_FILE,
} from "../../shared/files/file_damage.ts";
import { isSound } from "../writer_failure.ts";
import { positionOf } from "../../system_tables/state_record.ts";
import type { BatchOutcome, UntilDurable } from "../entries/batch_runner.ts";
import type { ApplyBatch } from "../../shared/apply_batch.ts";
import type { Repaired, WriterStepOutcome } from "../../channels/writer_messages.ts";
import type { FileWriter } from "../file_writer.ts";
import { type AwaitedFile, CatalogEditor, NO_DATABASE, passedOver } from "./catalog_editor.ts";
import type { FileCache } from "./file_cache.ts";
import type { OpenFile } from "./open_file.ts";
import { type WriterClocks, WriterTime } from "./writer_time.ts";

export interface DatabaseSetOptions extends WriterClocks {
  readonly defaultFile: OpenFile;
  readonly files: FileCache;
  /** Watches the disk of the named databases, which also has the log. */
  readonly spaceGuard: OpenFile["spaceGuard"];
  /** The folder of the named databases. */
  readonly folder: string;
  /** The stored catalog. Without one, the default database's state row has the same content. */
  readonly catalog: CatalogRecord | undefined;
  readonly replay?: ReplayScope | undefined;
  readonly untilDurable: UntilDurable | undefined;
}

type Answers = BatchOutcome["answers"];

export class DatabaseSet implements Disposable {
  /** The writer that was used last. A failure is attributed to its database. */
  current: FileWriter;
  readonly catalog: Catalog;
  readonly editor: CatalogEditor;
  /** The writer's time per database. It is measured only in a cluster with named databases. */
  readonly time: WriterTime;
  readonly #options: DatabaseSetOptions;
  readonly #default: FileWriter;
  /**
   * False as long as every entry has gone to the default database, whose state row then stores the
   * catalog.
   */
  #hasCatalogFile = false;
  #writes: DatabaseWrite[] | undefined;
  /** The latest decision (A4). It is kept here, because the entry's file may not be open. */
  #decision: Decision | undefined;
  #retriedIndex = 0;
  /** The last entry that has become poison (A4b) on this thread. */
  #failedIndex = 0;

  constructor(options: DatabaseSetOptions) {
    this.#options = options;
    this.time = new WriterTime(options);
    this.#default = this.current = options.defaultFile.writer;
    const { folder, files, replay } = options;
    const { record, configuration, members } = this.#default;
    const catalog = this.catalog = new Catalog(
      options.catalog ??
        {
          position: positionOf(record),
          configuration,
          members,
          sessions: [],
          lastId: 0,
          databases: [],
        },
    );
    this.editor = new CatalogEditor({
      catalog,
      folder,
      files,
      replay,
      defaultWriter: this.#default,
    });
    this.#assertSameHistory(this.#default);
    if (options.catalog !== undefined) this.#onCatalogFile();
  }

  get namedFiles(): Pick<FileCache, "size" | "tick" | "closeSurplus"> {
    return this.#options.files;
  }

  /** The name of the database that was used last; undefined for the default one. */
  get currentName(): string | undefined {
    return this.catalog.get(this.current.database)?.name;
  }

  get appliedIndex(): number {
    return this.catalog.position.appliedIndex;
  }

  /** Returns the catalog to store or send, or undefined if the default database's file is enough. */
  capture(): CatalogRecord | undefined {
    return this.#hasCatalogFile ? this.catalog.capture() : undefined;
  }

  /** Returns the writes since the last call. None are listed while the default database has every entry. */
  takeWrites(): readonly DatabaseWrite[] | undefined {
    const writes = this.#writes;
    this.#writes = undefined;
    return writes;
  }

  /** @see BatchRunner.setDecision */
  setDecision(decision: Decision): void {
    this.#decision = decision;
  }

  /** @see BatchRunner.retry */
  retry(index: number): void {
    this.#retriedIndex = index;
  }

  /** Applies all entries of a batch, or a prefix. @throws {FatalError} */
  apply(batch: ApplyBatch): BatchOutcome {
    for (let answers: Answers = [];;) {
      const to = this.#endOfRun(batch, answers.length);
      const outcome = this.#applyUnlessDamaged(batch, answers, to);
      answers = outcome.answers;
      if (answers.length < to || to === batch.count) return outcome;
      // A long write has a batch of its own.
      if (this.current.isLong(batch.index(0))) return outcome;
    }
  }

  /** @see OpenTransaction.run */
  runStep(step: TransactionStep): WriterStepOutcome {
    const id = databaseOf(step.payload);
    try {
      const file = this.#use(id);
      if (file === undefined) {
        return { kind: "ended", reason: "its database was dropped", isDiskFull: false };
      }
      if (!step.isConcurrent) file.checkpointer.postpone();
      if (this.#hasCatalogFile) this.time.start();
      const outcome = file.writer.runStep(step, this.catalog.get(id)?.settings.writeMsMax);
      if (this.#hasCatalogFile) this.time.end(id, outcome.kind === "ended" ? 0 : 1, 1);
      return outcome;
    } catch (error) {
      if (isDiskFull(error)) return { kind: "ended", reason: "the disk is full", isDiskFull: true };
      const cause = id === DEFAULT_DATABASE ? badPageIn(error) : undefined;
      if (cause !== undefined) this.#default.rollback();
      return { kind: "damaged", cause: cause ?? this.#confirmDamage(id, error) };
    }
  }

  /** @see DatabaseCopiesPort.repair */
  repair(id: number, repair: Repair): Repaired {
    let isDone = false;
    try {
      isDone = this.editor.outages.repair(id, repair);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
    }
    return { isDone, changes: this.editor.takeChanges() };
  }

  /** @see FileWriter.rollback */
  rollback(transactionId: number): void {
    this.#default.rollback(transactionId);
    this.#options.files.rollback(transactionId);
  }

  /**
   * Whether there is enough disk space to accept new writes. An entry that finds the disk full
   * would also block the drop that could free space.
   */
  hasFreeSpace(): boolean {
    const { defaultFile, spaceGuard } = this.#options;
    return defaultFile.spaceGuard.hasFreeSpace() &&
      (!this.#hasCatalogFile || spaceGuard.hasFreeSpace());
  }

  /** @see OpenFile.maintain */
  maintain(): boolean {
    const isWaiting = this.#options.defaultFile.maintain();
    return this.#options.files.maintain() || isWaiting;
  }

  [Symbol.dispose](): void {
    this.#options.files[Symbol.dispose]();
    this.#options.defaultFile[Symbol.dispose]();
  }

  /**
   * Returns the batch position after the consecutive entries of one database. During an outage a
   * run has only one entry, because any entry may end the outage.
   */
  #endOfRun(batch: ApplyBatch, from: number): number {
    const id = batch.database(from);
    if (changesCatalog(batch.kind(from)) || this.catalog.get(id)?.outage) return from + 1;
    let to = from + 1;
    while (to < batch.count && batch.database(to) === id && !changesCatalog(batch.kind(to))) to++;
    return to;
  }

  /**
   * If the database turns out to be damaged, begins an outage. The unapplied entries must then be
   * sent again.
   */
  #applyUnlessDamaged(batch: ApplyBatch, answers: Answers, to: number): BatchOutcome {
    try {
      return this.#applyRun(batch, answers, to);
    } catch (error) {
      const id = batch.database(answers.length);
      const cause = this.#confirmDamage(id, error);
      this.#options.untilDurable?.(batch.index(to - 1), undefined);
      this.editor.outages.begin(this.catalog.get(id) as CatalogDatabase, cause);
      const length = this.appliedIndex + 1 - batch.index(0);
      return outcomeOf(Array.from({ length }, (_, at) => answers[at]));
    }
  }

  /**
   * Closes a damaged named database. @returns what is wrong with it.
   * @throws any other error, also if SQLite has reported corruption in an intact file (A4b).
   */
  #confirmDamage(id: number, error: unknown): string {
    const { files, replay, nowMs } = this.#options;
    if (id === DEFAULT_DATABASE || replay !== undefined) throw error;
    const cause = requireDamage(error);
    const isOther = error instanceof DamagedFile
      ? error.path === this.#default.connection.path
      : cause !== TRUNCATED_FILE && badPageIn(error) === undefined &&
        this.current !== this.#default &&
        isSound({ writer: this.current, nowMs });
    if (isOther) throw error;
    this.current = this.#default;
    files.close(id);
    return cause;
  }

  /**
   * Skips the next entry, or stops before it, if its database has no usable file.
   * @returns undefined if the entry can be applied.
   */
  #withoutFile(batch: ApplyBatch, answers: Answers): BatchOutcome | undefined {
    const at = answers.length;
    const database = this.catalog.get(batch.database(at));
    if (database === undefined) return undefined;
    const [{ id }, index] = [database, batch.index(at)];
    const action = this.editor.outages.actionFor(database, index);
    if (action === "apply") return undefined;
    if (action === "pass") (this.#writes ??= []).push({ id, index, tables: [], sizeBytes: 0 });
    return this.#settle(
      batch,
      answers,
      action === "pass" ? passedOver(database) : { awaitedFile: "", awaitedDatabase: id },
    );
  }

  /**
   * Moves the catalog past the next entry and records its result, or stops before the entry if it
   * awaits a file.
   */
  #settle(batch: ApplyBatch, answers: Answers, result: EntryResult | AwaitedFile): BatchOutcome {
    this.current = this.#default;
    if (typeof result === "string" || !("awaitedFile" in result)) {
      return outcomeOf(this.#pass(batch, answers, { to: answers.length + 1, result }));
    }
    this.#options.untilDurable?.(batch.index(answers.length), undefined);
    return { ...outcomeOf(answers), ...result };
  }

  /** Applies the entries from position `answers.length` up to, but not including, `to`. */
  #applyRun(batch: ApplyBatch, answers: Answers, to: number): BatchOutcome {
    const at = answers.length;
    let file: OpenFile | undefined;
    try {
      if (changesCatalog(batch.kind(at))) {
        this.#ensureCatalogFile();
        this.current = this.#default;
        return this.#settle(batch, answers, this.editor.apply(batch, at));
      }
      if (this.#hasCatalogFile && this.editor.leavesOut(batch, at)) {
        return outcomeOf(this.#pass(batch, answers, { to }));
      }
      const outcome = this.#withoutFile(batch, answers);
      if (outcome !== undefined) return outcome;
      file = this.#use(batch.database(at));
      if (file === undefined) {
        return outcomeOf(this.#pass(batch, answers, { to, result: NO_DATABASE }));
      }
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return { ...outcomeOf(answers), isDiskFull: true };
    }
    const presentTo = Math.min(to, at + file.writer.record.appliedIndex - this.appliedIndex);
    const passed = presentTo > at ? this.#pass(batch, answers, { to: presentTo }) : answers;
    if (presentTo > at) this.#report(batch.database(at), { hasRun: false });
    return passed.length === to
      ? outcomeOf(passed)
      : this.#write(file, batch, { answers: passed, to });
  }

  #write(
    { writer, spaceGuard }: OpenFile,
    batch: ApplyBatch,
    run: { readonly answers: Answers; readonly to: number },
  ): BatchOutcome {
    if (this.#decision !== undefined) writer.setDecision(this.#decision);
    if (this.#retriedIndex === this.appliedIndex + 1) writer.retry(this.#retriedIndex);
    if (this.#failedIndex > this.appliedIndex) writer.markPoison(this.#failedIndex);
    if (this.#hasCatalogFile) this.time.start();
    const outcome = writer.apply(batch, run.answers, run.to);
    if (outcome.blocked?.failure !== undefined) this.#failedIndex = outcome.blocked.index;
    const count = outcome.answers.length - run.answers.length;
    if (this.#hasCatalogFile) this.time.end(writer.database, count);
    if (outcome.isDiskFull) spaceGuard.releaseBallast();
    if (!this.#hasCatalogFile) {
      this.catalog.moveTo(writer);
      return outcome;
    }
    for (let at = run.answers.length; at < outcome.answers.length; at++) this.#advance(batch, at);
    if (outcome.answers.length > run.answers.length) {
      this.#report(batch.database(run.answers.length), { hasRun: true });
    }
    const { answers, awaitedFile: name } = outcome;
    if (name === undefined || writer === this.#default) return outcome;
    try {
      return this.#settle(batch, answers, this.editor.load(batch, { answers, name }));
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return { ...outcomeOf(answers), isDiskFull: true };
    }
  }

  /** Records for `takeWrites` that the current database contains the last applied entry. */
  #report(id: number, { hasRun }: { readonly hasRun: boolean }): void {
    const [writer, database] = [this.current, this.catalog.get(id)];
    let change: Pick<DatabaseWrite, "hasChecksums"> | undefined;
    if (database !== undefined) {
      database.sizeBytes = database.settings.sizeBytesMax > 0 ? writer.quotaBytes() : 0;
      const has = hasChecksums(writer.connection);
      if (has !== (database.hasChecksums ?? false)) change = { hasChecksums: has };
      Object.assign(database, change);
    }
    (this.#writes ??= []).push({
      ...change,
      id,
      index: this.appliedIndex,
      resultChain: hasRun ? entryChainText(writer.record.resultChain) : undefined,
      tables: database === undefined ? [] : writer.takeWritten(),
      sizeBytes: database?.sizeBytes ?? 0,
    });
  }

  /** Moves the catalog over entries for which no SQL runs. */
  #pass(
    batch: ApplyBatch,
    answers: Answers,
    { to, result }: { readonly to: number; readonly result?: EntryResult },
  ): Answers {
    this.#options.untilDurable?.(batch.index(to - 1), undefined);
    this.#ensureCatalogFile();
    const all = [...answers];
    for (let at = answers.length; at < to; at++) {
      this.#advance(batch, at);
      all.push(batch.format(at) === undefined ? undefined : result);
    }
    return all;
  }

  #advance(batch: ApplyBatch, at: number): void {
    this.catalog.advance(batch, at);
    this.#assertSameHistory(this.current);
    // A snapshot advances the default database to the applied index, even if that entry was for
    // another database.
    this.#assertSameHistory(this.#default);
  }

  #assertSameHistory(writer: FileWriter): void {
    const { position } = this.catalog;
    const { appliedIndex, entryChain } = writer.record;
    if (
      appliedIndex !== position.appliedIndex || isSameEntryChain(entryChain, position.entryChain)
    ) return;
    throw damaged(writer, `its entries up to ${appliedIndex} are not those of this log`);
  }

  /** @returns undefined if there is no such database. */
  #use(id: number): OpenFile | undefined {
    const { defaultFile, files, folder } = this.#options;
    this.current = this.#default;
    if (id === DEFAULT_DATABASE) {
      defaultFile.checkNames();
      return defaultFile;
    }
    const database = this.catalog.get(id);
    if (database === undefined) return undefined;
    const file = files.use(databaseFile(folder, database));
    const { appliedIndex } = file.writer.record;
    const isAhead = appliedIndex > this.appliedIndex;
    if (!isAhead && appliedIndex !== database.lastIndex) {
      throw damaged(
        file.writer,
        staleFileText(appliedIndex, database.lastIndex),
      );
    }
    if (isAhead) {
      // An earlier process has written its WAL, and may have failed to sync it.
      file.writer.rollback();
      file.checkpointer.checkpointAtStartup();
    }
    file.writer.follow(this.catalog);
    this.current = file.writer;
    return file;
  }

  /** Call before an entry that is not applied to the default database. */
  #ensureCatalogFile(): void {
    if (this.#hasCatalogFile) return;
    Object.assign(this.catalog, this.#default.sharedState());
    saveFirstCatalog(this.#options.folder, this.catalog.capture());
    this.editor.onFirstCatalog();
    this.#onCatalogFile();
  }

  #onCatalogFile(): void {
    this.#hasCatalogFile = true;
    this.#default.follow({ position: this.catalog.position });
  }
}

function outcomeOf(answers: Answers): BatchOutcome {
  return { answers, blocked: undefined, isDiskFull: false };
}

function damaged({ connection }: FileWriter, cause: string): FatalError {
  return new DamagedFile(connection.path, cause);
}
