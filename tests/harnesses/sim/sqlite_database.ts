/**
 * Real SQLite in the simulation: the production writer and batch runner, run synchronously on this
 * thread over a real file, as in RAM mode. The file survives a process crash but not a power cut.
 * Generations are copies of it on the simulated disk, from which a restart recovers.
 * Format of a copy: an encoded state without registers (model_state.ts) | CRC-32C u32 | length u32
 * | the database. The state's digest is the result chain, so replicas that returned different
 * results have different digests.
 */
import { assert } from "../../../src/base/errors/assert.ts";
import { crc32c } from "../../../src/base/checksums/crc32c.ts";
import { nextEntryChain } from "../../../src/base/checksums/entry_chain.ts";
import { FatalError } from "../../../src/base/errors/errors.ts";
import { logIndex, term } from "../../../src/base/names/ids.ts";
import type { ApplyEntry } from "../../../src/node/ports/apply.ts";
import type { ReadSnapshot } from "../../../src/node/ports/queries.ts";
import type { StepOutcome, TransactionStep } from "../../../src/node/ports/step.ts";
import { Connection } from "../../../src/sqlite/connection.ts";
import { testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { ApplyBatch, packBatch } from "../../../src/state_machine/shared/apply_batch.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../../../src/state_machine/shared/determinism/replicated_limits.ts";
import { copyState } from "../../../src/state_machine/jobs/files/state_file.ts";
import { createState } from "../../../src/state_machine/system_tables/state_record.ts";
import { contentOf } from "../../../src/state_machine/testing/fixtures.ts";
import { FileWriter } from "../../../src/state_machine/writer/file_writer.ts";
import type { WriterRequest } from "../../../src/state_machine/channels/writer_messages.ts";
import { decodeState, encodeState, type ModelState } from "./model_state.ts";
import { openSimSnapshot } from "./sim_snapshot.ts";
import {
  notSimulated,
  readWhole,
  type SimBatchOutcome,
  type SimDatabase,
  type StateHost,
} from "./state_host.ts";

const CLUSTER_ID = new Uint8Array(16).fill(7);
const HEAD_BYTES = 8;
const NO_VALUES: ModelState["values"] = new Map();

export class SqliteDatabase implements SimDatabase {
  readonly #host: StateHost;
  readonly #path: string;
  readonly #writer: FileWriter;
  readonly #snapshots = new Set<ReadSnapshot>();
  #isOpen = true;

  /**
   * Opens the file that is `kept` in memory, or else a copy of the generation at `path`.
   * @throws {FatalError} (65) if that generation is corrupt.
   */
  constructor(host: StateHost, path: string, kept: ModelState | undefined) {
    const { database } = decodeCopy(readWhole(host.fileSystem, path));
    this.#host = host;
    this.#path = `${host.realFolder()}/live`;
    if (kept === undefined) putDatabase(this.#path, database);
    this.#writer = openWriter(this.#path);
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

  /** A dump of everything in the database that is visible to SQL. */
  get text(): string {
    return contentOf(this.#path);
  }

  rowsOf(sql: string): readonly (readonly unknown[])[] {
    using connection = Connection.open(testLibrary(), { path: this.#path, mode: "readonly" });
    return connection.query(sql);
  }

  runStep(step: TransactionStep): StepOutcome {
    return this.#writer.runStep(step);
  }

  /** The writer's clock stands still and its statements are small, so none needs a decision. */
  notify(request: WriterRequest): void {
    this.#writer.rollback(request.kind === "rollback" ? request.transactionId : notSimulated());
  }

  openSnapshot(): ReadSnapshot {
    const snapshot = openSimSnapshot(this.#path);
    this.#snapshots.add(snapshot);
    return snapshot;
  }

  apply(entries: readonly ApplyEntry[]): SimBatchOutcome {
    const before = this.#writer.record;
    let chain = before.entryChain;
    let { configuration } = this.#writer;
    assert(entries[0]?.index === before.appliedIndex + 1, "SqliteDatabase: not the next entry");
    const { answers, blocked, isDiskFull } = this.#writer.apply(new ApplyBatch(packBatch(entries)));
    assert(blocked === undefined && !isDiskFull, "SqliteDatabase: a batch stopped short");
    const { state } = this;
    for (const entry of entries) {
      const { index, term, payload } = entry;
      chain = nextEntryChain(chain, { index, term, payload });
      configuration = entry.configuration ?? configuration;
      const digest = index === state.index ? state.digest : undefined;
      this.#host.onApplied(entry, { index, term, chain, configuration, digest });
    }
    this.#host.keepInMemory(state);
    return { answers, blocked, isDiskFull };
  }

  content(): Uint8Array {
    return encodeCopy(this.state, readDatabase(this.#path));
  }

  close(): void {
    if (!this.#isOpen) return;
    this.#isOpen = false;
    for (const snapshot of this.#snapshots) snapshot.close();
    this.#writer[Symbol.dispose]();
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
        connectionForeignKeys: true,
        softLimitSteps: SOFT_LIMIT_STEPS_DEFAULT,
        featureLevel: state.featureLevel,
        changesUntilMs: 0,
        extensions: "",
        nextExtensions: null,
        extensionsReplacedAt: 0,
      },
    });
  }
  return encodeCopy(state, Deno.readFileSync(path));
}

function openWriter(path: string): FileWriter {
  return new FileWriter({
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
