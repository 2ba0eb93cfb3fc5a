/** The snapshots of read transactions (F2), on a real state machine with its threads. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import type { ReadSnapshot } from "../../../node/ports/queries.ts";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { READER_BLOCKED_MS, SNAPSHOTS_MAX } from "../../shared/limits.ts";
import type { StateMachine } from "../state_machine.ts";
import { applyOnThread, entry, openNode } from "../../testing/fixtures.ts";

const CONTENT = "SELECT group_concat(a) FROM t";
const ENDLESS =
  "WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n) SELECT max(x) FROM n";

async function withMachine(
  test: (machine: StateMachine, folder: TemporaryFolder) => Promise<void>,
): Promise<void> {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  try {
    await write(machine, "CREATE TABLE t(a); INSERT INTO t VALUES(1)");
    await test(machine, folder);
  } finally {
    await machine.close();
  }
}

async function write(machine: StateMachine, sql: string): Promise<void> {
  await applyOnThread(machine, [entry(machine.applied.index + 1, [sql])]);
}

/** The query's only value, or else its whole result. */
async function read(snapshot: ReadSnapshot, text = CONTENT): Promise<string> {
  const answer = await snapshot.query({ body: { kind: "sql", text }, format: 0, isUnified: false });
  ok(answer.kind === "answer");
  return /"values":\[\["(.*?)"\]\]/.exec(String(answer.results))?.[1] ?? String(answer.results);
}

Deno.test("A read snapshot shows the database as of its first query, also after a failed one (F2)", () =>
  withMachine(async (machine) => {
    const early = await machine.readers.openSnapshot();
    strictEqual(await read(early), "1");
    await write(machine, "INSERT INTO t VALUES(2)");
    const late = await machine.readers.openSnapshot();
    strictEqual(await read(late), "1,2");
    match(await read(early, "SELECT nothing FROM t"), /"error"/);
    match(await read(early, "DELETE FROM t"), /"error"/);
    const body = { kind: "sql", text: "WITH c AS (SELECT 1) DELETE FROM t" } as const;
    deepStrictEqual((await early.query({ body, format: 0, isUnified: true })).kind, "write");
    await write(machine, "DROP TABLE t; CREATE TABLE t(a); INSERT INTO t VALUES(3)");
    deepStrictEqual([await read(early), await read(late)], ["1", "1,2"]);
    early.close();
    await rejects(read(early), { code: "conflict" });
    // This one reuses the closed one's connection.
    strictEqual(await read(await machine.readers.openSnapshot()), "3");
  }));

Deno.test("A node refuses read snapshots over its limit until one is closed", () =>
  withMachine(async (machine) => {
    const open: ReadSnapshot[] = [];
    while (open.length < SNAPSHOTS_MAX) open.push(await machine.readers.openSnapshot());
    for (const snapshot of open) strictEqual(await read(snapshot), "1");
    const refusal = { code: "overloaded", message: /Too many read transactions: 256/ };
    await rejects(machine.readers.openSnapshot(), refusal);
    open[0]?.close();
    open[0]?.close();
    strictEqual(await read(await machine.readers.openSnapshot()), "1");
    await rejects(machine.readers.openSnapshot(), refusal);
  }));

Deno.test("An endless query does not block a later read snapshot, and closing its snapshot stops it", () =>
  withMachine(async (machine) => {
    const blocked = await machine.readers.openSnapshot();
    await read(blocked);
    const endless = read(blocked, ENDLESS);
    await new Promise((resolve) => setTimeout(resolve, 8 * READER_BLOCKED_MS));
    strictEqual(await read(await machine.readers.openSnapshot()), "1");
    blocked.close();
    await rejects(endless, { code: "conflict" });
  }));

Deno.test("A read snapshot ends when the database file is replaced, even during a query (S2)", () =>
  withMachine(async (machine, folder) => {
    const [idle, busy] = [
      await machine.readers.openSnapshot(),
      await machine.readers.openSnapshot(),
    ];
    strictEqual(await read(idle), "1");
    await write(machine, "INSERT INTO t VALUES(2)");
    Deno.copyFileSync((await machine.exportState()).path, folder.file("incoming"));
    const { generation } = await machine.stageFile(folder.file("incoming"));
    const replaced = { code: "conflict", message: /database file was replaced/ };
    await Promise.all([
      rejects(read(busy, ENDLESS), replaced),
      machine.activateGeneration(generation),
    ]);
    await rejects(read(idle), replaced);
    strictEqual(await read(await machine.readers.openSnapshot()), "1,2");
  }));
