/**
 * Implements the node's state machine port with the model, using the simulated disk as SQLite
 * would. A generation is a file of consecutive complete states, each with its applied index; the
 * last complete one is current. Disk mode appends a state for every batch and syncs for a snapshot.
 * RAM mode keeps the state in memory, which survives a process crash but not a power cut, and
 * writes a new generation for a snapshot.
 */
import { assert } from "../../src/base/assert.ts";
import { FatalError, OperatingError } from "../../src/base/errors.ts";
import { type LogIndex, logIndex } from "../../src/base/ids.ts";
import type {
  AppliedState,
  ApplyEntry,
  ApplyOutcome,
  Blocked,
  Decision,
  EntryResult,
  LongWrite,
  Shortage,
  SnapshotOutcome,
  StateDigest,
  StateMachineStats,
} from "../../src/node/ports.ts";
import { type File, joinPath } from "../../src/os/files/file_system.ts";
import {
  type LongRun,
  ModelLongWrite,
  planRun,
  type Run,
  timeoutMsOf,
} from "./model_long_write.ts";
import {
  appliedOf,
  applyEntry,
  applyVersionOf,
  decodeModelCommand,
  decodeState,
  encodeState,
  isCompareEntry,
  levelRaisedBy,
  type ModelState,
} from "./model_state.ts";
import {
  Generations,
  type SimStateMachine,
  type StateHost,
  Turns,
  UnsimulatedMembers,
} from "./state_host.ts";

export class ModelStateMachine extends UnsimulatedMembers implements SimStateMachine {
  readonly #host: StateHost;
  readonly #turns: Turns;
  readonly #generations: Generations;
  #state: ModelState;
  #generation: number;
  #file: File;
  #fileEnd: number;
  #durableIndex: LogIndex;
  #decision: Decision | undefined;
  #long: ModelLongWrite | undefined;
  /** What the long write has last reported. */
  #report: LongWrite | undefined;
  #onLongWrite = (): void => {};
  /** Requests to the writer that wait behind the long write. */
  readonly #jobs: (() => void)[] = [];
  #lastSent: ApplyEntry | undefined;
  /** The last batch returned early. */
  #hasStopped = false;
  /** Digests taken after entries that request one, kept until they are fetched. */
  readonly #digests = new Map<LogIndex, StateDigest>();

  constructor(options: {
    readonly host: StateHost;
    readonly state: ModelState;
    readonly generation: number;
    readonly generations: Generations;
    readonly file: File;
    readonly fileEnd: number;
  }) {
    super();
    this.#host = options.host;
    this.#state = options.state;
    this.#generation = options.generation;
    this.#generations = options.generations;
    this.#turns = new Turns(options.host);
    this.#file = options.file;
    this.#fileEnd = options.fileEnd;
    this.#durableIndex = options.state.index;
  }

  /**
   * Opens `generation`. `kept` is the state left in memory; it takes precedence if it belongs to
   * this log's history.
   * @throws {FatalError} (65) if the file holds no complete state.
   */
  static async open(
    host: StateHost,
    generation: number,
    kept: ModelState | undefined,
  ): Promise<ModelStateMachine> {
    const { fileSystem } = host;
    const generations = await Generations.open(host, generation);
    const path = generations.path(generation);
    const file = fileSystem.openSync(path, "write");
    const bytes = new Uint8Array(file.sizeSync());
    file.readSync(bytes, 0);
    let fileEnd = 0;
    let state: ModelState | undefined;
    for (let found = decodeState(bytes, 0); found !== undefined;) {
      if (state !== undefined && found.state.index <= state.index) break;
      state = found.state;
      fileEnd += found.sizeBytes;
      found = decodeState(bytes, fileEnd);
    }
    if (state === undefined) throw new FatalError(65, `Cannot open ${path}: no whole state in it`);
    // Rewrite the data: a dead process's writes may not be durable, and after a failed sync another
    // sync alone would not save them.
    file.writeSync(bytes.subarray(0, fileEnd), 0);
    await file.syncData();
    const machine = new ModelStateMachine({ host, state, generation, generations, file, fileEnd });
    // As in state_machine/storage/open_state.ts, discard an in-memory state that is behind the
    // durable copy.
    if (kept !== undefined && kept.index >= state.index) machine.#state = kept;
    return machine;
  }

  get state(): ModelState {
    return this.#state;
  }

