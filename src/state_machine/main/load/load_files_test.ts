import { deepStrictEqual, match, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { readdirSync } from "node:fs";
import { OperatingError } from "../../../base/errors/errors.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import type { ApplyEntry } from "../../../node/ports/apply.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import type { StateMachine } from "../state_machine.ts";
import { entry, openNode } from "../../testing/fixtures.ts";

const ID = "a".repeat(32);
const NAME = `1-${ID}`;
const CONTROL = { signal: new AbortController().signal, onProgress: () => {}, expectedBytes: 0 };

function loadEntry(index: number, precondition: { lastWriteIndexMax?: number } = {}): ApplyEntry {
  const payload = encodeCommand({
    kind: "execute",
    options: { transaction: false, rows: false, timeoutMs: 0, loadedFile: NAME, ...precondition },
    ...{ nowMs: 0, elapsedMs: 0, seed: 0n, statements: [] },
  });
  return { ...entry(index, []), payload };
}

/** Stages a file whose table `t` has the value 'loaded'. */
async function stage({ loads }: StateMachine, folder: TemporaryFolder): Promise<void> {
  const path = folder.file("upload");
  using connection = Connection.open(testLibrary(), { path, mode: "create" });
  connection.exec("CREATE TABLE t AS SELECT 'loaded' AS a");
  const upload = await loads.receive(ID, ReadableStream.from([Deno.readFileSync(path)]), CONTROL);
  await loads.prepare(upload, CONTROL);
  await loads.stage(NAME);
}

for (const mode of ["ram", "disk"] as const) {
  Deno.test(`LoadFiles.install() gives the same state when a restart repeats it, in ${mode} mode (S6)`, async () => {
    using folder = new TemporaryFolder();
    let machine = await openNode(folder.path, mode);
    try {
      await stage(machine, folder);
      const { appliedIndex, awaitedFile } = await machine.apply([loadEntry(2), entry(3, [])]);
      deepStrictEqual([appliedIndex, awaitedFile], [1, NAME]);
      const first = await machine.loads.install(loadEntry(2), NAME);
      await machine.close();
      machine = await openNode(folder.path, mode);
      deepStrictEqual([machine.applied.index, machine.loads.stagedNames], [1, [NAME]]);
      const { snapshot } = await machine.loads.install(loadEntry(2), NAME);
      deepStrictEqual({ ...snapshot, generation: 0 }, { ...first.snapshot, generation: 0 });
      await machine.loads.remove(NAME);
      await machine.activateGeneration(snapshot.generation);
      const { results } = await machine.apply([entry(3, ["SELECT a FROM t"], { rows: true })]);
      match(String(results), /\[\["loaded"\]\]/);
      deepStrictEqual(readdirSync(folder.file("data/state/loads")), []);
    } finally {
      await machine.close();
    }
  });
}

Deno.test("A load whose SQL ran on an outdated copy is an error, not a switch (S6)", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  try {
    const entries = [entry(2, ["CREATE TABLE t(a)"]), loadEntry(3, { lastWriteIndexMax: 1 })];
    const { appliedIndex, awaitedFile, results } = await machine.apply(entries);
    deepStrictEqual([appliedIndex, awaitedFile], [3, undefined]);
    match(JSON.stringify(results[1]), /the database was changed meanwhile/);
  } finally {
    await machine.close();
  }
});

Deno.test("LoadFiles.read() serves no file that an install may have changed (S6)", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  const { loads } = machine;
  try {
    await stage(machine, folder);
    const reader = loads.read(NAME).getReader();
    ok((await reader.read()).value !== undefined);
    const installed = loads.install(loadEntry(2), NAME);
    try {
      throws(() => loads.read(NAME), { code: "conflict" });
      await rejects(reader.read(), { code: "conflict" });
    } finally {
      await installed;
    }
    throws(() => loads.read(NAME), { code: "conflict" });
  } finally {
    await machine.close();
  }
});

Deno.test("LoadFiles.receive() keeps nothing of an incomplete upload (S6)", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  async function* content(): AsyncGenerator<Uint8Array> {
    yield new Uint8Array(3_000_000);
    await Promise.reject(new OperatingError("bad_request", "cut short"));
  }
  try {
    await rejects(machine.loads.receive(ID, content(), CONTROL), /cut short/);
    strictEqual(readdirSync(folder.file("data/state/incoming")).join(), "");
    await rejects(machine.loads.stage(NAME), { code: "conflict" });
  } finally {
    await machine.close();
  }
});

Deno.test("A query that is running at the switch runs again on the loaded database (S6)", async () => {
  using folder = new TemporaryFolder();
  const machine = await openNode(folder.path, "disk");
  try {
    await stage(machine, folder);
    await machine.apply([entry(2, ["CREATE TABLE t AS SELECT 'old' AS a"])]);
    const { snapshot } = await machine.loads.install(loadEntry(3), NAME);
    const endlessIfOld = `WITH RECURSIVE c(a) AS
      (SELECT a FROM t UNION ALL SELECT a FROM c WHERE a = 'old') SELECT max(a) FROM c`;
    const answered = machine.readers.query(
      {
        ...{ id: 1, body: { kind: "sql", text: endlessIfOld }, transaction: false, format: 0 },
        ...{ timeoutMs: 60_000, level: "none", linearizableTimeoutMs: 0 },
        ...{ freshnessMs: 0, freshnessStrict: false },
      },
      { unified: false },
    );
    const [outcome] = await Promise.all([
      answered,
      machine.activateGeneration(snapshot.generation),
    ]);
    match(outcome.kind === "answer" ? String(outcome.results) : "", /\[\["loaded"\]\]/);
  } finally {
    await machine.close();
  }
});
