/**
 * In-memory ports for the node's tests: a log whose disk can hang or be full, and a state machine
 * that can run a long write, block on an entry, report a full disk or delay its results. Both assert
 * the node's obligations: ordering, apply after fsync (D1) and no writes during fsync (D6).
 */
import { assert } from "../../base/errors/assert.ts";
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex, nodeId, type Term, term } from "../../base/names/ids.ts";
import { APPLY_BATCHES_IN_FLIGHT_MAX } from "../../base/limits.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { encodeExecuteBody } from "../../command/parsing/execute_body.ts";
import type { SyncOptions } from "../../base/os/files/file_system.ts";
import { productionConfig } from "../../raft/config.ts";
import { encodeConfiguration } from "../../raft/membership/configuration.ts";
import type { DecisionSource } from "../loop/apply/pending_decision.ts";
import { ReplicaHealth } from "../member/health/replica_health.ts";
import type {
  AppliedState,
  ApplyEntry,
  ApplyOutcome,
  Decision,
  LongWrite,
  LongWriteLimits,
  Shortage,
  UsedExtensions,
  WriterActivity,
} from "../ports/apply.ts";
import type { CrashRecordsPort } from "../ports/crash_records.ts";
import type { HardState, LogEntry, LogPort, SnapshotPoint } from "../ports/log.ts";
import type { NamedList } from "../ports/named_databases.ts";
import type { PeersPort } from "../ports/peers.ts";
import type { SnapshotOutcome } from "../ports/snapshots.ts";
import type { StateMachinePort } from "../ports/state_machine.ts";
import { ExposedNode, type ExposedNodeOptions } from "./exposed_node.ts";
import { FEATURE_LEVEL_MIN } from "../../command/feature_level.ts";

/** The configuration of a cluster with only node 1. */
export const ALONE: Uint8Array = encodeConfiguration({
  voters: [nodeId(1)],
  votersOutgoing: [],
  learners: [],
  learnersNext: [],
  autoLeave: false,
});

/** The crash records of a node that no entry has crashed. */
export const NO_CRASHES: CrashRecordsPort = {
  poisonIndexes: [],
  failureOf: () => undefined,
  ledTerms: [],
  isSuspect: () => false,
  poisonState: () => undefined,
  isAbortForced: () => false,
  onLeading: () => Promise.resolve(),
  onUndecided: () => {},
  forget: () => Promise.resolve(),
};

/** The extensions of a database that has never used any. */
export const NO_EXTENSIONS: UsedExtensions = { list: "", refusal: undefined, replacedAt: 0 };

/** Members that are connected, need no snapshot, and ignore what they are sent. */
export const QUIET_PEERS: PeersPort = {
  send: () => {},
  sendReport: () => {},
  isConnected: () => true,
  snapshotToSend: () => undefined,
  maybeSendSnapshot: () => true,
  endSnapshot: () => {},
  acceptOffer: () => false,
  onTick: () => {},
  stage: () => Promise.reject(new Error("No snapshot was received")),
};

/** Obeys the log's decisions and makes none. */
export const PASSIVE_DECISIONS: DecisionSource = {
  mayRun: () => true,
  onMissing: () => "wait",
  onFound: () => {},
};

/** A node with the real Raft core, alone by default. A fatal error fails the test. */
export function makeTestNode(
  options: Pick<ExposedNodeOptions, "log" | "stateMachine" | "clock"> & Partial<ExposedNodeOptions>,
): ExposedNode {
  return new ExposedNode({
    config: productionConfig(nodeId(1)),
    clusterId: new Uint8Array(0),
    health: new ReplicaHealth(),
    entropy: { bytes: (count) => new Uint8Array(count), below: () => 0 },
    peers: QUIET_PEERS,
    policy: { entriesMin: 1e9, bytesMin: 0, intervalMs: 1e9, trailingEntries: 0 },
    applyTimeoutMs: 10_000,
    maxWriteMs: 300_000,
    onFatal: (error) => {
      throw error;
    },
    ...options,
  });
}

/** A log that starts after the genesis at index 1. */
export class MemoryLog implements LogPort {
  entries: LogEntry[] = [];
  firstIndex = logIndex(2);
  snapshotPoint: SnapshotPoint = {
    index: logIndex(1),
    term: term(1),
    entryChain: chainAt(1),
    configuration: ALONE,
    generation: 1,
  };
  hardState: HardState = { term: term(1), vote: nodeId(1), commit: logIndex(1) };
  sizeBytes = 0;
  /** While set, appending entries fails with `disk_full`. */
  isFull = false;
  /** A trace of snapshot records, purges and released generations. */
  readonly calls: string[] = [];
  readCount = 0;
  /** The index of an unreadable entry; 0 for none. */
  damagedIndex = 0;
  /** Syncs that were allowed to block the thread. */
  blockingSyncCount = 0;
  #durable = 1;
  #isSyncing = false;
  #hanging: PromiseWithResolvers<void> | undefined;

