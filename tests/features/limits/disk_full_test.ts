/**
 * A full disk on a real file system, as specified by the error classes (A3). Writes are refused
 * with 507, reads continue, writes resume automatically when space is freed, and no data is lost,
 * including after a restart. Covers disk mode, RAM mode, and RAM mode with its database file on a
 * full file system. Requires root, mkfs.ext4 and loop devices.
 */
import {
  deepStrictEqual,
  match,
  notStrictEqual,
  ok,
  rejects,
  strictEqual,
  throws,
} from "node:assert/strict";
import { logIndex } from "../../../src/base/names/ids.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { spaceOf } from "../../../src/base/os/files/deno_disk_space.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import type { StateMachine } from "../../../src/state_machine/main/state_machine.ts";
import { entry, openNode } from "../../../src/state_machine/testing/fixtures.ts";
import {
  adoptFile,
  makeIncomingFolder,
  outgoingPath,
} from "../../../src/state_machine/shared/files/state_folders.ts";
import {
  ask,
  CrashNode,
  type CrashSite,
  makeCrashSite,
  READY_MS_MAX,
  removeCrashSite,
} from "../../harnesses/crash/crash_node.ts";
import { sleep } from "../../support/process.ts";
import { LoopDisk, reasonAgainstLoopDisk } from "../../harnesses/crash/loop_disk.ts";
import { extensionsEntry, installExtension } from "../../support/test_extension.ts";

const reason = await reasonAgainstLoopDisk();
/** Upper bound on the number of writes needed to fill an 8 MiB disk. */
const WRITES_MAX = 2000;
const VALUE_CHARACTERS = 20_000;
/**
 * Response timeout. A write that is queued for the log when the disk fills has to wait, and its
 * outcome is unknown.
 */
const ANSWER_MS_MAX = 4_000;
const RESUME_MS_MAX = 10_000;
const WRITERS = 48;

/** Registers a test that is skipped, with the reason, if loop disks cannot be created. */
function diskTest(name: string, body: () => Promise<void>): void {
  Deno.test({ ...testUnless(reason, name), fn: body });
}

/** Tracks writes by number as acknowledged or of unknown outcome. Omits refused writes. */
class Sent {
  readonly address: string;
  readonly acknowledged = new Set<number>();
  readonly unknown = new Set<number>();
  refusals = 0;
  #next = 1;

  constructor(address: string) {
    this.address = address;
  }

  /** Writes one row. @returns the status, or undefined on a timeout. */
  async write(): Promise<number | undefined> {
    const id = this.#next++;
    const value = `${id} `.padEnd(VALUE_CHARACTERS, "z");
    const body = JSON.stringify([["INSERT INTO t VALUES(?, ?)", id, value]]);
    const answer = await Promise.race([
      ask(this.address, { path: "/db/execute", body }),
      sleep(ANSWER_MS_MAX),
    ]);
    if (answer === undefined) this.unknown.add(id);
    else if (answer.status === 200) {
      strictEqual(answer.body, `{"results":[{"last_insert_id":${id},"rows_affected":1}]}`);
      this.acknowledged.add(id);
    } else {
      strictEqual(answer.status, 507, answer.body);
      match(answer.body, /^Cannot accept write: the disk is full/);
      this.refusals += 1;
    }
    return answer?.status;
  }

  /** Writes until refused. */
  async writeUntilFull(): Promise<void> {
    for (let count = 0; count < WRITES_MAX; count++) if (await this.write() === 507) return;
    throw new Error(`The disk is not full after ${WRITES_MAX} writes`);
  }

  /** Writes until acknowledged. */
  async writeUntilResumed(): Promise<void> {
    const deadlineMs = performance.now() + RESUME_MS_MAX;
    while (performance.now() < deadlineMs) {
      if (await this.write() === 200) return;
      await sleep(50);
    }
    throw new Error(`Writing has not resumed in ${RESUME_MS_MAX} ms`);
  }

