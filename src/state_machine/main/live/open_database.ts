/**
 * One open database: a live file, its threads, and the batches and copies that are on their way.
 * Another file or other extensions need another instance.
 *
 * Not here: the position in the log, and when the database is replaced (applier.ts, current_database.ts).
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { FatalError, isCode, OperatingError } from "../../../base/errors/errors.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { ApplyEntry, ApplyOutcome } from "../../../node/ports/apply.ts";
import type { NamedDatabase } from "../../../node/ports/named_databases.ts";
import type { SkipPoint } from "../../../node/ports/snapshots.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { claim, COPIES, release } from "../../../base/os/deno_memory_budget.ts";
import { ReusedThread } from "../../../base/os/deno_reused_thread.ts";
import type { CatalogRecord } from "../../catalog/catalog.ts";
import type { NamedDatabases } from "../catalog/named_databases.ts";
import type { CutTarget, ExportedCut } from "../../catalog/cut_target.ts";
import { Cut, Cuts } from "../integrity/cuts.ts";
import type { CutService } from "../../jobs/cut/cut_reader.ts";
import type { ExportJob } from "../../jobs/copy/exported_cut.ts";
import { DamagedFile, damageIn, staleFileText } from "../../shared/files/file_damage.ts";
import { Gate } from "./gate.ts";
import type { Host, Threads } from "./host.ts";
import { isCompareEntry } from "../integrity/comparisons.ts";
import type { LiveState } from "../storage/live_state.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import type { PendingWrite } from "../writes/pending_write.ts";
import type { CopiedState } from "../../jobs/copy/copied_state.ts";
import { COPY_WORKER } from "../storage/copy_thread.ts";
import type { CopyTarget } from "../../jobs/copy/copy_worker.ts";
import { asRefusal } from "../../shared/files/thread_errors.ts";
import { isLarge, packBatch, packLargeEntry } from "../../shared/apply_batch.ts";
import type { AppliedReply } from "../../channels/writer_messages.ts";

const LONG_WRITE_WAIT_MS = 5_000;

interface DatabaseOptions {
  readonly live: LiveState;
  readonly threads: Threads;
  readonly named: NamedDatabases;
  readonly host: Pick<Host, "copyOnThread">;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
}

/** Called with each reply of the writer, in the order of the batches. */
type OutcomeOf = (reply: AppliedReply) => ApplyOutcome;

/** The entry at `index` will give a new file to the named database `id`. */
interface WatchedLoad {
  readonly id: number;
  readonly index: number;
  /** Called before any later entry is sent. The next write to that database waits for the result. */
  readonly onLoaded: (database: NamedDatabase) => Promise<void>;
}

export class OpenDatabase {
  watchedLoad: WatchedLoad | undefined;
  readonly live: LiveState;
  readonly threads: Threads;
  readonly #options: DatabaseOptions;
  /** Closed while a batch takes time to send, because the writer needs consecutive entries. */
  readonly #batchGate = new Gate();
  /** Copies of the file that are in progress. */
  readonly #copies = new Set<Promise<unknown>>();
  readonly #cuts = new Cuts();
  readonly #cutThreads: ReusedThread<CutService<ExportJob, readonly SkipPoint[]>>;
  /** The last outcome of `#applyAlone`, while it is pending. A later reply can arrive with it, and must not overtake it. */
  #lastAlone: Promise<ApplyOutcome> | undefined;

  constructor(options: DatabaseOptions) {
    this.#options = options;
    this.live = options.live;
    this.threads = options.threads;
    this.#cutThreads = new ReusedThread(COPY_WORKER, options.clock);
  }

  get isCopying(): boolean {
    return this.#copies.size > 0;
  }