  get lastIndex(): LogIndex {
    return logIndex(this.firstIndex - 1 + this.entries.length);
  }

  /** The last index that would survive a crash now. */
  get durableIndex(): number {
    return this.#durable;
  }

  /** Makes syncs hang. */
  hang(): void {
    this.#hanging = Promise.withResolvers();
  }

  /** Lets syncs complete again, including those in flight. */
  recover(): void {
    this.#hanging?.resolve();
    this.#hanging = undefined;
  }

  term(index: LogIndex): Term | undefined {
    return index === this.snapshotPoint.index ? this.snapshotPoint.term : this.#at(index)?.term;
  }

  get isBusy(): boolean {
    return this.#isSyncing;
  }

  append(
    options: { readonly entries: readonly LogEntry[]; readonly hardState: HardState },
  ): Promise<void> {
    return Promise.try(() => this.appendNow(options));
  }

  appendNow(
    options: { readonly entries: readonly LogEntry[]; readonly hardState: HardState },
  ): void {
    assert(!this.#isSyncing, "MemoryLog: written during a sync (D6)");
    const { entries, hardState } = options;
    if (entries.length > 0 && this.isFull) throw new OperatingError("disk_full", "full");
    const first = entries[0];
    if (first !== undefined) {
      assert(first.index <= this.lastIndex + 1, "MemoryLog: gap");
      assert(first.index > this.hardState.commit, "MemoryLog: replaces a committed entry");
      this.entries = [...this.entries.slice(0, first.index - this.firstIndex), ...entries];
      this.#durable = Math.min(this.#durable, first.index - 1);
    }
    this.#keep(hardState);
  }

  async sync(options?: SyncOptions): Promise<void> {
    if (options?.mayBlock === true) this.blockingSyncCount += 1;
    this.#isSyncing = true;
    await this.#hanging?.promise;
    this.#isSyncing = false;
    this.#durable = this.lastIndex;
  }

  read(options: {
    readonly from: LogIndex;
    readonly to: LogIndex;
    readonly sizeBytesMax: number;
  }): Promise<readonly LogEntry[]> {
    const { from, to } = options;
    assert(from <= to && to <= this.lastIndex + 1, "MemoryLog: read past the end");
    this.readCount += 1;
    if (this.damagedIndex >= from && this.damagedIndex < to) {
      return Promise.reject(new FatalError(65, `entry ${this.damagedIndex}`));
    }
    if (from < this.firstIndex) return Promise.resolve([]);
    return Promise.resolve(
      this.entries.slice(from - this.firstIndex, to - this.firstIndex),
    );
  }

  async saveSnapshotRecord(
    options: { readonly snapshotPoint: SnapshotPoint; readonly hardState: HardState },
  ): Promise<void> {
    assert(!this.#isSyncing, "MemoryLog: snapshot record during a sync (D6)");
    const { snapshotPoint, hardState } = options;
    this.calls.push(`marker ${snapshotPoint.index}`);
    if (snapshotPoint.index > this.lastIndex) {
      this.entries = [];
      this.firstIndex = logIndex(snapshotPoint.index + 1);
    }
    this.#keep(hardState);
    this.snapshotPoint = snapshotPoint;
    await this.sync();
  }

  purge(index: LogIndex): Promise<void> {
    assert(index <= this.snapshotPoint.index, "MemoryLog: purges past the snapshot");
    this.calls.push(`purge ${index}`);
    return Promise.resolve();
  }

  entryChain(index: LogIndex): Promise<string | undefined> {
    const isKnown = index >= this.firstIndex - 1 && index <= this.lastIndex;
    return Promise.resolve(isKnown ? chainAt(index) : undefined);
  }

  close(): Promise<void> {
    return Promise.resolve();
  }

  #at(index: LogIndex): LogEntry | undefined {
    return this.entries[index - this.firstIndex];
  }

  #keep(hardState: HardState): void {
    assert(
      hardState.commit <= this.lastIndex,
      "MemoryLog: the commit index is past the last entry",
    );
    assert(hardState.term >= this.hardState.term, "MemoryLog: the term goes back");
    assert(hardState.commit >= this.hardState.commit, "MemoryLog: the commit index goes back");
    this.hardState = hardState;
  }
}

