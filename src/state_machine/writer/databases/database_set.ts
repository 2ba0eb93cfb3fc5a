/**
 * All databases of a node, on the writer thread. Gives each run of consecutive entries to its
 * database, in log order, and passes over those that a file already has (D9). The cluster's own entries go
 * to the default database, whose state row stands for the catalog until a second one is created.
 */
import { entryChainText, isSameEntryChain } from "../../../base/entry_chain.ts";
import type { FatalError } from "../../../base/errors.ts";
import { changesCatalog } from "../../../command/command_format.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { DatabaseWrite, Decision, EntryResult } from "../../../node/ports.ts";
import type { StepOutcome, TransactionStep } from "../../../node/transaction/step.ts";
import { Catalog, type CatalogRecord, type ReplayScope } from "../../catalog/catalog.ts";
import { databaseFile } from "../../catalog/catalog_paths.ts";
import { saveFirstCatalog } from "../../catalog/new_files.ts";
import { isDiskFull } from "../../disk_full.ts";
import { positionOf } from "../../system_tables/state_record.ts";
import { damagedFile } from "../../thread_errors.ts";
import type { ApplyBatch } from "../thread/apply_batch.ts";
import type { BatchOutcome, UntilDurable } from "../entries/batch_runner.ts";
import { CatalogEditor, NO_DATABASE } from "./catalog_editor.ts";
import type { FileCache } from "./file_cache.ts";
import type { OpenFile } from "./open_file.ts";
import type { Writer } from "../writer.ts";

export interface DatabaseSetOptions {
  readonly defaultFile: OpenFile;
  readonly files: FileCache;
  /** That of the named databases. */
  readonly folder: string;
  readonly catalog: CatalogRecord | undefined;
  readonly replay?: ReplayScope | undefined;
  readonly untilDurable: UntilDurable | undefined;
}

type Answers = BatchOutcome["answers"];

export class DatabaseSet implements Disposable {
  /** The writer that was used last, and so the one that a failure concerns. */
  current: Writer;
  readonly editor: CatalogEditor;
  readonly #options: DatabaseSetOptions;
  readonly #default: Writer;
  #catalog: Catalog | undefined;
  #writes: DatabaseWrite[] | undefined;
  /** Kept here, because the entry's file may not be open. */
  #decision: Decision | undefined;
  #retriedIndex = 0;

