/**
 * Tests the digest of a compare entry with real threads. It must cover exactly the state at its
 * index, even if later entries are applied immediately. A newer request, a WAL that must be
 * truncated, or closing cancels it.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { logIndex, term } from "../../../base/names/ids.ts";
import type { Command } from "../../../command/command.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import type { ApplyEntry } from "../../../node/ports/apply.ts";
import type { StateDigest } from "../../../node/ports/integrity.ts";
import { DenoClock } from "../../../base/os/deno_clock.ts";
import { Connection } from "../../../sqlite/connection.ts";
import {
  pinnedOnly,
  TemporaryFolder,
  testLibrary,
  testLibraryLocation,
} from "../../../sqlite/testing/fixtures.ts";
import { Cuts } from "./cuts.ts";
import { Comparisons } from "./comparisons.ts";
import { WAL_GATE_BYTES } from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { digestState } from "../../jobs/integrity/state_digest.ts";
import type { StateMachine } from "../state_machine.ts";
import { startStateMachine } from "../system_host.ts";
import {
  applyAll,
  createTestState,
  entry,
  openTestWriter,
  testState,
} from "../../testing/fixtures.ts";

/** Rows of the large table; enough for several slices. */
const ROW_COUNT = 150;
const FILL = `INSERT INTO t(a) WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n
  LIMIT ${ROW_COUNT}) SELECT zeroblob(100000) FROM n`;
/** Enough rows that a digest takes longer than the writer needs to fill the WAL. */
const FILL_MANY = `INSERT INTO many WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n
  LIMIT 1500000) SELECT x FROM n`;

function compareEntry(index: number): ApplyEntry {
  return ownEntry(index, { kind: "compare" });
}

function ownEntry(index: number, command: Command): ApplyEntry {
  return {
    index: logIndex(index),
    term: term(1),
    kind: "normal",
    payload: encodeCommand(command),
    format: undefined,
    configuration: undefined,
  };
}

/**
 * The log that all replicas of a test apply: a large table, then a compare entry at every fifth.
 */
function logEntry(index: number): ApplyEntry {
  if (index === 2) return entry(index, ["CREATE TABLE t(id INTEGER PRIMARY KEY, a)"]);
  if (index === 3) return entry(index, [FILL]);
  return index % 5 === 0
    ? compareEntry(index)
    : entry(index, [["INSERT INTO t(a) VALUES(?)", index], "UPDATE t SET a = a WHERE id < 5"]);
}

function logEntries(first: number, count: number): ApplyEntry[] {
  return Array.from({ length: count }, (_, at) => logEntry(first + at));
}

async function startMachine(folder: TemporaryFolder, mode: "ram" | "disk"): Promise<StateMachine> {
  const path = folder.file("db.sqlite");
  createTestState(path);
  return await startStateMachine({
    ...await testState({ path, dataDirectory: folder.path, mode }),
    readers: 1,
    clock: new DenoClock(),
    onFatal: (error) => {
      throw error;
    },
  });
}

/** The expected digest at `index`, computed on a replica without concurrent work. */
function expectedAt(index: number): { readonly content: string; readonly resultChain: string } {
  using folder = new TemporaryFolder();
  const path = folder.file("twin");
  createTestState(path);
  using writer = openTestWriter(path);
  for (let at = 2; at <= index; at++) applyAll(writer, [logEntry(at)]);
  using connection = Connection.open(testLibrary(), { path, mode: "readonly" });
  connection.exec("BEGIN");
  const [[resultChain] = []] = connection.query("SELECT result_chain FROM sqlite_dust_state");
  const slices = digestState(connection, { sliceBytes: 2 ** 30 });
  let slice = slices.next();
  while (slice.done !== true) slice = slices.next();
  return { content: slice.value, resultChain: String(resultChain) };
}

const NO_NAMED = { files: [{ id: 0, path: "" }], hasFault: () => false, cuts: new Cuts() };

async function comparison(machine: StateMachine, index: number): Promise<StateDigest | undefined> {
  ok(machine.comparison !== undefined);
  return await machine.comparison(logIndex(index));
}

for (const mode of ["ram", "disk"] as const) {
  Deno.test({
    ...pinnedOnly(
      `StateMachine.comparison() covers exactly its index, although later entries are applied (${mode})`,
    ),
    async fn(): Promise<void> {
      using folder = new TemporaryFolder();
      const machine = await startMachine(folder, mode);
      await machine.apply(logEntries(2, 2));
      // A batch ends with a compare entry or contains one, and later batches are already queued.
      const batches = [machine.apply(logEntries(4, 2))];
      const early = comparison(machine, 5);
      for (let first = 6; first < 36; first += 3) {
        batches.push(machine.apply(logEntries(first, first === 33 ? 6 : 3)));
      }
      const outcomes = await Promise.all(batches);
      deepStrictEqual(outcomes.map(({ appliedIndex }) => appliedIndex), [
        5,
        ...Array.from({ length: 9 }, (_, at) => 8 + 3 * at),
        38,
      ]);
      deepStrictEqual(outcomes.map(({ results }) => results.length), [2, ...Array(9).fill(3), 6]);
      strictEqual(await early, undefined, "nobody had applied it yet");
      // Newer requests have canceled the older ones.
      strictEqual(await comparison(machine, 5), undefined);
      const last = comparison(machine, 35);
      for (let index = 39; index < 80; index += 1) {
        if (index % 5 !== 0) await machine.apply([{ ...logEntry(4), index: logIndex(index) }]);
        else await machine.apply([{ ...entry(index, []), index: logIndex(index) }]);
      }
      const digest = await last;
      await machine.close();
      deepStrictEqual(digest, { index: 35, ...expectedAt(35) });
    },
  });
}

