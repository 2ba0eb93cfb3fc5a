/**
 * Fixtures for state machine tests: builders for log entries, and a writer on a fresh state file.
 * Product code does not import this file.
 */
import { existsSync } from "node:fs";
import { join } from "node:path";
import { logIndex, term } from "../../base/names/ids.ts";
import { CommandEncoder, encodeCommand } from "../../command/command_encoder.ts";
import { APPLY_VERSION, OFFSET } from "../../command/command_format.ts";
import { NO_MEMBERS } from "../../command/member_table.ts";
import type { Replay, Statement } from "../../command/command.ts";
import type { ConnectionState } from "../../command/connection_state.ts";
import type { DedupId } from "../../command/deduplication.ts";
import type { NamedValue, Value } from "../../command/value.ts";
import type { ApplyEntry, ApplyOutcome } from "../../node/ports/apply.ts";
import { Connection } from "../../sqlite/connection.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { testLibrary, testLibraryLocation } from "../../sqlite/testing/fixtures.ts";
import type { ReadValue } from "../../sqlite/values.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { createInitialState } from "../startup/initial_state.ts";
import { CrashRecords } from "../main/writes/crash_records.ts";
import { openStateMachine } from "../startup/open_state.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../shared/determinism/replicated_limits.ts";
import { ApplyBatch, packBatch } from "../shared/apply_batch.ts";
import type { BatchOutcome } from "../writer/entries/batch_runner.ts";
import { createStateFile } from "../jobs/files/state_file.ts";
import type { LiveState } from "../main/storage/live_state.ts";
import type { StateMachine } from "../main/state_machine.ts";
import { FileWriter, type FileWriterOptions } from "../writer/file_writer.ts";

/** Shorthand for a statement: SQL alone, or with positional or named values. */
export type ShortStatement =
  | string
  | readonly [string, ...Value[]]
  | { readonly sql: string; readonly named: readonly NamedValue[] };

/** Options of a test entry. Omitted options are off. */
export interface EntrySettings {
  readonly transaction?: boolean;
  readonly rows?: boolean;
  readonly timeoutMs?: number;
  /** The result format. An explicit undefined means that no client waits for the result. */
  readonly format?: number | undefined;
  readonly nowMs?: number;
  readonly elapsedMs?: number;
  readonly seed?: bigint;
  readonly lastWriteIndexMax?: number;
  readonly replay?: Replay;
  readonly retry?: DedupId;
  readonly connection?: ConnectionState;
  /** By default the newest. */
  readonly applyVersion?: number;
}

export const CLUSTER_ID: Uint8Array<ArrayBuffer> = Uint8Array.from(
  { length: 16 },
  (_, at) => at + 1,
);
export const CONFIGURATION: Uint8Array<ArrayBuffer> = Uint8Array.of(1, 2, 3);
/** The wall time of entry 0; each entry is a second later. */
export const EPOCH_MS = Date.UTC(2024, 0, 1);
const TERM = 1;

const encoder = new CommandEncoder();

/** An entry that executes statements. */
export function entry(
  index: number,
  statements: readonly ShortStatement[],
  settings: EntrySettings = {},
): ApplyEntry {
  const { transaction = false, rows = false, timeoutMs = 0, lastWriteIndexMax, replay } = settings;
  const payload = encoder.encode({
    kind: "execute",
    options: {
      transaction,
      rows,
      timeoutMs,
      ...(lastWriteIndexMax === undefined ? {} : { lastWriteIndexMax }),
      ...(replay === undefined ? {} : { replay }),
      ...(settings.connection === undefined ? {} : { connection: settings.connection }),
    },
    nowMs: settings.nowMs ?? EPOCH_MS + index * 1000,
    elapsedMs: settings.elapsedMs ?? 0,
    seed: settings.seed ?? BigInt(index) * 0x9e37_79b9_7f4a_7c15n & 0xffff_ffff_ffff_ffffn,
    statements: statements.map(fullStatement),
    ...(settings.retry === undefined ? {} : { retry: settings.retry }),
  });
  payload[OFFSET.applyVersion] = settings.applyVersion ?? APPLY_VERSION;
  return {
    index: logIndex(index),
    term: term(TERM),
    kind: "normal",
    payload,
    format: "format" in settings ? settings.format : 0,
    configuration: undefined,
  };
}

function fullStatement(statement: ShortStatement): Statement {
  if (typeof statement === "string") return { sql: statement, positional: [], named: [] };
  if ("sql" in statement) return { sql: statement.sql, positional: [], named: statement.named };
  const [sql, ...positional] = statement;
  return { sql, positional, named: [] };
}

/** A query nested `depth` levels deep, which SQLite compiles from the inside out. */
export function nestedQuery(depth: number): string {
  const parts = Array.from(
    { length: depth },
    (_, at) => `, c${at + 1} AS (SELECT a FROM c${at} UNION ALL SELECT 2 LIMIT 3)`,
  );
  return `WITH c0(a) AS (SELECT 1)${parts.join("")} SELECT a FROM c${depth}`;
}

