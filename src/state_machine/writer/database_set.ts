/**
 * All databases of a node, on the writer thread. Gives each run of consecutive entries to its
 * database, in log order, and passes over those that a file already has (D9). The cluster's own entries go
 * to the default database, whose state row stands for the catalog until a second one is created.
 */
import { assertDefined } from "../../base/assert.ts";
import { isSameEntryChain } from "../../base/entry_chain.ts";
import type { FatalError } from "../../base/errors.ts";
import type { CreateDatabaseCommand } from "../../command/command.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { KIND } from "../../command/command_format.ts";
import { databaseOf, DEFAULT_DATABASE, unknownDatabase } from "../../command/database_id.ts";
import type { Decision, EntryResult, NamedDatabase } from "../../node/ports.ts";
import type { StepOutcome, TransactionStep } from "../../node/transaction/step.ts";
import { Catalog, type CatalogRecord } from "../catalog/catalog.ts";
import { databaseFile } from "../catalog/catalog_paths.ts";
import { createDatabaseFile, isPublished, saveFirstCatalog } from "../catalog/new_files.ts";
import { isDiskFull } from "../disk_full.ts";
import { applyLoadEntry, publishStaged } from "../load/staged_file.ts";
import { firstRecord, positionOf } from "../system_tables/state_record.ts";
import { damagedFile } from "../thread_errors.ts";
import type { ApplyBatch } from "./apply_batch.ts";
import type { BatchOutcome, UntilDurable } from "./batch_runner.ts";
import type { FileCache } from "./file_cache.ts";
import type { OpenFile } from "./open_file.ts";
import type { Writer } from "./writer.ts";

export interface CatalogChange {
  readonly kind: "created" | "loaded" | "dropped";
  readonly database: NamedDatabase;
}

export interface DatabaseSetOptions {
  readonly defaultFile: OpenFile;
  readonly files: FileCache;
  /** That of the named databases. */
  readonly folder: string;
  readonly catalog: CatalogRecord | undefined;
  readonly untilDurable: UntilDurable | undefined;
}

/** The file of a load or a fork (S6), which the main thread has handed over. */
export interface StagedFile {
  readonly name: string;
  readonly path: string;
}

type Answers = BatchOutcome["answers"];

const UNKNOWN = { error: unknownDatabase().message, code: unknownDatabase().code };

export class DatabaseSet implements Disposable {
  /** The writer that was used last, and so the one that a failure concerns. */
  current: Writer;
  readonly #options: DatabaseSetOptions;
  readonly #default: Writer;
  #catalog: Catalog | undefined;
  #changes: CatalogChange[] | undefined;
  /** Kept here, because the entry's file may not be open. */
  #decision: Decision | undefined;
  #retriedIndex = 0;
  #staged: StagedFile | undefined;

