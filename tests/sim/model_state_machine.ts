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
  SnapshotOutcome,
  StateDigest,
  StateMachineStats,
} from "../../src/node/ports.ts";
import { type File, joinPath } from "../../src/os/files/file_system.ts";
import {
  appliedOf,
  applyEntry,
  decodeModelCommand,
  decodeState,
  encodeState,
  isCompareEntry,
  type ModelState,
  type Weight,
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
  #decision: { readonly index: number; readonly isVoid: boolean } | undefined;
  #parkedWeight: Weight = "light";
  /** The last batch stopped early, blocked on a decision or out of disk space. */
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

  apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    return this.#turns.take(() => this.#apply(entries));
  }

  #apply(entries: readonly ApplyEntry[]): ApplyOutcome {
    const results: (string | { readonly error: string } | undefined)[] = [];
    const outcome = (more: Partial<ApplyOutcome>): ApplyOutcome => {
      return {
        appliedIndex: this.#state.index,
        results,
        blocked: undefined,
        diskFull: false,
        ...more,
      };
    };
    if (entries[0]?.index !== this.#state.index + 1) {
      // This batch followed the entry at which the previous batch stopped. It will be sent again.
      assert(this.#hasStopped, "ModelStateMachine: a batch is out of order");
      return outcome({});
    }
    this.#hasStopped = false;
    let state = this.#state;
    const steps: { readonly entry: ApplyEntry; readonly state: ModelState }[] = [];
    let blocked: ApplyOutcome["blocked"];
    for (const entry of entries) {
      if (this.#parks(entry)) {
        this.#parkedWeight = decodeModelCommand(entry)?.weight ?? "light";
        blocked = { index: entry.index, timeoutMs: 100 };
        this.#hasStopped = true;
        break;
      }
      const isVoid = this.#decision?.index === entry.index && this.#decision.isVoid;
      state = applyEntry(state, entry, { isVoid });
      steps.push({ entry, state });
    }
    if (!this.#commit(state)) {
      this.#hasStopped = true;
      return outcome({ diskFull: true });
    }
    for (const step of steps) {
      this.#host.onApplied(step.entry, step.state);
      if (isCompareEntry(step.entry)) this.#takeDigest(step.state);
      results.push(resultOf(step.entry));
    }
    this.#state = state;
    if (this.#host.mode === "ram") this.#host.keepInMemory(state);
    return outcome({ blocked });
  }

  #takeDigest({ index, digest, taint }: ModelState): void {
    const content = `${digest}/${taint}`;
    this.#digests.set(index, { index, resultChain: String(digest), content });
  }

  /**
   * Runaway writes (A4): a replica that exceeds the soft limit waits for a decision, even if it is
   * the only replica.
   */
  #parks(entry: ApplyEntry): boolean {
    const weight = decodeModelCommand(entry)?.weight ?? "light";
    if (weight === "light" || this.#decision?.index === entry.index) return false;
    if (weight !== "borderline" || this.#host.chance.happens(0.4)) return true;
    this.#host.onFinished(entry.index);
    return false;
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

  dryRunBlocked(index: LogIndex): Promise<{ readonly finished: boolean; readonly reason: string }> {
    return this.#turns.take(() => {
      // Only an entry that no replica can have committed without a decision may exceed the hard
      // limit.
      const finished = this.#parkedWeight !== "endless" || this.#host.chance.happens(0.5);
      if (finished) this.#host.onFinished(index);
      return finished ? { finished, reason: "" } : { finished, reason: "too long" };
    });
  }

  decision(options: {
    readonly index: LogIndex;
    readonly decision: "run" | "abort";
    readonly reason: string;
  }): void {
    this.#host.onVerdict(options);
    this.#decision = { index: options.index, isVoid: options.decision === "abort" };
  }

  query(): Promise<never> {
    throw new Error("Reads of the simulation look at `state`");
  }

  cancelQuery(_id: number): void {
    // There are no queries.
  }

  encodeExecute(): Promise<Uint8Array | undefined> {
    return Promise.resolve(undefined);
  }

  async snapshot(): Promise<SnapshotOutcome> {
    const state = await this.#turns.take(() => this.#state);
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

  switchTo(generation: number): ModelState {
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
    return found.state;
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

function resultOf(entry: ApplyEntry): string | { readonly error: string } | undefined {
  if (entry.format === undefined) return undefined;
  const command = decodeModelCommand(entry);
  if (command === undefined) return "";
  return command.fails ? { error: `failed ${command.id}` } : String(command.id);
}
