/**
 * Tests the transfer of a state between nodes in both modes: it is copied to a snapshot file (N3),
 * installed as a new generation (atomic snapshot install, S2) and then used.
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import fs from "node:fs/promises";
import type { QueryRequest } from "../../command/request.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import type { StateMachine } from "./state_machine.ts";
import { entry, openNode } from "../testing/fixtures.ts";

async function write(machine: StateMachine, sql: string): Promise<void> {
  await machine.apply([entry(machine.applied.index + 1, [sql])]);
}

async function rowsOf(machine: StateMachine): Promise<string> {
  const request: QueryRequest = {
    id: 0,
    body: { kind: "sql", text: "SELECT group_concat(a) FROM t" },
    transaction: false,
    format: 0,
    timeoutMs: 0,
    level: "none",
    freshnessMs: 0,
    freshnessStrict: false,
    linearizableTimeoutMs: 0,
  };
  const outcome = await machine.readers.query(request, { unified: false });
  ok(outcome.kind === "answer");
  return /"values":\[\[(.*?)\]\]/.exec(String(outcome.results))?.[1] ?? String(outcome.results);
}

for (const mode of ["ram", "disk"] as const) {
  Deno.test(`A state is transferred to another node, which continues from it, mode ${mode}`, async () => {
    using folder = new TemporaryFolder();
    const sender = await openNode(folder.file("a"), "disk");
    await write(sender, "CREATE TABLE t(a)");
    await write(sender, "INSERT INTO t VALUES(1)");
    const { resultChain } = sender.applied;
    const sent = await sender.exportState();
    await write(sender, "INSERT INTO t VALUES(2)");
    deepStrictEqual([sent.index, sent.sizeBytes], [3, Deno.statSync(sent.path).size]);

    // Only one writer per process: the clock's VFS is registered once.
    await sender.close();
    let receiver = await openNode(folder.file("b"), mode);
    await write(receiver, "CREATE TABLE other(a)");
    const incoming = folder.file("incoming");
    Deno.copyFileSync(sent.path, incoming);
    const staged = await receiver.stageFile(incoming);
    const { path: _path, sizeBytes: _size, ...state } = sent;
    deepStrictEqual(staged, { ...state, generation: 2 });
    strictEqual(receiver.applied.index, 2, "not in use before it is activated");
    ok((await rowsOf(receiver)).includes("no such table: t"));
    const activating = receiver.activateGeneration(2);
    strictEqual(await rowsOf(receiver), '"1"', "reads wait for it");
    await activating;
    deepStrictEqual(receiver.applied, { ...state, resultChain });
    await receiver.releaseGenerations(2);
    await write(receiver, "INSERT INTO t VALUES(3)");
    strictEqual(await rowsOf(receiver), '"1,3"');
    const { index } = await receiver.snapshot();
    strictEqual(index, 4);
    await receiver.close();
    receiver = await openNode(folder.file("b"), mode, mode === "disk" ? 2 : 3);
    strictEqual(await rowsOf(receiver), '"1,3"');
    await receiver.dropExport(sent.path);
    ok(!(await Deno.stat(sent.path).then(() => true, () => false)));
    await receiver.close();
  });
}

Deno.test("stageFile() rejects a corrupt file", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.file("a"), "disk");
  const path = folder.file("incoming");
  Deno.writeTextFileSync(path, "x".repeat(8192));
  await rejects(machine.stageFile(path), { name: "FatalError" });
  await machine.close();
});

Deno.test("Unused files are removed off the main thread, because deleting large files is slow", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "ram");
  await write(machine, "CREATE TABLE t(a)");
  const { generation } = await machine.snapshot();
  const { path } = await machine.exportState();
  const isHere = (): readonly boolean[] =>
    [path, path.replace(/outgoing.*/, "1")].map((each) => existsSync(each));
  const removeAll = () =>
    Promise.all([machine.dropExport(path), machine.releaseGenerations(generation)]);
  {
    // Timing cannot tell: on a busy machine, Deno's thread pool may be done before the call returns.
    using stack = new DisposableStack();
    stack.adopt(fs.rm, (rm) => fs.rm = rm);
    fs.rm = () => Promise.resolve();
    await removeAll();
    deepStrictEqual(isHere(), [true, true], "removed without the thread pool");
  }
  await removeAll();
  deepStrictEqual(isHere(), [false, false]);
  await machine.close();
});

Deno.test("Requests that arrive during two switches in a row reach the last database, in order", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  const stage = async (): Promise<number> =>
    (await machine.stageFile((await machine.exportState()).path)).generation;
  try {
    await write(machine, "CREATE TABLE t(a)");
    const generations = [await stage(), await stage()];
    const switches = generations.map((generation) => machine.activateGeneration(generation));
    const writes = [3, 4].map((at) => machine.apply([entry(at, [`INSERT INTO t VALUES(${at})`])]));
    const [{ path }] = await Promise.all([machine.stats(), ...switches, ...writes]);
    strictEqual(await rowsOf(machine), '"3,4"');
    ok(path.endsWith(`/${generations[1]}/db.sqlite`), path);
  } finally {
    await machine.close();
  }
});