  content(): Uint8Array {
    return encodeState(this.#state);
  }

  abandon(): void {
    // Holds no resources outside the simulation.
  }

  /** Corrupts the state, as a bad disk or a bug would. Becomes durable with the next batch. */
  taint(taint: number): void {
    this.#state = { ...this.#state, taint };
    if (this.#host.mode === "ram") this.#host.keepInMemory(this.#state);
  }

  async comparison(index: LogIndex): Promise<StateDigest | undefined> {
    const digest = this.#digests.get(index);
    this.#digests.clear();
    const takesMs = this.#host.chance.within(1, 300);
    await new Promise<void>((resolve) => this.#host.later(takesMs, resolve));
    return digest;
  }

  get applied(): AppliedState {
    return appliedOf(this.#state);
  }

  get durableIndex(): LogIndex {
    return this.#durableIndex;
  }

  get longWrite(): LongWrite | undefined {
    return this.#report;
  }

  onLongWrite(listener: () => void): void {
    this.#onLongWrite = listener;
  }

  readonly pollWriter: StateHost["pollWriter"] = () => this.#host.pollWriter();

  holdCommit(): void {
    this.#host.count("earlyEntries");
    this.#turns.hold();
  }

  releaseCommit(): string | undefined {
    const entry = this.#lastSent;
    if (!this.#turns.release() || entry === undefined) return undefined;
    const isLight = decodeModelCommand(entry)?.weight === "light";
    const result = isLight ? resultOf({ entry, isAborted: false }) : undefined;
    return typeof result === "string" ? result : undefined;
  }

  apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    this.#lastSent = entries.at(-1);
    return new Promise((resolve, reject) => {
      this.#onWriter(() => this.#apply(entries, { resolve, reject })).catch(reject);
    });
  }

  /** Runs `work` on the writer, which reads no messages during a long write. */
  #onWriter<T>(work: () => T): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>();
    const job = (): void => attempt(work, { resolve, reject });
    this.#turns.take(() => {
      this.#jobs.push(job);
      this.#runJobs();
    }).catch(reject);
    return promise;
  }

  #runJobs(): void {
    while (this.#long === undefined && this.#jobs.length > 0) this.#jobs.shift()?.();
  }

  /** Applies the entries up to one that is long or blocked. A long write has a batch of its own. */
  #apply(entries: readonly ApplyEntry[], reply: Reply<ApplyOutcome>): void {
    if (entries[0]?.index !== this.#state.index + 1) {
      // This batch followed the entry at which the previous batch stopped. It will be sent again.
      assert(this.#hasStopped, "ModelStateMachine: a batch is out of order");
      return reply.resolve(this.#finish(entries, { count: 0 }));
    }
    for (const [count, entry] of entries.entries()) {
      const run = this.#plan(entry);
      if (run.kind === "short") continue;
      if (run.kind === "long" && count === 0) return this.#runLong(entry, run, { entries, reply });
      const blocked = run.kind === "blocked" ? blockedOn(entry, run.shortage) : undefined;
      return reply.resolve(this.#finish(entries, { count, blocked }));
    }
    reply.resolve(this.#finish(entries, { count: entries.length }));
  }

  #plan(entry: ApplyEntry): Run {
    const applyVersion = applyVersionOf(entry);
    if (this.#host.isOld && Math.max(applyVersion, levelRaisedBy(entry)) > 1) {
      throw new FatalError(65, `Cannot apply entry ${entry.index}: it needs a newer build`);
    }
    const decision = this.#decisionOn(entry);
    const { weight = "light" } = decodeModelCommand(entry) ?? {};
    if (weight === "light" || decision === "abort") return { kind: "short" };
    const run = planRun(this.#host, { weight, applyVersion, isDecided: decision === "run" });
    if (run.kind !== "long") this.#host.onFinished(entry.index);
    return run;
  }

  #decisionOn({ index }: ApplyEntry): Decision["decision"] | undefined {
    return this.#decision?.index === index ? this.#decision.decision : undefined;
  }

  #runLong(
    entry: ApplyEntry,
    run: LongRun,
    batch: { readonly entries: readonly ApplyEntry[]; readonly reply: Reply<ApplyOutcome> },
  ): void {
    this.#host.count("longWrites");
    this.#long = new ModelLongWrite({
      host: this.#host,
      index: entry.index,
      run,
      timeoutMs: timeoutMsOf(decodeModelCommand(entry)?.id ?? 0),
      isDecided: this.#decisionOn(entry) === "run",
      onReport: (report) => {
        this.#report = report;
        this.#onLongWrite();
      },
      onEnd: (end) => {
        this.#long = undefined;
        this.#report = undefined;
        const blocked = end === "commit" || end === "stopped" ? undefined : blockedOn(entry, end);
        if (blocked !== undefined) this.#host.count("shortages");
        const count = end === "commit" ? 1 : 0;
        attempt(() => this.#finish(batch.entries, { count, blocked }), batch.reply);
        this.#runJobs();
      },
    });
  }

  /** Commits the first `count` entries of a batch. */
  #finish(
    entries: readonly ApplyEntry[],
    { count, blocked }: { readonly count: number; readonly blocked?: Blocked | undefined },
  ): ApplyOutcome {
    let state = this.#state;
    const steps = entries.slice(0, count).map((entry) => {
      const isAborted = this.#decisionOn(entry) === "abort";
      state = applyEntry(state, entry, { isAborted });
      return { entry, state, isAborted };
    });
    const diskFull = !this.#commit(state);
    this.#hasStopped = diskFull || count < entries.length;
    if (diskFull) {
      return { appliedIndex: this.#state.index, results: [], blocked: undefined, diskFull };
    }
    for (const { entry, state, isAborted } of steps) {
      this.#host.onOutcome({ index: entry.index, isAborted });
      this.#host.onApplied(entry, state);
      if (isCompareEntry(entry)) this.#takeDigest(state);
    }
    this.#state = state;
    if (this.#host.mode === "ram") this.#host.keepInMemory(state);
    return { appliedIndex: state.index, results: steps.map(resultOf), blocked, diskFull };
  }

  #takeDigest({ index, digest, taint }: ModelState): void {
    const content = `${digest}/${taint}`;
    this.#digests.set(index, { index, resultChain: String(digest), content });
  }

  /** Disk mode: one commit per entry (A2), with its index. @returns false if the disk is full. */
  #commit(state: ModelState): boolean {
    if (this.#host.mode === "ram" || state === this.#state) return true;
    const bytes = encodeState(state);
    try {
      this.#file.writeSync(bytes, this.#fileEnd);
    } catch (error) {
      if (error instanceof OperatingError && error.code === "disk_full") return false;
      throw error;
    }
    this.#fileEnd += bytes.length;
    return true;
  }

  decision(decision: Decision): void {
    this.#host.onDecision(decision);
    this.#decision = decision;
    if (this.#report?.index !== decision.index) return;
    this.#long?.signal(decision.decision === "run" ? "run" : "stop");
  }

  interruptLongWrite(): void {
    if (this.#report !== undefined) this.#long?.signal("stop");
  }

  async snapshot(): Promise<SnapshotOutcome> {
    // In disk mode the writer syncs the file, so the snapshot waits for a long write.
    const read = (): ModelState => this.#state;
    const state = await (this.#host.mode === "ram" ? this.#turns.take(read) : this.#onWriter(read));
    if (this.#host.mode === "ram") {
      const generation = await this.#generations.write(encodeState(state));
      this.#durableIndex = state.index;
      return { ...appliedOf(state), generation };
    }
    const generation = this.#generation;
    const path = joinPath(this.#host.directory, String(generation));
    const handle = this.#host.fileSystem.openSync(path, "write");
    await handle.syncData();
    handle.close();
    this.#durableIndex = logIndex(Math.max(this.#durableIndex, state.index));
    return { ...appliedOf(state), generation };
  }

  async stageContent(bytes: Uint8Array): Promise<SnapshotOutcome> {
    const found = decodeState(bytes, 0);
    if (found === undefined) throw new FatalError(65, "Cannot stage a snapshot: it is damaged");
    const generation = await this.#generations.write(bytes);
    return { ...appliedOf(found.state), generation };
  }

  activateGeneration(generation: number): Promise<void> {
    const { fileSystem, directory } = this.#host;
    const file = fileSystem.openSync(joinPath(directory, String(generation)), "write");
    const bytes = new Uint8Array(file.sizeSync());
    file.readSync(bytes, 0);
    const found = decodeState(bytes, 0);
    if (found === undefined) {
      throw new FatalError(65, "Cannot activate a generation: it is damaged");
    }
    this.#file.close();
    this.#file = file;
    this.#fileEnd = found.sizeBytes;
    this.#generation = generation;
    this.#state = found.state;
    this.#durableIndex = found.state.index;
    this.#decision = undefined;
    this.#hasStopped = false;
    if (this.#host.mode === "ram") this.#host.keepInMemory(found.state);
    return Promise.resolve(this.#host.onInstalled(found.state));
  }

  async releaseGenerations(generation: number): Promise<void> {
    await this.#generations.release(generation, this.#generation);
  }

  stats(): Promise<StateMachineStats> {
    return Promise.resolve({
      path: this.#host.directory,
      mode: this.#host.mode,
      databaseBytes: 512,
      walBytes: 0,
      pages: { total: 0, free: 0, bytesEach: 4096 },
      sqliteVersion: "",
      sqlitePinned: true,
      compileOptions: [],
      readers: 0,
      queriesInFlight: 0,
      lastWriteIndex: this.#state.index,
      foreignKeys: false,
    });
  }

  close(): Promise<void> {
    this.#file.close();
    return Promise.resolve();
  }
}

function resultOf(
  { entry, isAborted }: { readonly entry: ApplyEntry; readonly isAborted: boolean },
): EntryResult | undefined {
  if (entry.format === undefined) return undefined;
  const command = decodeModelCommand(entry);
  if (command === undefined) return "";
  if (isAborted) return { error: `aborted ${command.id}` };
  return command.fails ? { error: `failed ${command.id}` } : String(command.id);
}

function blockedOn({ index }: ApplyEntry, shortage: Shortage | undefined): Blocked {
  return { index, state: "blocked", shortage };
}

type Reply<T> = Pick<PromiseWithResolvers<T>, "resolve" | "reject">;

function attempt<T>(work: () => T, { resolve, reject }: Reply<T>): void {
  try {
    resolve(work());
  } catch (error) {
    reject(error);
  }
}