  /** Asserts that each acknowledged row is present once and intact, and no refused row is. */
  async compare(context: string, level: "weak" | "none" = "weak"): Promise<void> {
    const body = JSON.stringify([
      "SELECT id, length(value), substr(value, 1, 9) FROM t ORDER BY id",
    ]);
    const deadlineMs = performance.now() + READY_MS_MAX;
    let answer = await ask(this.address, { path: `/db/query?level=${level}`, body });
    while (level === "none" && !isRows(answer) && performance.now() < deadlineMs) {
      // The node has only just started.
      await sleep(50);
      answer = await ask(this.address, { path: `/db/query?level=${level}`, body });
    }
    ok(isRows(answer), `${context}: ${answer?.status} ${answer?.body.slice(0, 100)}`);
    const parsed: { results: { values?: [number, number, string][] }[] } = JSON.parse(answer.body);
    const rows = parsed.results[0]?.values ?? [];
    for (const [id, length, head] of rows) {
      strictEqual(length, VALUE_CHARACTERS, context);
      strictEqual(head, `${id} `.padEnd(9, "z"), context);
      ok(this.acknowledged.has(id) || this.unknown.has(id), `${context}: ${id} was refused`);
    }
    const found = rows.map(([id]) => id);
    strictEqual(new Set(found).size, found.length, `${context}: duplicate row`);
    deepStrictEqual(
      found.filter((id) => this.acknowledged.has(id)),
      [...this.acknowledged].sort((left, right) => left - right),
      context,
    );
  }
}

function isRows(
  answer: { readonly status: number; readonly body: string } | undefined,
): answer is { readonly status: number; readonly body: string } {
  return answer?.status === 200 && answer.body.includes('"columns"');
}

async function startReady(site: CrashSite): Promise<CrashNode> {
  const node = CrashNode.start(site);
  const readyMs = await node.untilReady();
  notStrictEqual(readyMs, undefined, `The node does not start\n${node.text}`);
  return node;
}

/** Checks all full-disk behavior of a node at `site`, by filling `disk`. */
async function checkFullDisk(site: CrashSite, disk: LoopDisk): Promise<void> {
  const sent = new Sent(site.address);
  let node = await startReady(site);
  try {
    const create = '["CREATE TABLE t(id INTEGER PRIMARY KEY, value TEXT)"]';
    strictEqual((await ask(site.address, { path: "/db/execute", body: create }))?.status, 200);
    for (let times = 1; times <= 2; times++) {
      for (let count = 0; count < 10; count++) strictEqual(await sent.write(), 200);
      disk.fill();
      await sent.writeUntilFull();
      await sent.compare(`full, time ${times}`);
      const { address } = site;
      const snapshot = await ask(address, { path: "/snapshot?trailing_logs=0", body: "" });
      ok([200, 204, 507].includes(snapshot?.status ?? 0), `snapshot: ${snapshot?.status}`);
      await sleep(600);
      const status = await sent.write();
      // A database that leaves memory frees its WAL there, which may be on the same disk.
      const hasFreed = /State is kept in the data directory/.test(node.text);
      ok(status === 507 || hasFreed && status === 200, `room came from nowhere: ${status}`);
      ok(!node.isEnded, node.text);
      disk.empty();
      await sent.writeUntilResumed();
      await sent.compare(`room again, time ${times}`);
    }
    disk.fill();
    await sent.writeUntilFull();
    await node.kill();
    // Readiness requires applying an entry of the node's own term, which may need free space. Reads
    // do not.
    node = CrashNode.start(site);
    await sent.compare("restarted on the full disk", "none");
    disk.empty();
    notStrictEqual(await node.untilReady(), undefined, node.text);
    await sent.writeUntilResumed();
    await sent.compare("restarted, then room");
    await node.kill();
    node = await startReady(site);
    await sent.compare("restarted with free space");
    ok(sent.refusals >= 3);
  } catch (error) {
    throw new Error(`${error}\nThe node's words: ${node.text}`, { cause: error });
  } finally {
    await node.kill();
  }
}