  constructor(options: DatabaseSetOptions) {
    this.#options = options;
    this.#default = this.current = options.defaultFile.writer;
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

  /** Those since the last call; undefined for none, unless the catalog is new. */
  takeChanges(): readonly CatalogChange[] | undefined {
    const changes = this.#changes;
    this.#changes = undefined;
    return changes;
  }

  /** @see BatchRunner.setDecision */
  setDecision(decision: Decision): void {
    this.#decision = decision;
  }

  /** @see BatchRunner.retry */
  retry(index: number): void {
    this.#retriedIndex = index;
  }

  /** Lets the entry that has awaited this file be applied. */
  onStaged(file: StagedFile): void {
    this.#staged = file;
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
      const file = this.#use(databaseOf(step.payload));
      if (file === undefined) {
        return { kind: "ended", reason: "its database was dropped", isDiskFull: false };
      }
      if (!step.isConcurrent) file.checkpointer.postpone();
      return file.writer.runStep(step);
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
      if (changesCatalog(batch, at)) {
        const result = this.#change(batch, at);
        if (typeof result === "object" && "awaitedFile" in result) {
          return { ...outcomeOf(answers), ...result };
        }
        return outcomeOf(this.#pass(batch, answers, { to, result }));
      }
      file = this.#use(batch.database(at));
      if (file === undefined) return outcomeOf(this.#pass(batch, answers, { to, result: UNKNOWN }));
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return { ...outcomeOf(answers), isDiskFull: true };
    }
    const presentTo = Math.min(to, at + file.writer.record.appliedIndex - this.appliedIndex);
    const passed = presentTo > at ? this.#pass(batch, answers, { to: presentTo }) : answers;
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
    if (outcome.awaitedFile === undefined || writer === this.#default) return outcome;
    try {
      return this.#load(batch, outcome.answers, outcome.awaitedFile) ?? outcome;
    } catch (error) {
      if (!isDiskFull(error)) throw error;
      return { ...outcomeOf(outcome.answers), isDiskFull: true };
    }
  }

  /** Gives the current database a new file. @returns undefined if that is not here. */
  #load(batch: ApplyBatch, answers: Answers, name: string): BatchOutcome | undefined {
    const [catalog, at] = [this.#requireCatalog(), answers.length];
    const old = assertDefined(catalog.get(batch.database(at)), "DatabaseSet: no database to load");
    const database = { ...old, fileIndex: batch.index(at) };
    const { path } = databaseFile(this.#options.folder, database);
    const { library, path: statePath } = this.current.connection;
    const staged = this.#staged;
    if (!isPublished(path)) {
      if (staged?.name !== name) return undefined;
      publishStaged(
        library,
        { staged: staged.path, statePath, path },
        () => applyLoadEntry(library, staged, { batch, answers, shared: catalog }),
      );
    }
    this.current = this.#default;
    this.#options.files.close(database.id);
    catalog.add(database);
    (this.#changes ??= []).push({ kind: "loaded", database });
    return outcomeOf(this.#pass(batch, answers, { to: at + 1, result: "[]" }));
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

  #change(batch: ApplyBatch, at: number): EntryResult | { readonly awaitedFile: string } {
    const command = decodeCommand(batch.bytes.subarray(batch.from(at), batch.to(at)));
    const catalog = this.#requireCatalog();
    this.current = this.#default;
    if (command.kind === "create_database") return this.#create(command, batch, at);
    const database = command.kind === "drop_database" ? catalog.get(command.id) : undefined;
    if (database === undefined) return UNKNOWN;
    this.#options.files.close(database.id);
    catalog.remove(database);
    (this.#changes ??= []).push({ kind: "dropped", database });
    return "[]";
  }

  #create(
    command: CreateDatabaseCommand,
    batch: ApplyBatch,
    at: number,
  ): EntryResult | { readonly awaitedFile: string } {
    const catalog = this.#requireCatalog();
    const present = catalog.named(command.name);
    if (present?.nonce === command.nonce) return "[]";
    if (present !== undefined) {
      return { error: `The database ${command.name} exists already`, code: "conflict" };
    }
    const database = catalog.plan(command);
    const { path } = databaseFile(this.#options.folder, database);
    if (!isPublished(path)) {
      const { foreignKeys, loadedFile } = command;
      if (loadedFile !== undefined && this.#staged?.name !== loadedFile) {
        return { awaitedFile: loadedFile };
      }
      const { clusterId, connection: { library }, record: { extensions } } = this.#default;
      const first = firstRecord(catalog.positionAfter(batch, at), { clusterId, foreignKeys });
      createDatabaseFile(library, { path, staged: loadedFile && this.#staged?.path }, {
        record: { ...first, extensions },
        identity: { clusterId, configuration: catalog.configuration },
      });
    }
    catalog.add(database);
    (this.#changes ??= []).push({ kind: "created", database });
    return "[]";
  }

  #requireCatalog(): Catalog {
    if (this.#catalog !== undefined) return this.#catalog;
    const { record, configuration, members } = this.#default;
    const sessions = this.#default.sessions();
    const first = {
      position: positionOf(record),
      configuration,
      members,
      sessions,
      lastId: 0,
      databases: [],
    };
    saveFirstCatalog(this.#options.folder, first);
    this.#changes ??= [];
    return this.#useCatalog(first);
  }

  #useCatalog(record: CatalogRecord): Catalog {
    this.#catalog = new Catalog(record);
    this.#default.follow({ position: this.#catalog.position });
    return this.#catalog;
  }
}

function changesCatalog(batch: ApplyBatch, at: number): boolean {
  const kind = batch.kind(at);
  return kind === KIND.createDatabase || kind === KIND.dropDatabase;
}

/** The position after the consecutive entries of one database. */
function endOfRun(batch: ApplyBatch, from: number): number {
  if (changesCatalog(batch, from)) return from + 1;
  const id = batch.database(from);
  let to = from + 1;
  while (to < batch.count && batch.database(to) === id && !changesCatalog(batch, to)) to++;
  return to;
}

function outcomeOf(answers: Answers): BatchOutcome {
  return { answers, blocked: undefined, isDiskFull: false };
}

function damaged({ connection }: Writer, cause: string): FatalError {
  return damagedFile(connection.path, cause);
}