/** Records entries instead of applying them. Implements only the members that a node calls. */
export class MemoryStateMachine {
  applied: AppliedState;
  /** Every entry applied, in order. */
  readonly entries: ApplyEntry[] = [];
  /** The batches received, as `first-last`. */
  readonly batches: string[] = [];
  /** Indexes of entries that block until they have a decision. */
  readonly blocking = new Set<number>();
  /** What the blocked entries lack. */
  shortage: Shortage | undefined;
  /** Indexes of entries that are long writes. Each runs until `report` says that it has finished. */
  readonly long = new Set<number>();
  longWrite: LongWrite | undefined;
  limits: LongWriteLimits | undefined;
  /** The decisions received, as `run 3`. */
  readonly decisions: string[] = [];
  readonly pending = this;
  readonly readers = this;
  readonly named = NO_NAMED;
  crashes = NO_CRASHES;
  extensions = NO_EXTENSIONS;
  isReading = false;
  isCopying = false;
  activity: WriterActivity = "idle";
  hasFreeSpace = true;
  /** While set, every batch reports a full disk. */
  isFull = false;
  commitsSlowly = false;
  snapshotCount = 0;
  /** `stats` waits for this promise. */
  statsGate: Promise<void> = Promise.resolve();
  readonly #log: MemoryLog;
  #generation = 1;
  readonly #obeyed = new Map<number, Decision>();
  #onLongWrite = (): void => {};
  /** Resolves to whether the long write commits. */
  #longEnd: PromiseWithResolvers<boolean> | undefined;
  #inFlight = 0;
  #gate: PromiseWithResolvers<void> | undefined;

  constructor(log: MemoryLog, applied = 1) {
    this.#log = log;
    this.applied = {
      index: logIndex(applied),
      term: term(1),
      entryChain: chainAt(applied),
      configuration: ALONE,
      featureLevel: FEATURE_LEVEL_MIN,
    };
  }

  get port(): StateMachinePort {
    return this as unknown as StateMachinePort;
  }

  /** Accepts batches but withholds their results. */
  hold(): void {
    this.#gate = Promise.withResolvers();
  }

  /** Delivers the withheld results, in order. */
  release(): void {
    this.#gate?.resolve();
    this.#gate = undefined;
  }

  pollWriter(): WriterActivity {
    return this.activity;
  }

  setQueryTimeMs(): void {
    // No query asks for the time.
  }

  failQueries(): void {
    // No query waits.
  }

  queryShort(): undefined {
    // No read is short.
  }

  holdCommit(): void {
    this.hold();
  }

  /** Has the result at once, but commits only on `release` if `commitsSlowly`. */
  releaseCommit(): string {
    if (!this.commitsSlowly) this.release();
    return "[]";
  }

  async apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    this.#inFlight += 1;
    assert(this.#inFlight <= APPLY_BATCHES_IN_FLIGHT_MAX, "MemoryStateMachine: too many batches");
    this.batches.push(`${entries[0]?.index}-${entries.at(-1)?.index}`);
    await this.#gate?.promise;
    // A batch behind a long write returns after it.
    if (this.#longEnd !== undefined) await this.#longEnd.promise.then(() => {});
    const first = entries[0]?.index ?? logIndex(0);
    const isLong = first === this.applied.index + 1 && this.#runsLong(first);
    const end = isLong ? Number(await this.#runLong(first)) : entries.length;
    this.#inFlight -= 1;
    let count = 0;
    let blocked: ApplyOutcome["blocked"];
    for (const entry of entries.slice(0, end)) {
      if (this.isFull || entry.index !== this.applied.index + 1) break;
      if (count > 0 && this.#runsLong(entry.index)) break;
      if (this.blocking.has(entry.index) && !this.#obeyed.has(entry.index)) {
        blocked = { index: entry.index, state: "blocked", shortage: this.shortage };
        break;
      }
      assert(
        entry.index <= this.#log.durableIndex,
        "MemoryStateMachine: not durable yet (D1)",
      );
      this.entries.push(entry);
      this.applied = {
        ...this.applied,
        index: entry.index,
        term: entry.term,
        entryChain: chainAt(entry.index),
        configuration: entry.configuration ?? this.applied.configuration,
      };
      count += 1;
    }
    return {
      appliedIndex: this.applied.index,
      results: entries.slice(0, count).map((entry) => this.#resultOf(entry)),
      blocked,
      diskFull: this.isFull,
    };
  }

  #resultOf({ index, format }: ApplyEntry): string | undefined {
    if (format === undefined) return undefined;
    const { decision, reason } = this.#obeyed.get(index) ?? {};
    return decision === "abort" ? JSON.stringify([{ error: reason }]) : "[]";
  }

  #runsLong(index: LogIndex): boolean {
    return this.long.has(index) && this.#obeyed.get(index)?.decision !== "abort";
  }

  async #runLong(index: LogIndex): Promise<boolean> {
    this.#longEnd = Promise.withResolvers();
    this.report({ index, state: "running", startedMs: 0, timeoutMs: 0, isAbortable: false });
    const commits = await this.#longEnd.promise;
    this.#longEnd = undefined;
    this.longWrite = undefined;
    return commits;
  }

  /** Reports a change of the long write, as the writer thread does. */
  report(change: Partial<LongWrite>): void {
    assert(this.longWrite !== undefined || "index" in change, "MemoryStateMachine: no long write");
    this.longWrite = { ...this.longWrite, ...change } as LongWrite;
    this.#onLongWrite();
    this.#endLongIfDecided();
  }

  #endLongIfDecided(): void {
    if (this.longWrite === undefined) return;
    const { decision } = this.#obeyed.get(this.longWrite.index) ?? {};
    if (decision === "abort") this.#longEnd?.resolve(false);
    if (decision === "run" && this.longWrite.state === "finished") this.#longEnd?.resolve(true);
  }