for (const mode of ["disk", "ram"] as const) {
  diskTest(
    `A full data directory of 8 MiB refuses writes and loses nothing, ${mode} mode`,
    async () => {
      await using disk = await LoopDisk.make(8);
      const site = await makeCrashSite({ mode, flags: ["--raft-snap-int", "100ms"] });
      try {
        await checkFullDisk({ ...site, dataDirectory: `${disk.path}/data` }, disk);
      } finally {
        await removeCrashSite(site);
      }
    },
  );
}

diskTest(
  "Writes in flight when the disk fills get a prompt response, in disk mode (A3)",
  async () => {
    await using disk = await LoopDisk.make(32);
    const site = await makeCrashSite({ mode: "disk", flags: ["--raft-snap-int", "100ms"] });
    const place = { ...site, dataDirectory: `${disk.path}/data` };
    const sent = new Sent(place.address);
    const node = await startReady(place);
    try {
      const create = '["CREATE TABLE t(id INTEGER PRIMARY KEY, value TEXT)"]';
      strictEqual((await ask(place.address, { path: "/db/execute", body: create }))?.status, 200);
      // `write` distinguishes requests that exceeded ANSWER_MS_MAX from those that got a response.
      const writers = Array.from({ length: WRITERS }, () => sent.writeUntilFull());
      await Promise.all(writers);
      strictEqual(sent.unknown.size, 0, `${sent.unknown.size} writes had to wait`);
      ok(sent.refusals >= WRITERS);
      await sent.compare("full");
    } finally {
      await node.kill();
      await removeCrashSite(site);
    }
  },
);

diskTest(
  "Receiving or exporting a snapshot is refused on a full disk (A3)",
  async () => {
    await using disk = await LoopDisk.make(8);
    const arrived = `${disk.path}/arrived`;
    Deno.writeTextFileSync(arrived, "a state");
    disk.fill();
    // Any other error would stop the node.
    throws(() => makeIncomingFolder(disk.path), { code: "disk_full" });
    throws(() => outgoingPath(disk.path, 1), { code: "disk_full" });
    const place = { dataDirectory: disk.path, generation: 2 };
    await rejects(adoptFile(arrived, place), { code: "disk_full" });
    throws(() => Deno.statSync(arrived), Deno.errors.NotFound);
    disk.empty();
    makeIncomingFolder(disk.path);
    outgoingPath(disk.path, 1);
  },
);

diskTest(
  "A disk that is out of inodes counts as full, however many bytes are free (A3)",
  async () => {
    await using disk = await LoopDisk.make(64);
    const machine = await openNode(disk.path, "disk");
    try {
      await machine.apply([entry(2, ["CREATE TABLE t(a)"])]);
      disk.fillWithFiles();
      // An export needs four inodes: the directory, the copy and SQLite's two auxiliary files.
      for (let filesLeft = 0; filesLeft < 4; filesLeft++) {
        // Any other error would stop the node.
        await rejects(machine.exportState(), { code: "disk_full" }, `${filesLeft} files`);
        disk.removeFile(filesLeft);
      }
      await machine.exportState();
    } finally {
      await machine.close();
    }
  },
);

diskTest(
  "A node that an entry has crashed twice starts on a full disk and does not run the entry (A3)",
  async () => {
    await using disk = await LoopDisk.make(64);
    await (await openNode(disk.path, "disk")).close();
    await Deno.writeTextFile(`${disk.path}/data/state/heavy`, "5 2\n");
    disk.fill();
    const machine = await openNode(disk.path, "disk");
    strictEqual(machine.crashes.poisonState(logIndex(5)), "uncertain");
    await machine.close();
  },
);