/** Makes a fresh state file. */
export function createTestState(
  path: string,
  options: { readonly foreignKeys?: boolean } = {},
): void {
  createStateFile(testLibrary(), {
    path,
    identity: { clusterId: CLUSTER_ID, configuration: CONFIGURATION },
    foreignKeys: options.foreignKeys ?? false,
  });
}

/**
 * A leader's entry that enables change capture and marks events up to `deliveredIndex` delivered.
 */
export function keepChangesEntry(index: number, deliveredIndex = 0): ApplyEntry {
  const payload = encodeCommand({ kind: "keep_changes", deliveredIndex });
  return { ...entry(index, []), index: logIndex(index), payload };
}

/** A leader's entry that keeps the change events since `sinceMs` for subscribers. */
export function retainChangesEntry(index: number, sinceMs: number): ApplyEntry {
  const payload = encodeCommand({ kind: "retain_changes", sinceMs });
  return { ...entry(index, []), index: logIndex(index), payload };
}

/** What a test may choose of a writer. */
export type TestWriterOptions = Partial<Omit<FileWriterOptions, "library" | "path">>;

/**
 * Opens the writer of a state file. By default its clock stands still, so that no write is long
 * (A4) because the machine is busy.
 */
export function openTestWriter(path: string, options: TestWriterOptions = {}): FileWriter {
  return new FileWriter({
    library: testLibrary(),
    path,
    synchronous: "off",
    nowMs: () => 0,
    sleepMs: () => {},
    ...options,
  });
}

/** Applies entries as one batch, which returns early before or after a long write. */
export function applyOnce(writer: FileWriter, entries: readonly ApplyEntry[]): BatchOutcome {
  return writer.apply(new ApplyBatch(packBatch(entries)));
}

/**
 * Applies entries as one batch and, like the node, sends again what it leaves. Ends early at an
 * entry that is blocked or stopped, or if the disk is full.
 */
export function applyAll(writer: FileWriter, entries: readonly ApplyEntry[]): BatchOutcome {
  const answers: BatchOutcome["answers"][number][] = [];
  for (;;) {
    const outcome = applyOnce(writer, entries.slice(answers.length));
    answers.push(...outcome.answers);
    const isStuck = outcome.answers.length === 0 || outcome.blocked !== undefined ||
      outcome.isDiskFull;
    if (isStuck || answers.length === entries.length) return { ...outcome, answers };
  }
}

/** A writer that assigns entry indexes automatically. Close it with `using`. */
export class TestWriter implements Disposable {
  readonly writer: FileWriter;

  constructor(
    path: string,
    options: TestWriterOptions & { readonly foreignKeys?: boolean; readonly isOld?: boolean } = {},
  ) {
    if (options.isOld !== true) createTestState(path, options);
    this.writer = openTestWriter(path, options);
  }

  /** Opens a writer on an existing state file. */
  static reopen(path: string): TestWriter {
    return new TestWriter(path, { isOld: true });
  }

  /** @see applyAll */
  apply(entries: readonly ApplyEntry[]): BatchOutcome {
    return applyAll(this.writer, entries);
  }

  /** The index that the next entry gets. */
  get nextIndex(): number {
    return this.writer.record.appliedIndex + 1;
  }

  /**
   * Applies one entry.
   * @returns its result as text. An error of the whole entry is prefixed with `!`, and the stored
   * result of a duplicate with `=` and its original index.
   */
  run(statements: readonly ShortStatement[], settings: EntrySettings = {}): string {
    const { answers } = applyAll(this.writer, [entry(this.nextIndex, statements, settings)]);
    const [answer] = answers;
    if (answer === undefined) return "";
    if (typeof answer === "string") return answer;
    return "error" in answer ? `!${answer.error}` : `=${answer.index} ${answer.results}`;
  }

  /** Runs one query on the write path and returns its rows as text. */
  rows(sql: string): string {
    const text = this.run([sql], { rows: true });
    return /"values":(\[.*\])\}\]$/s.exec(text)?.[1] ?? text;
  }

  [Symbol.dispose](): void {
    this.writer[Symbol.dispose]();
  }
}

/**
 * Serializes everything that SQL can see in a database, including rowids and the state record.
 * Equal texts mean equal states. Shadow tables are included as ordinary tables.
 */
export function contentOf(path: string): string {
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  setSwitches(connection, { noCheckpointOnClose: true });
  const tables = connection.query(
    "SELECT name, type, tbl_name, sql, rootpage FROM sqlite_schema ORDER BY name",
  );
  const lines = tables.map((row) => JSON.stringify(row));
  for (const [name, type, , sql] of tables) {
    if (type !== "table" || /^CREATE VIRTUAL/i.test(String(sql))) continue;
    const quoted = `"${String(name).replaceAll('"', '""')}"`;
    const isKeyed = /WITHOUT ROWID/i.test(String(sql));
    const columns = isKeyed ? "*" : "rowid, *";
    const rows = connection.query(`SELECT ${columns} FROM ${quoted} ORDER BY 1, 2`);
    for (const row of rows) lines.push(`${name}: ${row.map(valueText).join("|")}`);
  }
  return lines.join("\n");
}