  onCostlyWork(): void {
    // No work is costly.
  }

  onLongWrite(listener: () => void): void {
    this.#onLongWrite = listener;
  }

  setLongWriteLimits(limits: LongWriteLimits): void {
    this.limits = limits;
  }

  interruptLongWrite(): void {
    this.#longEnd?.resolve(false);
  }

  decision(decision: Decision): void {
    this.decisions.push(`${decision.decision} ${decision.index}`);
    this.#obeyed.set(decision.index, decision);
    this.#endLongIfDecided();
  }

  async snapshot(): Promise<SnapshotOutcome> {
    // As in disk mode, where the writer syncs the file.
    if (this.#longEnd !== undefined) await this.#longEnd.promise;
    this.snapshotCount += 1;
    this.#generation += 1;
    return { ...this.applied, generation: this.#generation };
  }

  activateGeneration(): Promise<void> {
    const { index, term } = this.#log.snapshotPoint;
    this.applied = { ...this.applied, index, term };
    return Promise.resolve();
  }

  releaseGenerations(generation: number): Promise<void> {
    this.#log.calls.push(`release but ${generation}`);
    return Promise.resolve();
  }

  async stats(): Promise<{ readonly mode: string; readonly databaseBytes: number }> {
    await this.statsGate;
    return { mode: "ram", databaseBytes: 1000 };
  }
}

/** A write's payload. */
export function writePayload(sql = "INSERT INTO t VALUES(1)"): Uint8Array {
  const body = { kind: "sql", text: sql } as const;
  const payload = encodeExecuteBody({ body, transaction: false, rows: false, timeoutMs: 0 });
  assert(payload !== undefined, "writePayload: no statement");
  return payload;
}

/** A log entry of kind `normal`. */
export function memoryEntry(
  index: number,
  options: { readonly term?: number; readonly payload?: Uint8Array } = {},
): LogEntry {
  return {
    index: logIndex(index),
    term: term(options.term ?? 1),
    kind: "normal",
    payload: options.payload ?? writePayload(),
  };
}

/** The payload of a decision on the entry at `index`. */
export function decisionPayload(index: number, decision: "run" | "abort"): Uint8Array {
  const reason = decision === "abort" ? "too long" : "";
  return encodeCommand({ kind: "decision", index: logIndex(index), decision, reason });
}

/** Runs pending microtasks: everything that does not wait for a timer. */
export async function settle(): Promise<void> {
  for (let turn = 0; turn < 100; turn++) await Promise.resolve();
}

function chainAt(index: number): string {
  return index.toString(16).padStart(16, "0");
}

/** The list of a node without named databases. */
export const NO_NAMED: NamedList = {
  defaultDamage: {
    ...{ cause: undefined, hasFailedRequest: false, isHealing: false },
    ...{ onSourceFound: () => {}, onNoSource: () => {} },
  },
  ...{ hasCatalog: false, lastIndex: 0, version: 0, lastLoadIndex: 0 },
  ...{ find: () => undefined, list: () => [], lastIndexOf: () => undefined, watch: () => {} },
  ...{ faults: () => [], hasFault: () => false, isHealing: () => false },
  ...{ refusal: () => undefined, setNoCopy: () => {} },
};