diskTest(
  "A change of SQLite extensions waits for space for its indexes, and the database stays readable",
  async () => {
    await using disk = await LoopDisk.make(128);
    const machine = await openNode(disk.path, "disk");
    using folder = new TemporaryFolder();
    const apply = (sql: string): ReturnType<StateMachine["apply"]> =>
      machine.apply([entry(machine.applied.index + 1, [sql], { rows: true })]);
    try {
      await apply("CREATE TABLE t(a)");
      await apply("CREATE INDEX i ON t(lower(a))");
      for (let part = 0; part < 50; part++) {
        await apply(`INSERT INTO t SELECT hex(zeroblob(250000)) || ${part}`);
      }
      // A library loaded by this process would keep the disk from being unmounted.
      Deno.symlinkSync(folder.path, `${disk.path}/data/extensions`);
      const extensions = installExtension(disk.path, "!");
      disk.fill();
      await machine.apply([extensionsEntry(machine.applied.index + 1, extensions)]);
      ok((await apply("SELECT lower('a')")).diskFull);
      strictEqual((await machine.stats()).mode, "disk");
      disk.empty();
      let outcome = await apply("SELECT lower('a')");
      for (const untilMs = Date.now() + RESUME_MS_MAX; outcome.diskFull && Date.now() < untilMs;) {
        await sleep(100);
        outcome = await apply("SELECT lower('a')");
      }
      match(String(outcome.results), /"A!"/);
    } finally {
      await machine.close();
    }
  },
);

diskTest(
  "The SQL of a load leaves free space for other writes, however many rows it generates",
  async () => {
    await using disk = await LoopDisk.make(128);
    const machine = await openNode(disk.path, "disk");
    let freeBytesMin = Infinity;
    const look = setInterval(() => {
      freeBytesMin = Math.min(freeBytesMin, spaceOf(disk.path).freeBytes);
    }, 1);
    try {
      const content = new TextEncoder().encode(`CREATE TABLE t(a);
        WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n) INSERT INTO t SELECT zeroblob(9999) FROM n`);
      const { loads } = machine;
      const control = { signal: new AbortController().signal, onProgress: () => {} };
      const upload = await loads.receive("1".repeat(32), ReadableStream.from([content]), {
        ...control,
        expectedBytes: content.length,
      });
      const running = loads.runScript(upload, { ...control, format: 0, resultId: "2".repeat(32) });
      await rejects(running, { code: "disk_full" });
    } finally {
      clearInterval(look);
      await machine.close();
    }
    ok(
      freeBytesMin > 8 * 1024 * 1024 && freeBytesMin < Infinity,
      `${freeBytesMin} bytes were free`,
    );
  },
);