function valueText(value: ReadValue): string {
  if (value instanceof Uint8Array) return `x${value.toHex()}`;
  return typeof value === "number" && Object.is(value, -0) ? "-0" : `${typeof value} ${value}`;
}

/**
 * What `startStateMachine` needs to run on the file at `path`. Unless `isSupervised`, its first
 * writer needs no decisions on long writes (A4).
 */
export async function testState(
  { path, dataDirectory, mode = "ram", isSupervised = false }: {
    readonly path: string;
    readonly dataDirectory: string;
    readonly mode?: "ram" | "disk";
    readonly isSupervised?: boolean;
  },
): Promise<{ readonly live: LiveState; readonly crashes: CrashRecords; readonly writer?: Worker }> {
  Deno.mkdirSync(`${dataDirectory}/state`, { recursive: true });
  const live = {
    library: testLibrary(),
    location: testLibraryLocation(),
    path,
    mode,
    isRam: false,
    dataDirectory,
    generation: 1,
    durableIndex: 1,
    foreignKeys: false,
  };
  const options = { dataDirectory, lastIndex: 1, abortIndex: 0, logger: testLogger() };
  const state = { live, crashes: await CrashRecords.open(options) };
  const url = new URL("unsupervised_writer_worker.ts", import.meta.url);
  return isSupervised ? state : { ...state, writer: new Worker(url, { type: "module" }) };
}

/** Makes a state machine commit each long write once it finishes, as a leader does. */
export function runLongWrites(machine: StateMachine): void {
  machine.pending.onLongWrite(() => {
    const long = machine.pending.longWrite;
    if (long?.state !== "finished") return;
    machine.decision({ index: long.index, decision: "run", reason: "" });
  });
}

/**
 * `applyAll` for a state machine, whose clock is real: on a busy machine any write may be long
 * (A4), so it lets them all run.
 */
export async function applyOnThread(
  machine: StateMachine,
  entries: readonly ApplyEntry[],
): Promise<ApplyOutcome> {
  runLongWrites(machine);
  const results: ApplyOutcome["results"][number][] = [];
  for (;;) {
    const outcome = await machine.apply(entries.slice(results.length));
    results.push(...outcome.results);
    const isStuck = outcome.results.length === 0 || outcome.blocked !== undefined ||
      outcome.diskFull || outcome.mustDrain === true;
    if (isStuck || results.length === entries.length) return { ...outcome, results };
  }
}

/** A logger that appends its lines to `lines`. */
export function testLogger(lines: string[] = []): Logger {
  const sink = (line: string): void => void lines.push(line);
  return new Logger({
    level: "DEBUG",
    format: "text",
    component: "state",
    sink,
    wallClockMs: () => 0,
  });
}

/**
 * Creates the initial state of a data directory, as the first startup does.
 * @returns the snapshot record for its log.
 */
export function makeInitialState(dataDirectory: string): ReturnType<typeof createInitialState> {
  return createInitialState({
    dataDirectory,
    sqliteLibrary: undefined,
    identity: { clusterId: CLUSTER_ID },
    index: logIndex(1),
    term: term(1),
    genesis: {
      configuration: CONFIGURATION,
      members: NO_MEMBERS,
      foreignKeys: false,
      softLimitSteps: SOFT_LIMIT_STEPS_DEFAULT,
    },
  });
}

const IS_OWN = true;

/** Opens a state machine on a data directory under `folder`, creating it if necessary. Long writes run. */
export async function openNode(
  folder: string,
  mode: "ram" | "disk",
  generation = 1,
  clock = new DenoClock(),
): Promise<StateMachine> {
  const dataDirectory = join(folder, "data");
  const ramDirectory = join(folder, "ram");
  if (!existsSync(dataDirectory)) {
    Deno.mkdirSync(dataDirectory, { recursive: true });
    Deno.mkdirSync(ramDirectory, { mode: 0o700 });
    await makeInitialState(dataDirectory);
  }
  const machine = await openStateMachine({
    dataDirectory,
    mode,
    ramDirectory,
    readers: 1,
    sqliteLibrary: undefined,
    clock,
    logger: testLogger(),
    lastIndex: 1,
    abortIndex: 0,
    identity: { clusterId: CLUSTER_ID, incarnation: CLUSTER_ID },
    generation,
    verifyHistory: () => Promise.resolve(IS_OWN),
    onDamagedCopy: ({ damage }) => Promise.reject(new Error(damage)),
    onFatal: (error) => {
      throw error;
    },
  });
  runLongWrites(machine);
  return machine;
}

/**
 * Simulates disk corruption by overwriting the first occurrence of `from` in a file.
 * @throws {Error} if `from` is not found or `to` is longer.
 */
export async function changeBytes(path: string, from: string, to: string): Promise<void> {
  const at = new TextDecoder("latin1").decode(await Deno.readFile(path)).indexOf(from);
  if (at < 0 || to.length > from.length) throw new Error(`changeBytes: no ${from} in ${path}`);
  using file = await Deno.open(path, { write: true });
  file.seekSync(at, Deno.SeekMode.Start);
  file.writeSync(new TextEncoder().encode(to));
}
