/**
 * Real SQLite in the simulation: the production writer and batch runner, run synchronously on this
 * thread over a real file, as in RAM mode. The file survives a process crash but not a power cut.
 * Generations are copies of it on the simulated disk, from which a restart recovers.
 * Format of a copy: an encoded state without registers (model_state.ts) | CRC-32C u32 | length u32
 * | the database. The state's digest is the result chain, so replicas that returned different
 * results have different digests.
 */
import { assert } from "../../src/base/assert.ts";
import { crc32c } from "../../src/base/crc32c.ts";
import { entryChainText, nextEntryChain } from "../../src/base/entry_chain.ts";
import { FatalError } from "../../src/base/errors.ts";
import { type LogIndex, logIndex, term } from "../../src/base/ids.ts";
import type {
  AppliedState,
  ApplyEntry,
  ApplyOutcome,
  ReadSnapshot,
  SnapshotOutcome,
  StateDigest,
  StateMachineStats,
} from "../../src/node/ports.ts";
import type { StepOutcome, TransactionStep } from "../../src/node/transaction/step.ts";
import { Connection } from "../../src/sqlite/connection.ts";
import { setSwitches } from "../../src/sqlite/settings.ts";
import { hasRowDigest } from "../../src/sqlite/row_digest.ts";
import { testLibrary } from "../../src/sqlite/testing/fixtures.ts";
import { ApplyBatch, packBatch } from "../../src/state_machine/writer/apply_batch.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../../src/state_machine/determinism/replicated_limits.ts";
import { isCompareEntry } from "../../src/state_machine/integrity/comparisons.ts";
import { digestState } from "../../src/state_machine/integrity/state_digest.ts";
import { copyState } from "../../src/state_machine/storage/state_file.ts";
import { createState } from "../../src/state_machine/system_tables/state_record.ts";
import { contentOf } from "../../src/state_machine/testing/fixtures.ts";
import { Writer } from "../../src/state_machine/writer/writer.ts";
import { appliedOf, decodeState, encodeState, type ModelState } from "./model_state.ts";
import { openSimSnapshot } from "./sim_snapshot.ts";
import {
  Generations,
  type SimStateMachine,
  type StateHost,
  Turns,
  UnsimulatedMembers,
} from "./state_host.ts";

const CLUSTER_ID = new Uint8Array(16).fill(7);
const HEAD_BYTES = 8;
const SLICE_BYTES = 2 ** 30;
const NO_VALUES: ModelState["values"] = new Map();

export class SqliteStateMachine extends UnsimulatedMembers implements SimStateMachine {
  readonly longWrite = undefined;
  readonly #host: StateHost;
  readonly #turns: Turns;
  readonly #generations: Generations;
  readonly #path: string;
  #writer: Writer;
  #generation: number;
  #durableIndex: LogIndex;
  /** The digest for the newest entry that requested one. */
  #digest: StateDigest | undefined;
  readonly #snapshots = new Set<ReadSnapshot>();
  #isOpen = true;

  constructor(options: {
    readonly host: StateHost;
    readonly generations: Generations;
    readonly generation: number;
    readonly durableIndex: LogIndex;
    readonly path: string;
  }) {
    super();
    this.#host = options.host;
    this.#turns = new Turns(options.host);
    this.#generations = options.generations;
    this.#generation = options.generation;
    this.#durableIndex = options.durableIndex;
    this.#path = options.path;
    this.#writer = openWriter(options.path);
  }

  /**
   * Opens the file left in memory, or a copy of `generation`.
   * @throws {FatalError} (65) if that copy is corrupt.
   */
  static async open(
    host: StateHost,
    generation: number,
    kept: ModelState | undefined,
  ): Promise<SqliteStateMachine> {
    const generations = await Generations.open(host, generation);
    const { state, database } = decodeCopy(generations.read(generation));
    const path = `${host.realFolder()}/live`;
    if (kept === undefined) putDatabase(path, database);
    return new SqliteStateMachine({
      host,
      generations,
      generation,
      durableIndex: state.index,
      path,
    });
  }

  get state(): ModelState {
    const { record, configuration } = this.#writer;
    const { high, low } = record.resultChain;
    return {
      index: logIndex(record.appliedIndex),
      term: term(record.appliedTerm),
      chain: record.entryChain,
      configuration,
      featureLevel: record.featureLevel,
      taint: 0,
      digest: (high ^ low) >>> 0,
      values: NO_VALUES,
    };
  }

  get applied(): AppliedState {
    return appliedOf(this.state);
  }