diskTest(
  "A write too large for the disk releases the space it used, in disk mode (A3)",
  async () => {
    await using disk = await LoopDisk.make(128);
    const site = await makeCrashSite({ mode: "disk", flags: [] });
    const place = { ...site, dataDirectory: `${disk.path}/data` };
    const node = await startReady(place);
    const execute = async (sql: string): Promise<string | undefined> =>
      (await ask(place.address, { path: "/db/execute", body: JSON.stringify([sql]) }))?.body;
    try {
      match(
        await execute("CREATE TABLE t(id INTEGER PRIMARY KEY, value TEXT)") ?? "",
        /^(?!.*"error")\{"results"/,
      );
      match(
        await execute("CREATE TABLE large(id INTEGER PRIMARY KEY, value TEXT)") ?? "",
        /^(?!.*"error")\{"results"/,
      );
      // Stay below the checkpoint threshold, so that the checkpoint later finds no space.
      for (let id = 1; id <= 6; id++) {
        strictEqual(
          await execute("INSERT INTO large(value) VALUES(hex(zeroblob(500000)))"),
          `{"results":[{"last_insert_id":${id},"rows_affected":1}]}`,
        );
      }
      const count = "WITH RECURSIVE c(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM c WHERE i<200000)";
      const refused = await execute(
        `INSERT INTO large(value) ${count} SELECT hex(zeroblob(500)) FROM c`,
      );
      match(refused ?? "", /not enough free space on the leader's disk/);
      await new Sent(place.address).writeUntilResumed();
    } finally {
      await node.kill();
      await removeCrashSite(site);
    }
  },
);

diskTest(
  "A full file system that holds both the RAM mode database and the data directory refuses writes and loses nothing",
  async () => {
    // The node would not use a smaller file system.
    await using disk = await LoopDisk.make(128);
    const site = await makeCrashSite({ mode: "ram", flags: ["--raft-snap-int", "100ms"] });
    const ramDirectory = `${disk.path}/ram`;
    await Deno.mkdir(ramDirectory, { mode: 0o700 });
    try {
      await checkFullDisk({ ...site, ramDirectory, dataDirectory: `${disk.path}/data` }, disk);
      ok([...Deno.readDirSync(ramDirectory)].length > 0, "the RAM directory was not used");
    } finally {
      await removeCrashSite(site);
    }
  },
);

diskTest("A log whose database does not fit into memory is applied on disk (A3)", async () => {
  await using disk = await LoopDisk.make(64);
  const site = await makeCrashSite({ mode: "ram", flags: [] });
  const execute = async (sql: string): Promise<string | undefined> =>
    (await ask(site.address, { path: "/db/execute", body: JSON.stringify([sql]) }))?.body;
  let node = await startReady(site);
  try {
    match(await execute("CREATE TABLE t(value)") ?? "", /^(?!.*"error")\{"results"/);
    for (let id = 1; id <= 4; id++) {
      match(await execute("INSERT INTO t VALUES(zeroblob(20000000))") ?? "", /rows_affected/);
    }
    await node.kill();
    // Simulate a member with less memory than the others.
    const small = { ...site, ramDirectory: `${disk.path}/ram` };
    await Deno.mkdir(small.ramDirectory, { mode: 0o700 });
    node = await startReady(small);
    match(node.text, /kept in the data directory .*\/ram\/dust-\w+ has too little free space/);
    const body = '["SELECT sum(length(value)) FROM t"]';
    match((await ask(site.address, { path: "/db/query", body }))?.body ?? "", /\[\[80000000\]\]/);
    match(await execute("INSERT INTO t VALUES(zeroblob(20000000))") ?? "", /rows_affected/);
  } finally {
    await node.kill();
    await removeCrashSite(site);
  }
});

diskTest(
  "A received snapshot that does not fit into memory is installed on disk (A3)",
  async () => {
    await using disk = await LoopDisk.make(64);
    using folder = new TemporaryFolder();
    const write = (machine: StateMachine, sql: string): Promise<unknown> =>
      machine.apply([entry(machine.applied.index + 1, [sql])]);
    const sender = await openNode(folder.file("a"), "disk");
    await write(sender, "CREATE TABLE t(value)");
    for (let id = 1; id <= 4; id++) await write(sender, "INSERT INTO t VALUES(zeroblob(20000000))");
    const { path } = await sender.exportState();
    await sender.close();
    await (await openNode(folder.file("b"), "ram")).close();
    await Deno.remove(folder.file("b/ram"), { recursive: true });
    await Deno.mkdir(`${disk.path}/ram`, { mode: 0o700 });
    await Deno.symlink(`${disk.path}/ram`, folder.file("b/ram"));
    const receiver = await openNode(folder.file("b"), "ram");
    match((await receiver.stats()).path, /\/ram\/dust-/);
    const { generation } = await receiver.stageFile(path);
    await receiver.activateGeneration(generation);
    match((await receiver.stats()).path, /\/data\/state\/live\//);
    await write(receiver, "INSERT INTO t VALUES(1)");
    strictEqual(receiver.applied.index, 7);
    await receiver.close();
  },
);