Deno.test({
  ...pinnedOnly("StateMachine.comparison() completes while writes fill the WAL (V1)"),
  async fn(): Promise<void> {
    using folder = new TemporaryFolder();
    const machine = await startMachine(folder, "disk");
    await machine.apply([...logEntries(2, 2), entry(4, ["CREATE TABLE many(a)", FILL_MANY])]);
    await machine.apply([compareEntry(5)]);
    let isDone = false;
    const digest = comparison(machine, 5).finally(() => {
      isDone = true;
    });
    let index = 6;
    // SQLite does not write unchanged pages.
    const next = (): ApplyEntry =>
      entry(index, [`UPDATE t SET a = printf('%.100000c', '${index++ % 10}')`]);
    while (!isDone) await machine.apply([next()]);
    ok(await digest !== undefined, `given up behind ${index - 6} updates`);
    // The accumulated WAL is soon checkpointed, without blocking readers.
    let walBytes = Infinity;
    for (let more = 0; more < 50 && walBytes >= WAL_GATE_BYTES; more++) {
      await machine.apply([next()]);
      walBytes = (await machine.stats()).walBytes;
    }
    ok(walBytes < WAL_GATE_BYTES, `${walBytes} bytes`);
    await machine.close();
  },
});

Deno.test({
  ...pinnedOnly(
    "StateMachine.comparison() is canceled by close, and may be called on a closed machine",
  ),
  async fn(): Promise<void> {
    using folder = new TemporaryFolder();
    const machine = await startMachine(folder, "disk");
    await machine.apply(logEntries(2, 4));
    const digest = comparison(machine, 5);
    await machine.close();
    assertCanceledOrCorrect(await digest);
    strictEqual(await comparison(machine, 4), undefined);
  },
});

/** A fast digest may complete before it is canceled. */
function assertCanceledOrCorrect(digest: StateDigest | undefined): void {
  if (digest !== undefined) deepStrictEqual(digest, { index: 5, ...expectedAt(5) });
}

/** A state file to digest, with its read gate. */
class ComparisonsTest implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly gate: ReadGate;
  readonly comparisons: Comparisons;

  constructor() {
    const path = this.#folder.file("db.sqlite");
    createTestState(path);
    using writer = openTestWriter(path);
    for (let at = 2; at <= 5; at++) applyAll(writer, [logEntry(at)]);
    const gate = ReadGate.allocate();
    this.gate = new ReadGate(gate);
    this.comparisons = new Comparisons({
      location: testLibraryLocation(),
      path,
      gate,
      clock: new DenoClock(),
      onFatal: (error) => {
        throw error;
      },
    });
  }

  [Symbol.dispose](): void {
    this.#folder[Symbol.dispose]();
  }
}

Deno.test({
  ...pinnedOnly(
    "Comparisons cancels a digest while the WAL must be truncated (D3), and runs the next one",
  ),
  async fn(): Promise<void> {
    using test = new ComparisonsTest();
    const { comparisons, gate } = test;
    gate.close();
    await comparisons.begin(ownEntry(5, { kind: "compare" }), NO_NAMED);
    strictEqual(await comparisons.digest(5), undefined);
    gate.open();
    await comparisons.begin(ownEntry(5, { kind: "compare" }), NO_NAMED);
    deepStrictEqual(await comparisons.digest(5), { index: 5, ...expectedAt(5) });
    await comparisons.close();
  },
});

Deno.test({
  ...pinnedOnly("Comparisons cancels the older of two digests, and both on close"),
  async fn(): Promise<void> {
    using test = new ComparisonsTest();
    const { comparisons } = test;
    const older = comparisons.begin(ownEntry(4, { kind: "compare" }), NO_NAMED);
    const olderDigest = comparisons.digest(4);
    const newer = comparisons.begin(ownEntry(5, { kind: "compare" }), NO_NAMED);
    const newerDigest = comparisons.digest(5);
    await Promise.all([older, newer]);
    strictEqual(await olderDigest, undefined);
    match((await newerDigest)?.content ?? "", /^[0-9a-f]{32}$/);
    const last = comparisons.begin(ownEntry(5, { kind: "compare" }), NO_NAMED);
    const lastDigest = comparisons.digest(5);
    await comparisons.close();
    await last;
    assertCanceledOrCorrect(await lastDigest);
    await comparisons.begin(ownEntry(6, { kind: "compare" }), NO_NAMED);
    strictEqual(await comparisons.digest(6), undefined, "closed");
  },
});

Deno.test("a change of extensions waits for a running comparison, and later comparisons work", async () => {
  using folder = new TemporaryFolder();
  const machine = await startMachine(folder, "disk");
  await machine.apply(logEntries(2, 2));
  const compared = machine.apply([logEntry(4), compareEntry(5), logEntry(6)]);
  const extensions = ownEntry(7, { kind: "use_extensions", extensions: "" });
  const changed = machine.apply([extensions]);
  strictEqual((await compared).appliedIndex, 6);
  strictEqual((await changed).appliedIndex, 7);
  strictEqual((await machine.apply([logEntry(8)])).appliedIndex, 8);
  await machine.close();
});