  /** Sends a batch to the writer, after all earlier ones. */
  async apply(entries: readonly ApplyEntry[], outcomeOf: OutcomeOf): Promise<ApplyOutcome> {
    const mayMeetCut = this.#cuts.running.size > 0 || this.watchedLoad !== undefined ||
      this.#batchGate.isClosed;
    if (mayMeetCut || this.#lastAlone || isLarge(entries) || entries.some(isCompareEntry)) {
      const both = this.#lastAlone = Promise.all([
        this.#lastAlone,
        this.#applyAlone(entries, outcomeOf),
      ])
        .then(([, outcome]) => outcome);
      const outcome = await both;
      if (this.#lastAlone === both) this.#lastAlone = undefined;
      return outcome;
    }
    return outcomeOf(await this.threads.writer.apply(packBatch(entries)));
  }

  /**
   * Later batches wait until this one is sent. After a compare entry, nothing is sent until the
   * digest thread has opened a read transaction on the state as of that entry. The watched load is
   * the last of its batch: a long write behind it would get no decision until this has returned.
   */
  #applyAlone(entries: readonly ApplyEntry[], outcomeOf: OutcomeOf): Promise<ApplyOutcome> {
    const { promise: outcome, resolve } = Promise.withResolvers<ApplyOutcome>();
    const send = async (batch: ArrayBuffer) => outcomeOf(await this.threads.writer.apply(batch));
    const sent = this.#batchGate.closeFor(async () => {
      const [first] = entries;
      // A request that waits on this node has reserved the memory of its entry.
      if (first !== undefined && isLarge(entries) && first.format === undefined) {
        const bytes = first.payload.length * COPIES.entry;
        await claim(bytes, this.#options.clock);
        runInBackground(outcome.finally(() => release(bytes)), this.#options.onFatal);
      }
      const { comparisons } = this.threads;
      const compare = comparisons && entries.findLast(isCompareEntry);
      let results: ApplyOutcome["results"] = [];
      const joined = (last: ApplyOutcome): ApplyOutcome =>
        results.length === 0 ? last : { ...last, results: [...results, ...last.results] };
      for (let rest = entries; rest.length > 0;) {
        const at = rest.findIndex((entry) =>
          entry === compare || entry.index === this.watchedLoad?.index
        );
        const stop = rest[at];
        if (stop === undefined) return resolve(send(await this.#pack(rest)).then(joined));
        const part = joined(await send(await this.#pack(rest.slice(0, at + 1))));
        if (part.appliedIndex !== stop.index) return resolve(part);
        [results, rest] = [part.results, rest.slice(at + 1)];
        if (rest.length === 0) resolve(part);
        if (stop !== compare) this.#afterLoad();
        else {
          await comparisons?.begin(stop, {
            files: this.#options.named.files(),
            hasFault: (id) => this.#options.named.hasFault(id),
            cuts: this.#cuts,
          });
        }
      }
    });
    runInBackground(sent, this.#options.onFatal);
    return outcome;
  }

  #afterLoad(): void {
    const [load, { named, onFatal }] = [this.watchedLoad, this.#options];
    this.watchedLoad = undefined;
    const database = named.find(load?.id);
    if (load === undefined || database?.fileIndex !== load.index) return;
    runInBackground(this.#cuts.holdWrites(load.id, load.onLoaded(database)), onFatal);
  }

  async #pack(entries: readonly ApplyEntry[]): Promise<ArrayBuffer> {
    if (this.#cuts.running.size > 0) await this.#cuts.pin(entries);
    const [first] = entries;
    return isLarge(entries) && entries.length === 1 && first !== undefined
      ? await packLargeEntry(first, () => this.#options.clock.sleep(0))
      : packBatch(entries);
  }

  /** @throws {OperatingError} for a database that is unknown or out of service. */
  pathOf(database: number | undefined): string {
    return this.#options.named.fileOf(database).path;
  }

  copy(target: CopyTarget, database?: number): Promise<CopiedState> {
    const library = this.live.location;
    return this.whileCopying(
      database,
      (from) => this.#options.host.copyOnThread({ library, from, ...target }),
    );
  }

  /**
   * Work on a copy cannot tell the damage of its source from other failures, so this checks the file of a
   * named database. @returns the error for the caller.
   */
  async explain(id: number | undefined, error: unknown): Promise<unknown> {
    const { named, host } = this.#options;
    const mayBeDamage = error instanceof FatalError || isCode(error, "internal") ||
      isCode(error, "bad_request");
    if (id === undefined || id === DEFAULT_DATABASE || !mayBeDamage) return error;
    const file = named.fileOf(id);
    const request = { library: this.live.location, from: file.path, to: "check" } as const;
    const cause = damageIn(error) ??
      await this.keepFileFor(host.copyOnThread(request)).then(() => undefined, damageIn);
    if (cause === undefined) return asRefusal(error);
    named.onDamage({ ...file, cause });
    return named.copyFailure(id);
  }

  /** Runs `work`, which copies a database from the given path, and returns the last entry of the copy. */
  async whileCopying<Result extends { readonly index: number }>(
    database: number | undefined,
    work: (path: string) => Promise<Result>,
  ): Promise<Result> {
    const path = this.pathOf(database);
    const gate = new ReadGate(this.threads.readGate.memory, database);
    gate.beginCopy();
    try {
      const { lastIndex = 0 } = this.#options.named.find(database) ?? {};
      const copied = await this.keepFileFor(work(path));
      if (copied.index >= lastIndex) return copied;
      throw new DamagedFile(path, staleFileText(copied.index, lastIndex));
    } catch (error) {
      throw path === this.live.path ? this.#reported(error) : await this.explain(database, error);
    } finally {
      gate.endCopy();
    }
  }

  /** Notes damage that a copy of the default database has met. @returns the error for the caller. */
  #reported(error: unknown): unknown {
    if (!(error instanceof FatalError && error.isStateDamaged)) return error;
    return this.#options.named.failRequest(DEFAULT_DATABASE, damageIn(error) ?? error.message);
  }

  /** Copies the databases as of one entry (D10). @throws {OperatingError} */
  async exportCut(
    { omits, onCut, ...target }: CutTarget,
    pending: PendingWrite,
  ): Promise<ExportedCut> {
    const { named } = this.#options;
    try {
      await using cut = new Cut(this.#cutThreads, this.#cuts);
      await cut.untilStarted();
      const job = await this.#betweenBatches(async () => {
        const catalog = await this.captureCatalog(pending);
        const databases = catalog.databases.filter((database) => omits?.(database) !== true);
        const files = named.files(
          databases.filter(({ id, outage }) => !outage && !named.refusal(id)),
        );
        const shared = { library: this.live.location, gate: this.threads.readGate.memory };
        await cut.begin({
          ...shared,
          ...target,
          index: catalog.position.appliedIndex,
          files,
          catalog,
          lastIndexes: new Map(databases.map(({ id, lastIndex }) => [id, lastIndex])),
        });
        return { catalog, databases, files };
      });
      onCut?.();
      const { result: skipPoints, damages } = await cut.finish();
      damages.forEach(named.onDamage);
      const copied = new Set(job.files.map(({ id }) => id));
      for (const { id } of damages) copied.delete(id);
      return {
        catalog: job.catalog,
        databases: job.databases.filter(({ id }) => copied.has(id)),
        unavailable: job.databases.filter(({ id }) => !copied.has(id)),
        skipPoints,
      };
    } catch (error) {
      throw this.#reported(error);
    }
  }

  /**
   * Also moves the default database to the catalog's position. A long write that is in the way starts
   * over: its decision may need the member that waits for this catalog.
   * @throws {OperatingError} `disk_full`
   */
  async captureCatalog(pending: PendingWrite): Promise<CatalogRecord> {
    const { clock } = this.#options;
    const interrupt = (): void => {
      pending.interruptLongWrite();
      timer = clock.startTimer(LONG_WRITE_WAIT_MS, interrupt);
    };
    let timer = clock.startTimer(LONG_WRITE_WAIT_MS, interrupt);
    const { index, catalog } = await this.threads.writer.sync();
    timer.cancel();
    if (index === undefined) {
      throw new OperatingError("disk_full", "Cannot sync the database: the disk is full");
    }
    return assertDefined(catalog, "OpenDatabase: no catalog");
  }

  /** A failure of `work` does not concern the batches. */
  #betweenBatches<Result>(work: () => Promise<Result>): Promise<Result> {
    const { promise, resolve, reject } = Promise.withResolvers<Result>();
    runInBackground(this.#batchGate.closeFor(() => work().then(resolve, reject)), reject);
    return promise;
  }

  /** The file is not replaced until `copy` settles. */
  keepFileFor<Result>(copy: Promise<Result>): Promise<Result> {
    this.#copies.add(copy);
    return copy.finally(() => this.#copies.delete(copy));
  }

  /** Waits for the work that closing must not abort: copies, and batches that are not sent yet. */
  async finishWork(): Promise<void> {
    if (this.#batchGate.isClosed) await this.#batchGate.wait();
    await Promise.allSettled(this.#copies);
  }

  /** Gives the queries in flight some time to finish. */
  async finishReads(): Promise<void> {
    await this.threads.shortReads.finish();
    await this.threads.pool.finish();
  }

  /** @see Threads.close */
  close(options: { readonly isClean: boolean }): Promise<CatalogRecord | undefined> {
    this.#cutThreads.endAll();
    return this.threads.close(options);
  }
}