  get durableIndex(): LogIndex {
    return this.#durableIndex;
  }

  /** A dump of everything in the database that is visible to SQL. */
  get text(): string {
    return contentOf(this.#path);
  }

  rowsOf(sql: string): readonly (readonly unknown[])[] {
    using connection = Connection.open(testLibrary(), { path: this.#path, mode: "readonly" });
    return connection.query(sql);
  }

  override runStep(step: TransactionStep): Promise<StepOutcome> {
    const copy = { ...step, payload: step.payload.slice() };
    return this.#turns.take(() => this.#writer.runStep(copy));
  }

  override rollback(id: number): void {
    if (this.#isOpen) this.#writer.rollback(id);
  }

  override openSnapshot(): Promise<ReadSnapshot> {
    const snapshot = openSimSnapshot(this.#path);
    this.#snapshots.add(snapshot);
    return Promise.resolve(snapshot);
  }

  #closeDatabase(): void {
    for (const snapshot of this.#snapshots) snapshot.close();
    this.#snapshots.clear();
    this.#writer[Symbol.dispose]();
  }

  readonly pollWriter: StateHost["pollWriter"] = () => this.#host.pollWriter();

  holdCommit(): void {
    this.#turns.hold();
  }

  releaseCommit(): undefined {
    this.#turns.release();
  }

  apply(entries: readonly ApplyEntry[]): Promise<ApplyOutcome> {
    return this.#turns.take(() => this.#apply(entries));
  }

  #apply(entries: readonly ApplyEntry[]): ApplyOutcome {
    const compareAt = entries.findLastIndex(isCompareEntry);
    if (compareAt < 0) return this.#applyBatch(entries);
    const first = this.#applyBatch(entries.slice(0, compareAt + 1));
    this.#digest = this.#takeDigest();
    const rest = entries.slice(compareAt + 1);
    if (rest.length === 0) return first;
    const second = this.#applyBatch(rest);
    return { ...second, results: [...first.results, ...second.results] };
  }

  /** The digest taken when the newest entry that requested one was applied. */
  comparison(index: LogIndex): Promise<StateDigest | undefined> {
    return Promise.resolve(this.#digest?.index === index ? this.#digest : undefined);
  }

  #takeDigest(): StateDigest | undefined {
    const library = testLibrary();
    if (!hasRowDigest(library)) return undefined;
    using connection = Connection.open(library, { path: this.#path, mode: "readwrite" });
    setSwitches(connection, { noCheckpointOnClose: true });
    connection.exec("BEGIN");
    const { appliedIndex, resultChain } = this.#writer.record;
    const slices = digestState(connection, { sliceBytes: SLICE_BYTES });
    let slice = slices.next();
    while (slice.done !== true) slice = slices.next();
    const index = logIndex(appliedIndex);
    return { index, resultChain: entryChainText(resultChain), content: slice.value };
  }

  #applyBatch(entries: readonly ApplyEntry[]): ApplyOutcome {
    const before = this.#writer.record;
    let chain = before.entryChain;
    let { configuration } = this.#writer;
    assert(entries[0]?.index === before.appliedIndex + 1, "SqliteStateMachine: not the next entry");
    const { answers, blocked, isDiskFull } = this.#writer.apply(new ApplyBatch(packBatch(entries)));
    assert(blocked === undefined && !isDiskFull, "SqliteStateMachine: a batch stopped short");
    const { state } = this;
    for (const entry of entries) {
      const { index, term, payload } = entry;
      chain = nextEntryChain(chain, { index, term, payload });
      configuration = entry.configuration ?? configuration;
      const digest = index === state.index ? state.digest : undefined;
      this.#host.onApplied(entry, { index, term, chain, configuration, digest });
    }
    this.#host.keepInMemory(state);
    return { appliedIndex: state.index, results: answers, blocked: undefined, diskFull: false };
  }

  onLongWrite(): void {
    // The writer's clock stands still and its statements are small, so no write is long.
  }

  interruptLongWrite(): void {
    // There is none.
  }

  decision(): void {
    throw new Error("SqliteStateMachine: no entry needs a decision");
  }

  content(): Uint8Array {
    return encodeCopy(this.state, readDatabase(this.#path));
  }

  async snapshot(): Promise<SnapshotOutcome> {
    const { state, bytes } = await this.#turns.take(() => {
      return { state: this.state, bytes: this.content() };
    });
    const generation = await this.#generations.write(bytes);
    this.#durableIndex = state.index;
    return { ...appliedOf(state), generation };
  }

  async stageContent(bytes: Uint8Array): Promise<SnapshotOutcome> {
    const { state } = decodeCopy(bytes);
    const generation = await this.#generations.write(bytes);
    return { ...appliedOf(state), generation };
  }

  activateGeneration(generation: number): Promise<void> {
    const { database } = decodeCopy(this.#generations.read(generation));
    this.#closeDatabase();
    putDatabase(this.#path, database);
    this.#writer = openWriter(this.#path);
    const { state } = this;
    this.#generation = generation;
    this.#durableIndex = state.index;
    this.#digest = undefined;
    this.#host.keepInMemory(state);
    return Promise.resolve(this.#host.onInstalled(state));
  }

  async releaseGenerations(generation: number): Promise<void> {
    await this.#generations.release(generation, this.#generation);
  }

  stats(): Promise<StateMachineStats> {
    return Promise.resolve({
      path: this.#path,
      mode: "ram",
      databaseBytes: 512,
      walBytes: 0,
      pages: { total: 0, free: 0, bytesEach: 4096 },
      sqliteVersion: "",
      sqlitePinned: true,
      compileOptions: [],
      readers: 0,
      queriesInFlight: 0,
      lastWriteIndex: this.#writer.record.lastWriteIndex,
      foreignKeys: false,
    });
  }

  close(): Promise<void> {
    this.abandon();
    return Promise.resolve();
  }

  abandon(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    this.#closeDatabase();
  }
}

/** The initial state, encoded as generation 1. */
export function firstCopy(state: ModelState, folder: string): Uint8Array {
  const path = `${folder}/first`;
  removeDatabase(path);
  {
    using connection = Connection.open(testLibrary(), { path, mode: "create" });
    const { index, term, chain, configuration } = state;
    createState(connection, {
      identity: { clusterId: CLUSTER_ID, configuration },
      record: {
        appliedIndex: index,
        appliedTerm: term,
        entryChain: chain,
        resultChain: { high: 0, low: state.digest },
        lastTimeMs: 0,
        logClockMs: 0,
        lastInsertId: 0,
        rowsAffected: 0,
        lastWriteIndex: 0,
        foreignKeys: true,
        connectionForeignKeys: false,
        softLimitSteps: SOFT_LIMIT_STEPS_DEFAULT,
        featureLevel: 1,
        changesUntilMs: 0,
        extensions: "",
        nextExtensions: null,
        extensionsReplacedAt: 0,
      },
    });
  }
  return encodeCopy(state, Deno.readFileSync(path));
}

function openWriter(path: string): Writer {
  return new Writer({
    library: testLibrary(),
    path,
    synchronous: "off",
    nowMs: () => 0,
    sleepMs: () => undefined,
  });
}

/** A point-in-time copy, made through SQLite (Q15). */
function readDatabase(path: string): Uint8Array {
  const to = `${path}-copy`;
  removeDatabase(to);
  copyState(testLibrary(), { from: path, to, isDurable: true });
  return Deno.readFileSync(to);
}

function putDatabase(path: string, database: Uint8Array): void {
  removeDatabase(path);
  Deno.writeFileSync(path, database);
}

function removeDatabase(path: string): void {
  for (const suffix of ["", "-wal", "-shm", "-journal"]) {
    try {
      Deno.removeSync(path + suffix);
    } catch (error) {
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  }
}

function encodeCopy(state: ModelState, database: Uint8Array): Uint8Array {
  const head = encodeState(state);
  const bytes = new Uint8Array(head.length + HEAD_BYTES + database.length);
  bytes.set(head);
  bytes.set(database, head.length + HEAD_BYTES);
  const view = new DataView(bytes.buffer);
  view.setUint32(head.length + 4, database.length);
  view.setUint32(head.length, crc32c(bytes, 0, head.length + 4, bytes.length));
  return bytes;
}

/** @throws {FatalError} (65) if the copy is corrupt. */
function decodeCopy(
  bytes: Uint8Array,
): { readonly state: ModelState; readonly database: Uint8Array } {
  const found = decodeState(bytes, 0);
  const at = found?.sizeBytes ?? 0;
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.byteLength);
  const isWhole = found !== undefined && at + HEAD_BYTES <= bytes.length &&
    at + HEAD_BYTES + view.getUint32(at + 4) === bytes.length &&
    crc32c(bytes, 0, at + 4, bytes.length) === view.getUint32(at);
  if (!isWhole) throw new FatalError(65, "Cannot use a copy of the state: it is damaged");
  return { state: found.state, database: bytes.subarray(at + HEAD_BYTES) };
}