  constructor(options: DatabaseSetOptions) {
    this.#options = options;
    this.#default = this.current = options.defaultFile.writer;
    const { folder, files, replay } = options;
    this.editor = new CatalogEditor({ folder, files, replay, defaultWriter: this.#default });
    if (options.catalog === undefined) return;
    this.#assertSameHistory(this.#default, this.#useCatalog(options.catalog));
  }

  /** The node's position and members. */
  get applied(): Pick<Catalog, "position" | "configuration" | "members"> {
    const { record: position, configuration, members } = this.#default;
    return this.#catalog ?? { position, configuration, members };
  }

  get appliedIndex(): number {
    return (this.#catalog?.position ?? this.#default.record).appliedIndex;
  }

  /** @see Catalog.capture */
  capture(): CatalogRecord | undefined {
    return this.#catalog?.capture();
  }

  /** Those since the last call; undefined for none, and without a catalog. */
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
      const to = endOfRun(batch, answers.length);
      const outcome = this.#applyRun(batch, answers, to);
      answers = outcome.answers;
      if (answers.length < to || to === batch.count) return outcome;
      // A long write has a batch of its own.
      if (this.current.isLong(batch.index(0))) return outcome;
    }
  }

  /** @see OpenTransaction.run */
  runStep(step: TransactionStep): StepOutcome {
    try {
      const id = databaseOf(step.payload);
      const file = this.#use(id);
      if (file === undefined) {
        return { kind: "ended", reason: "its database was dropped", isDiskFull: false };
      }
      if (!step.isConcurrent) file.checkpointer.postpone();
      return file.writer.runStep(step, this.#catalog?.get(id)?.settings.writeMsMax);
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return { kind: "ended", reason: "the disk is full", isDiskFull: true };
    }
  }

  /** @see Writer.rollback */
  rollback(transactionId: number): void {
    this.#default.rollback(transactionId);
    this.#options.files.rollback(transactionId);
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

  /** Applies the entries after those that have their `answers`, and before `to`. */
  #applyRun(batch: ApplyBatch, answers: Answers, to: number): BatchOutcome {
    const at = answers.length;
    let file: OpenFile | undefined;
    try {
      if (changesCatalog(batch.kind(at))) {
        const catalog = this.#requireCatalog();
        this.current = this.#default;
        const result = this.editor.apply(catalog, batch, at);
        if (typeof result === "object" && "awaitedFile" in result) {
          return { ...outcomeOf(answers), ...result };
        }
        return outcomeOf(this.#pass(batch, answers, { to, result }));
      }
      if (this.#catalog !== undefined && this.editor.leavesOut(this.#catalog, batch, at)) {
        return outcomeOf(this.#pass(batch, answers, { to }));
      }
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
    const outcome = writer.apply(batch, run.answers, run.to);
    if (outcome.isDiskFull) spaceGuard.releaseBallast();
    if (this.#catalog === undefined) return outcome;
    for (let at = run.answers.length; at < outcome.answers.length; at++) this.#advance(batch, at);
    if (outcome.answers.length > run.answers.length) {
      this.#report(batch.database(run.answers.length), { hasRun: true });
    }
    const { answers, awaitedFile: name } = outcome;
    if (name === undefined || writer === this.#default) return outcome;
    try {
      if (!this.editor.load(this.#catalog, batch, { answers, name })) return outcome;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return { ...outcomeOf(answers), isDiskFull: true };
    }
    this.current = this.#default;
    return outcomeOf(this.#pass(batch, answers, { to: answers.length + 1, result: "[]" }));
  }

  /** Notes that the current database has the last entry. */
  #report(id: number, { hasRun }: { readonly hasRun: boolean }): void {
    const [writer, database] = [this.current, this.#catalog?.get(id)];
    if (database !== undefined) {
      database.sizeBytes = database.settings.sizeBytesMax > 0 ? writer.quotaBytes() : 0;
    }
    (this.#writes ??= []).push({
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
    const all = [...answers];
    for (let at = answers.length; at < to; at++) {
      this.#advance(batch, at);
      all.push(batch.format(at) === undefined ? undefined : result);
    }
    return all;
  }

  #advance(batch: ApplyBatch, at: number): void {
    const catalog = this.#requireCatalog();
    catalog.advance(batch, at);
    this.#assertSameHistory(this.current, catalog);
    // A snapshot moves the default database to the entry of any other.
    this.#assertSameHistory(this.#default, catalog);
  }

  #assertSameHistory(writer: Writer, { position }: Catalog): void {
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
    if (id === DEFAULT_DATABASE) return defaultFile;
    const database = this.#catalog?.get(id);
    if (database === undefined) return undefined;
    const file = files.use(databaseFile(folder, database));
    const { appliedIndex } = file.writer.record;
    const isAhead = appliedIndex > this.appliedIndex;
    if (!isAhead && appliedIndex !== database.lastIndex) {
      throw damaged(
        file.writer,
        `its last entry is ${appliedIndex}, and should be ${database.lastIndex}`,
      );
    }
    if (isAhead) {
      // An earlier process has written its WAL, and may have failed to sync it.
      file.writer.rollback();
      file.checkpointer.checkpointAtStartup();
    }
    file.writer.follow(this.#requireCatalog());
    this.current = file.writer;
    return file;
  }

  #requireCatalog(): Catalog {
    if (this.#catalog !== undefined) return this.#catalog;
    const { record, configuration, members } = this.#default;
    const first = {
      position: positionOf(record),
      configuration,
      members,
      ...this.#default.sharedState(),
      lastId: 0,
      databases: [],
    };
    saveFirstCatalog(this.#options.folder, first);
    this.editor.onFirstCatalog();
    return this.#useCatalog(first);
  }

  #useCatalog(record: CatalogRecord): Catalog {
    this.#catalog = new Catalog(record);
    this.#default.follow({ position: this.#catalog.position });
    return this.#catalog;
  }
}

/** The position after the consecutive entries of one database. */
function endOfRun(batch: ApplyBatch, from: number): number {
  if (changesCatalog(batch.kind(from))) return from + 1;
  const id = batch.database(from);
  let to = from + 1;
  while (to < batch.count && batch.database(to) === id && !changesCatalog(batch.kind(to))) to++;
  return to;
}

function outcomeOf(answers: Answers): BatchOutcome {
  return { answers, blocked: undefined, isDiskFull: false };
}

function damaged({ connection }: Writer, cause: string): FatalError {
  return damagedFile(connection.path, cause);
}
