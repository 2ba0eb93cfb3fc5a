/** Gives entries, decisions and the steps of transactions to the writer, and follows its replies. */
import { countLarge } from "../../base/os/deno_memory_budget.ts";
import { assert } from "../../base/errors/assert.ts";
import { runInBackground } from "../../base/async/background.ts";
import { type LogIndex, logIndex, term } from "../../base/names/ids.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../command/database_id.ts";
import type { Repair } from "../../node/ports/copies_port.ts";
import type { AppliedState, ApplyEntry, ApplyOutcome, Decision } from "../../node/ports/apply.ts";
import type { NamedDatabase, WrittenListener } from "../../node/ports/named_databases.ts";
import type { StateMachineStats } from "../../node/ports/queries.ts";
import type { StepOutcome, TransactionStep } from "../../node/ports/step.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import { ApplyCosts } from "./apply_costs.ts";
import type { NamedDatabases } from "./catalog/named_databases.ts";
import type { CurrentDatabase } from "./live/current_database.ts";
import { isExtensionsEntry } from "./writes/extensions.ts";
import type { Host } from "./live/host.ts";
import { LOW_SPACE_POLL_MS, SPILL_POLL_MS } from "../shared/limits.ts";
import type { LoadFiles } from "./load/load_files.ts";
import type { CrashRecords } from "./writes/crash_records.ts";
import type { PendingWrite } from "./writes/pending_write.ts";
import { WrittenTableSet } from "../channels/written_tables.ts";
import {
  type AppliedReply,
  largeLength,
  unpackResults,
  type WriterState,
} from "../channels/writer_messages.ts";
import type { WriterPort } from "./writes/writer_thread.ts";

export interface ApplierOptions {
  readonly current: CurrentDatabase;
  readonly named: NamedDatabases;
  readonly pending: PendingWrite;
  readonly loads: Pick<LoadFiles, "stagedNames" | "claim">;
  readonly crashes: Pick<CrashRecords, "onApplied" | "onFailed" | "onBlocked" | "onAborted">;
  readonly host: Pick<Host, "liveFileBytes">;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
}

export class Applier {
  applied: AppliedState;
  onWritten: WrittenListener | undefined;
  /** Called after a load or a fork of a named database. Its next write waits for the result. */
  onDatabaseLoaded: ((database: NamedDatabase) => Promise<void>) | undefined;
  readonly costs: ApplyCosts = new ApplyCosts(() => this.#knownBytes);
  readonly written = new WrittenTableSet();
  readonly #options: ApplierOptions;
  readonly #current: CurrentDatabase;
  /** From the writer's reports, because the main thread must not wait for a disk (E7). */
  #knownBytes: number;
  #batchesInFlight = 0;
  /** Set while a failed entry is recorded as poison. Outcomes wait for it, and so keep their order. */
  #recording: Promise<void> | undefined;
  #hasFreeSpace = true;
  #spaceTimer: Timer | undefined;

  constructor(options: ApplierOptions) {
    this.#options = options;
    const { live, threads } = this.#current = options.current;
    this.applied = appliedState(threads.opened);
    options.named.onOpened(live.path, this.applied.index);
    this.#knownBytes = options.host.liveFileBytes(live.path);
  }

  /**
   * False while the live file is low on space and cannot spill. New writes must then be rejected
   * (error classes, A3).
   */
  get hasFreeSpace(): boolean {
    return this.#hasFreeSpace || this.#current.spill.isDue;
  }

  onSwitched(): void {
    this.applied = appliedState(this.#current.threads.opened, this.applied);
    this.#options.named.onOpened(this.#current.live.path, this.applied.index);
    this.#knownBytes = this.#options.host.liveFileBytes(this.#current.live.path);
    this.onWritten?.("schema", { isSwitch: true });
  }

  onSpilled(): void {
    this.#hasFreeSpace = true;
  }

  async apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    assert(entries.length > 0, "StateMachine.apply: no entries");
    this.#current.maybeRestartWriter(this.#batchesInFlight);
    this.#batchesInFlight += 1;
    if (this.#current.gate.isClosed) await this.#current.gate.wait();
    const outcome = this.#current.threads.extensions.isStalled
      ? this.#stall()
      : await this.#current.database.apply(entries, this.#outcomeOf);
    if (outcome.blocked?.failure !== undefined && !this.#current.isClosed) {
      this.#recording = this.#options.crashes.onFailed(
        outcome.blocked.index,
        outcome.blocked.failure,
      );
    }
    if (this.#recording !== undefined) {
      await this.#recording;
      this.#recording = undefined;
    }
    this.#batchesInFlight -= 1;
    countLarge(entries.reduce((sum, { payload }) => sum + payload.length, 0));
    const blocked = outcome.blocked &&
      entries.find(({ index }) => index === outcome.blocked?.index);
    if (blocked !== undefined) {
      this.#options.crashes.onBlocked(
        blocked,
        this.#options.named.find(databaseOf(blocked.payload))?.name,
      );
    }
    const last = entries.at(-1);
    if (isExtensionsEntry(last) && outcome.appliedIndex === last?.index) {
      // Later entries need the new extensions. The node sends no more until this call returns.
      await this.#current.gate.closeFor(() => this.#current.reopen());
    }
    return this.#handOverFile(outcome) ? { ...outcome, awaitedFile: undefined } : outcome;
  }

  /** The writer itself installs the file of a named database, when its entry comes again (S6). */
  #handOverFile({ awaitedFile: name = "", awaitedDatabase, appliedIndex }: ApplyOutcome): boolean {
    if (awaitedDatabase === undefined || !this.#options.loads.stagedNames.includes(name)) {
      return false;
    }
    const handed = this.#current.gate.closeFor(async () => {
      const path = await this.#options.loads.claim(name);
      if (!this.#current.isClosed) {
        this.#current.threads.writer.notify({ kind: "staged", file: { name, path } });
      }
      const { onDatabaseLoaded: onLoaded } = this;
      this.#current.database.watchedLoad = onLoaded &&
        { id: awaitedDatabase, index: appliedIndex + 1, onLoaded };
    });
    runInBackground(handed, this.#options.onFatal);
    return true;
  }

  /**
   * After a change of extensions, apply waits for disk space to rebuild indexes. Reads continue.
   */
  #stall(): ApplyOutcome {
    this.#current.onStalled();
    const stop = this.#current.spill.outcome(this.#current.live, { isDiskFull: true });
    return { appliedIndex: this.applied.index, results: [], blocked: undefined, ...stop };
  }

  readonly #outcomeOf = (reply: AppliedReply): ApplyOutcome => {
    const { state, blocked, damage } = reply;
    if (state.index !== this.applied.index) {
      this.applied = appliedState(state, this.applied);
      this.costs.record(state.index, reply.costMs);
      if (!this.#current.isClosed) this.#options.crashes.onApplied(state.index);
    }
    this.#followCatalog(reply);
    this.onWritten?.(reply.written);
    if (reply.written === "schema") this.written.addSchema();
    else this.written.add(reply.written);
    this.#onSpaceReport(reply);
    this.#options.pending.onReply(reply);
    countLarge(largeLength(reply.answers));
    // A long write that has filled memory gets another attempt on disk.
    const spills = blocked?.shortage === "disk" &&
      this.#current.spill.request(this.#current.live, "full");
    return {
      appliedIndex: this.applied.index,
      results: unpackResults(reply.answers),
      blocked: spills ? undefined : blocked,
      awaitedFile: reply.awaitedFile,
      ...reply.awaitedDatabase !== undefined && { awaitedDatabase: reply.awaitedDatabase },
      ...reply.answers.lengths.length > 0 && { costMs: reply.costMs },
      ...this.#current.spill.outcome(this.#current.live, reply),
      ...damage !== undefined && this.#onDamage(damage),
    };
  };

  /** The next entry needs a damaged page. It comes again after a pause, until a copy replaces the file. */
  #onDamage(cause: string): Partial<ApplyOutcome> {
    const { named } = this.#options;
    const index = logIndex(this.applied.index + 1);
    named.failRequest(DEFAULT_DATABASE, cause);
    return named.defaultDamage.mayAbort(index)
      ? { blocked: { state: "blocked", index, shortage: "page" } }
      : { mustDrain: true };
  }

  #followCatalog(reply: Pick<AppliedReply, "changes" | "writes">): void {
    const { named, onFatal, current: { database, threads, live } } = this.#options;
    const { index } = this.applied;
    named.onApplied(index, reply);
    for (const change of reply.changes ?? []) {
      if (change.kind !== "created" && change.kind !== "configured") threads.forget(change);
      if (change.kind !== "dropped" || live.replay) continue;
      runInBackground(database.keepFileFor(named.removeDropped(change.database, index)), onFatal);
    }
  }

  /** @see DatabaseCopiesPort.repair */
  repair(id: number, repair: Repair): Promise<boolean> {
    return this.#current.use(async ({ threads: { writer } }) => {
      if (this.#current.isClosed) return false;
      const repaired = await writer.repair(id, repair);
      this.#followCatalog(repaired);
      return repaired.isDone;
    });
  }

  retry(index: LogIndex): void {
    // A writer that replaces this one blocks on the entry again.
    if (!this.#current.gate.isClosed) this.#current.threads.writer.notify({ kind: "retry", index });
  }

  async runStep(step: TransactionStep): Promise<StepOutcome> {
    if (this.#current.gate.isClosed) await this.#current.gate.wait();
    const refusal = this.#options.named.refusal(databaseOf(step.payload));
    if (refusal !== undefined) throw refusal;
    const outcome = await this.#current.threads.writer.step(step);
    if (outcome.kind === "damaged") {
      const id = databaseOf(step.payload);
      throw this.#options.named.failRequest(id, outcome.cause);
    }
    const isFull = outcome.kind === "ended" && outcome.isDiskFull;
    return isFull && await this.#maybeSpill() ? { kind: "suspended" } : outcome;
  }

  rollback(transactionId: number): void {
    this.#options.pending.signal.stopTransaction(transactionId);
    this.#notifyWriter((writer) => writer.notify({ kind: "rollback", transactionId }));
  }

  /** A writer that is being replaced may have closed, and may also turn out to stay. */
  #notifyWriter(notify: (writer: WriterPort) => void): void {
    const send = (): void => {
      if (!this.#current.isClosed) notify(this.#current.threads.writer);
    };
    if (this.#current.gate.isClosed) {
      runInBackground(this.#current.gate.wait().then(send), this.#options.onFatal);
    } else send();
  }

  decision(decision: Decision): void {
    if (decision.decision === "abort") {
      this.#options.crashes.onAborted(decision.index);
      this.#options.named.defaultDamage.onAborted(decision.index);
    }
    this.#options.pending.onDecision(decision);
    this.#notifyWriter((writer) => this.#options.pending.notify(writer));
  }

  /**
   * Called after an interactive transaction has filled the live file's file system.
   * @returns whether the file has moved to disk.
   */
  async #maybeSpill(): Promise<boolean> {
    if (!this.#current.spill.request(this.#current.live, "full")) return false;
    while (this.#current.spill.isDue && !this.#current.isClosed) {
      // Sleep first, so that the apply queue sees the outcome of every batch that has returned.
      await this.#options.clock.sleep(SPILL_POLL_MS);
      this.#current.maybeRestartWriter(this.#batchesInFlight);
      if (this.#current.gate.isClosed) await this.#current.gate.wait();
    }
    return !this.#current.live.isRam && !this.#current.isClosed;
  }

  async stats(): Promise<StateMachineStats> {
    if (this.#current.gate.isClosed) await this.#current.gate.wait();
    const live = this.#current.live;
    const stats = await this.#current.threads.writer.stats();
    if (live === this.#current.live) this.#onSpaceReport(stats);
    this.#knownBytes = stats.pages.total * stats.pages.bytesEach;
    return {
      path: live.path,
      mode: live.mode,
      databaseBytes: stats.databaseBytes,
      walBytes: stats.walBytes,
      pages: stats.pages,
      sqliteVersion: live.library.versionText,
      sqlitePinned: live.library.isPinned,
      compileOptions: live.library.compileOptions,
      readers: this.#current.threads.pool.readers,
      queriesInFlight: this.#current.threads.pool.inFlight,
      lastWriteIndex: stats.lastWriteIndex,
      foreignKeys: stats.foreignKeys,
      hasChecksums: stats.hasChecksums,
    };
  }

  /**
   * Polls while space is low: with writes rejected, no batch would report that space is free again.
   */
  #onSpaceReport({ hasFreeSpace }: { readonly hasFreeSpace: boolean }): void {
    this.#hasFreeSpace = hasFreeSpace;
    if (hasFreeSpace || this.#current.isClosed) return;
    this.#current.spill.request(this.#current.live, "low");
    const { clock, onFatal } = this.#options;
    this.#spaceTimer ??= clock.startTimer(LOW_SPACE_POLL_MS, () => {
      this.#spaceTimer = undefined;
      runInBackground(this.stats(), onFatal);
    });
  }

  stopPolling(): void {
    this.#spaceTimer?.cancel();
  }
}

/** The writer omits the fields that have not changed since `before`. */
function appliedState(state: WriterState, before?: AppliedState): AppliedState {
  const { configuration = before?.configuration, members = before?.members } = state;
  assert(configuration !== undefined && members !== undefined, "StateMachine: no configuration");
  return {
    index: logIndex(state.index),
    term: term(state.term),
    entryChain: state.entryChain,
    configuration,
    members,
    featureLevel: state.featureLevel ?? before?.featureLevel,
    timeMs: state.timeMs,
    resultChain: state.resultChain,
  };
}
