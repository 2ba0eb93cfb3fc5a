/**
 * Tests which live file startup uses: the one in memory only if it belongs to this node and matches
 * the log's history, otherwise a copy of the generation that the log refers to. Covers atomic
 * snapshot install (S2), hash chains (S3), node-local identity (S4), the durable applied index (D3)
 * and the startup check (D4).
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { FatalError } from "../../base/errors/errors.ts";
import { NO_MEMBERS } from "../../command/member_table.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { lockRamFolder } from "../main/live/ram_folders.ts";
import { NO_RUN, ProgressFile, ProgressWriter } from "../channels/progress_file.ts";
import { openStateMachine } from "./open_state.ts";
import { createRecoveredState } from "../jobs/copy/recovered_state.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../shared/determinism/replicated_limits.ts";
import type { StateMachine } from "../main/state_machine.ts";
import {
  changeBytes,
  CLUSTER_ID,
  CONFIGURATION,
  entry,
  makeInitialState,
  runLongWrites,
} from "../testing/fixtures.ts";

const INCARNATION = Uint8Array.from({ length: 16 }, (_, at) => 100 + at);

interface Opening {
  readonly mode?: "ram" | "disk";
  readonly generation?: number;
  readonly incarnation?: Uint8Array;
  readonly clusterId?: Uint8Array;
  readonly matchesLog?: boolean;
  readonly ramDirectory?: string;
}

/** A data directory and a stand-in for tmpfs, both removed after the test. */
class Place implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly dataDirectory: string;
  readonly ramDirectory: string;
  readonly lines: string[] = [];
  /** The corruption reported to `onDamagedCopy`. */
  readonly damages: string[] = [];
  /** Whether a corrupt copy aborts startup, as it does on a single node. */
  refusesDamage = false;

  constructor() {
    this.dataDirectory = join(this.#folder.path, "data");
    this.ramDirectory = join(this.#folder.path, "ram");
    Deno.mkdirSync(this.dataDirectory);
    Deno.mkdirSync(this.ramDirectory, { mode: 0o700 });
  }

  async create(): Promise<void> {
    const snapshotPoint = await makeInitialState(this.dataDirectory);
    strictEqual(snapshotPoint.generation, 1);
    strictEqual(snapshotPoint.index, 1);
    match(snapshotPoint.entryChain, /^[0-9a-f]{16}$/);
  }

  open(options: Opening = {}): Promise<StateMachine> {
    this.lines.length = 0;
    this.damages.length = 0;
    return openStateMachine({
      dataDirectory: this.dataDirectory,
      mode: options.mode ?? "ram",
      ramDirectory: options.ramDirectory ?? this.ramDirectory,
      readers: 1,
      sqliteLibrary: undefined,
      clock: new DenoClock(),
      logger: new Logger({
        level: "DEBUG",
        format: "text",
        component: "state",
        sink: (line) => this.lines.push(line),
        wallClockMs: () => 0,
      }),
      identity: {
        clusterId: options.clusterId ?? CLUSTER_ID,
        incarnation: options.incarnation ?? INCARNATION,
      },
      generation: options.generation ?? 1,
      lastIndex: 1,
      abortIndex: 0,
      verifyHistory: () => Promise.resolve(options.matchesLog ?? true),
      onDamagedCopy: ({ path, damage }) => {
        this.damages.push(`${path}: ${damage}`);
        return this.refusesDamage
          ? Promise.reject(new FatalError(65, "damaged copy"))
          : Promise.resolve();
      },
      onFatal: (error) => this.lines.push(String(error)),
    });
  }

  /**
   * Opens the state, runs `work`, and closes it.
   * @returns the applied index.
   */
  async use(
    options: Opening,
    work: (machine: StateMachine) => Promise<unknown> = () => Promise.resolve(),
  ): Promise<number> {
    const machine = await this.open(options);
    runLongWrites(machine);
    try {
      await work(machine);
      return machine.applied.index;
    } finally {
      await machine.close();
    }
  }

  get generations(): string[] {
    const names = [...Deno.readDirSync(join(this.dataDirectory, "state"))].map(({ name }) => name);
    return names.filter((name) => name !== "progress").sort();
  }

  get liveFolders(): string[] {
    return [...Deno.readDirSync(this.ramDirectory)].map(({ name }) =>
      join(this.ramDirectory, name)
    );
  }

  /** Discards the contents of the RAM directory. */
  losePower(): void {
    for (const folder of this.liveFolders) Deno.removeSync(folder, { recursive: true });
  }

  logged(pattern: RegExp): boolean {
    return this.lines.some((line) => pattern.test(line));
  }

  [Symbol.dispose](): void {
    this.#folder[Symbol.dispose]();
  }
}

/** Applies `count` entries after the current index. */
function applySome(count: number): (machine: StateMachine) => Promise<void> {
  return async (machine) => {
    for (let at = 0; at < count; at++) {
      const index = machine.applied.index + 1;
      await machine.apply([
        entry(index, ["CREATE TABLE IF NOT EXISTS t(a)", "INSERT INTO t VALUES(1)"]),
      ]);
    }
  };
}

Deno.test("A fresh state holds the genesis and its configuration", async () => {
  using place = new Place();
  await place.create();
  const machine = await place.open();
  deepStrictEqual(machine.applied.configuration, CONFIGURATION);
  deepStrictEqual([machine.applied.index, machine.applied.term, machine.durableIndex], [1, 1, 1]);
  await machine.close();
});

Deno.test("RAM mode reuses its file and replays nothing (S3)", async () => {
  using place = new Place();
  await place.create();
  strictEqual(await place.use({}, applySome(3)), 4);
  strictEqual(await place.use({}), 4);
  ok(place.logged(/State found in memory/));
  const [folder] = place.liveFolders;
  strictEqual((Deno.statSync(folder ?? "").mode ?? 0) & 0o777, 0o700);
});

Deno.test("RAM mode rebuilds a file of another log, incarnation or user from the durable copy (S3)", async () => {
  using place = new Place();
  await place.create();
  const grow = (): Promise<number> => place.use({}, applySome(2));
  strictEqual(await grow(), 3);
  strictEqual(await place.use({ matchesLog: false }), 1);
  ok(place.logged(/not usable/));
  strictEqual(await grow(), 3);
  strictEqual(await place.use({ incarnation: CLUSTER_ID }), 1);
  strictEqual(await grow(), 3, "the other incarnation's file is not reused either");
  const [folder = ""] = place.liveFolders;
  for (const suffix of ["-wal", "-shm"]) Deno.removeSync(join(folder, `db.sqlite${suffix}`));
  Deno.writeTextFileSync(
    join(folder, "db.sqlite"),
    "no database at all, but long enough for a header",
  );
  strictEqual(await place.use({}), 1);
  strictEqual(await grow(), 3);
  Deno.chmodSync(folder, 0o755);
  strictEqual(await place.use({}), 1);
  ok(place.logged(/not private to this user/));
  Deno.removeSync(folder, { recursive: true });
  Deno.symlinkSync(place.dataDirectory, folder);
  strictEqual(await place.use({}), 1);
  ok(place.logged(/not private to this user/));
});

Deno.test("RAM mode rebuilds a file from before the last reboot, since --ram-dir may be on a disk", async () => {
  using place = new Place();
  await place.create();
  await place.use({}, applySome(2));
  const [folder = ""] = place.liveFolders;
  const path = join(folder, "identity");
  const lines = Deno.readTextFileSync(path).split("\n");
  Deno.writeTextFileSync(path, lines.with(2, "another start").join("\n"));
  strictEqual(await place.use({}), 1);
  ok(place.logged(/State rebuilt from the last snapshot/));
});

Deno.test("RAM mode without a RAM directory keeps the file in the data directory and logs it", async () => {
  using place = new Place();
  await place.create();
  const ramDirectory = join(place.ramDirectory, "missing");
  strictEqual(await place.use({ ramDirectory }, applySome(2)), 3);
  ok(place.logged(/rather than in memory.*does not exist/));
  ok(place.generations.includes("live"));
  strictEqual(await place.use({ ramDirectory }), 1, "not synced, so it is rebuilt");
  await place.use({});
  ok(!place.generations.includes("live"), "the fallback file is removed once memory is available");
});

Deno.test("RAM mode does not touch the file of another node whose data directory has the same path", async () => {
  using place = new Place();
  await place.create();
  strictEqual(await place.use({}, applySome(2)), 3);
  const [folder = ""] = place.liveFolders;
  // Simulate another container that shares the RAM directory but not the data directory lock.
  const hold = await lockRamFolder(folder, new DenoClock());
  strictEqual(await place.use({ incarnation: CLUSTER_ID }), 1);
  ok(place.logged(/rather than in memory.*in use by another process/));
  hold?.release();
  strictEqual(await place.use({}), 3, "nothing of it was touched");
});

Deno.test("RAM mode falls back to the data directory if the RAM directory is inaccessible", async () => {
  using place = new Place();
  await place.create();
  const ramDirectory = join(place.dataDirectory, "file");
  Deno.writeTextFileSync(ramDirectory, "no folder");
  strictEqual(await place.use({ ramDirectory }, applySome(1)), 2);
  ok(place.logged(/rather than in memory.*ENOTDIR/));
});

Deno.test("RAM mode falls back to the data directory if the copy does not fit into memory", async () => {
  using place = new Place();
  await place.create();
  const { ramDirectory } = place;
  const run = (name: string, ...args: readonly string[]): boolean =>
    new Deno.Command(name, { args: [...args, ramDirectory], stderr: "null" }).outputSync().success;
  // Only root can mount a file system to fill.
  if (!run("mount", "-t", "tmpfs", "-o", "size=64m,mode=700", "tmpfs")) return;
  try {
    await place.use({}, applySome(1));
    const [folder = ""] = place.liveFolders;
    // Simulate a crash during a rebuild, after which other processes used the remaining space.
    for (const { name } of [...Deno.readDirSync(folder)]) {
      if (name !== "owner") Deno.removeSync(join(folder, name));
    }
    run("sh", "-c", 'cat /dev/zero > "$0/other" 2> /dev/null');
    strictEqual(await place.use({}, applySome(1)), 2);
    ok(place.logged(/rather than in memory.*too little free space/));
  } finally {
    run("umount");
  }
});

Deno.test("RAM mode frees memory for the large write that crashed the previous process (A4)", async () => {
  using place = new Place();
  await place.create();
  let wasNoted = false;
  await place.use({}, async (machine) => {
    using file = new ProgressFile(place.dataDirectory, { create: false });
    const heavy = entry(2, ["CREATE TABLE t(a)", "INSERT INTO t VALUES(zeroblob(60000000))"]);
    machine.decision({ index: heavy.index, decision: "run", reason: "" });
    const applied = machine.apply([heavy]);
    const watch = setInterval(() => wasNoted ||= file.read()?.running.isLarge === true, 1);
    strictEqual((await applied).appliedIndex, 2);
    clearInterval(watch);
    deepStrictEqual([wasNoted, file.read()?.appliedMax, file.read()?.running], [true, 2, NO_RUN]);
  });
  const [folder = ""] = place.liveFolders;
  const crashIn = (index: number, { isLarge }: { isLarge: boolean }): void => {
    using progress = new ProgressWriter(place.dataDirectory);
    progress.note(0, { first: index, last: index, isLarge });
  };
  crashIn(3, { isLarge: false });
  strictEqual(await place.use({}), 2);
  ok(existsSync(join(folder, "identity")), "a small write");
  crashIn(2, { isLarge: true });
  strictEqual(await place.use({}), 2);
  ok(existsSync(join(folder, "identity")), "the state is past it");
  crashIn(3, { isLarge: true });
  strictEqual(await place.use({}, applySome(1)), 3);
  ok(place.logged(/crashed or was killed while applying writes/));
  deepStrictEqual([...Deno.readDirSync(folder)].map(({ name }) => name), ["owner"]);
  strictEqual(await place.use({}, applySome(1)), 2, "in memory again, rebuilt from the snapshot");
  ok(existsSync(join(folder, "identity")));
});

Deno.test("RAM mode snapshots into a new generation, which the next startup uses (S2, Q15)", async () => {
  using place = new Place();
  await place.create();
  await place.use({}, async (machine) => {
    await applySome(4)(machine);
    const snapshotPoint = await machine.snapshot();
    deepStrictEqual(
      [snapshotPoint.index, snapshotPoint.generation, machine.durableIndex],
      [5, 2, 5],
    );
    strictEqual(snapshotPoint.entryChain, machine.applied.entryChain);
    deepStrictEqual(snapshotPoint.configuration, CONFIGURATION);
    deepStrictEqual(place.generations, ["1", "2"]);
    await applySome(1)(machine);
    Deno.mkdirSync(join(place.dataDirectory, "state", "10"));
    await machine.releaseGenerations(2);
    deepStrictEqual(place.generations, ["10", "2"], "a newer one may be on its way in");
    strictEqual((await machine.snapshot()).generation, 3);
  });
  deepStrictEqual(place.generations, ["10", "2", "3"]);
  const [folder = ""] = place.liveFolders;
  Deno.removeSync(folder, { recursive: true });
  strictEqual(await place.use({ generation: 2 }), 5);
  deepStrictEqual(place.generations, ["2"], "what the log does not name is gone");
});

Deno.test("A file in memory that is older than the copy is not used", async () => {
  using place = new Place();
  await place.create();
  await place.use({}, applySome(1));
  const [folder = ""] = place.liveFolders;
  const saved = join(place.dataDirectory, "saved");
  for (const suffix of ["", "-wal"]) {
    Deno.copyFileSync(join(folder, `db.sqlite${suffix}`), saved + suffix);
  }
  await place.use({}, async (machine) => {
    await applySome(3)(machine);
    await machine.snapshot();
  });
  for (const suffix of ["", "-wal"]) {
    Deno.copyFileSync(saved + suffix, join(folder, `db.sqlite${suffix}`));
  }
  Deno.removeSync(join(folder, "db.sqlite-shm"));
  strictEqual(await place.use({ generation: 2 }), 5);
});

Deno.test("Files in memory are freed when their data directory is gone", async () => {
  using gone = new Place();
  using place = new Place();
  const { ramDirectory } = place;
  await gone.create();
  await place.create();
  await gone.use({ ramDirectory });
  await place.use({});
  Deno.mkdirSync(join(ramDirectory, "dust-0123456789abcdef"), { mode: 0o700 });
  Deno.mkdirSync(join(ramDirectory, "other"));
  strictEqual(place.liveFolders.length, 4);
  Deno.removeSync(gone.dataDirectory, { recursive: true });
  await place.use({});
  ok(place.logged(/State found in memory/));
  strictEqual(place.liveFolders.length, 3);
});

Deno.test("Disk mode opens the generation itself and syncs it (D3)", async () => {
  using place = new Place();
  await place.create();
  await place.use({ mode: "disk" }, async (machine) => {
    await applySome(3)(machine);
    strictEqual(machine.durableIndex, 1, "a commit under NORMAL is not durable");
    deepStrictEqual(await machine.snapshot(), { ...machine.applied, generation: 1 });
    strictEqual(machine.durableIndex, 4);
    await applySome(1)(machine);
  });
  const machine = await place.open({ mode: "disk" });
  deepStrictEqual([machine.applied.index, machine.durableIndex], [5, 5]);
  await machine.close();
  deepStrictEqual(place.liveFolders, []);
});

Deno.test("Startup fails if the state is missing or belongs to another cluster", async () => {
  using place = new Place();
  await place.create();
  await rejects(place.open({ clusterId: INCARNATION, mode: "disk" }), /belongs to another cluster/);
  await rejects(place.open({ generation: 7 }), FatalError);
  await rejects(place.open({ generation: 7, mode: "disk" }), /7\/db.sqlite is missing/);
});

Deno.test("A state that cannot be opened because of a system error is not reported as corrupt", async () => {
  using place = new Place();
  await place.create();
  const path = join(place.dataDirectory, "state/1/db.sqlite");
  Deno.removeSync(path);
  Deno.mkdirSync(path);
  const message = `Cannot open state ${path}: unable to open database file`;
  await rejects(place.open({ mode: "disk" }), { exitStatus: 74, message });
});

Deno.test("createInitialState() replaces the remains of an unfinished initialization", async () => {
  using place = new Place();
  const folder = join(place.dataDirectory, "state", "1");
  Deno.mkdirSync(folder, { recursive: true });
  Deno.writeTextFileSync(join(folder, "db.sqlite"), "half");
  await place.create();
  strictEqual(await place.use({}), 1);
});

/** Makes a copy that holds the row "right". @returns its path. */
async function copied(place: Place): Promise<string> {
  await place.create();
  await place.use({}, async (machine) => {
    await machine.apply([entry(2, ["CREATE TABLE t(a)", "INSERT INTO t VALUES('right')"])]);
    strictEqual((await machine.snapshot()).generation, 2);
  });
  return join(place.dataDirectory, "state", "2", "db.sqlite");
}

Deno.test("RAM mode reports a corrupt copy when it needs it, but not while the state is in memory", async () => {
  using place = new Place();
  const path = await copied(place);
  await place.use({ generation: 2 });
  await changeBytes(path, "right", "wrong");
  await place.use({ generation: 2 });
  deepStrictEqual(place.damages, []);
  place.losePower();
  await place.use({ generation: 2 });
  strictEqual(place.damages.length, 1);
  match(
    place.damages[0] ?? "",
    /\/state\/2\/db\.sqlite: checksum mismatch: crc32c [0-9a-f]{8} \d+, expected crc32c /,
  );
});

Deno.test("RAM mode uses the file in memory if the copy cannot be opened, then detects and replaces the copy (S3)", async () => {
  using place = new Place();
  await place.create();
  await place.use({}, async (machine) => {
    await machine.apply([entry(2, ["CREATE TABLE t(a)"])]);
    await machine.snapshot();
    await machine.apply([entry(3, ["INSERT INTO t VALUES(1)"])]);
  });
  const copy = join(place.dataDirectory, "state/2/db.sqlite");
  const file = Deno.openSync(copy, { write: true });
  file.writeSync(new Uint8Array(8192).fill(0xff));
  file.close();
  const index = await place.use({ generation: 2 }, async (machine) => {
    match((await machine.scan())?.damage ?? "", /checksum mismatch/);
    await machine.apply([entry(4, ["INSERT INTO t VALUES(2)"])]);
    strictEqual((await machine.snapshot()).generation, 3);
  });
  strictEqual(index, 4);
  // Now the durable copy is the only source.
  place.losePower();
  await rejects(place.open({ generation: 2 }), /state\/2\/db.sqlite: it is corrupt/);
  strictEqual(await place.use({ generation: 3 }), 4);
});

Deno.test("RAM mode reports corruption of the state that a recovered cluster started with (M3)", async () => {
  using old = new Place();
  using place = new Place();
  const from = await copied(old);
  await createRecoveredState({
    from,
    dataDirectory: place.dataDirectory,
    sqliteLibrary: undefined,
    clusterId: CLUSTER_ID,
    genesis: {
      configuration: CONFIGURATION,
      members: NO_MEMBERS,
      foreignKeys: false,
      softLimitSteps: SOFT_LIMIT_STEPS_DEFAULT,
    },
  });
  ok(!existsSync(from), "the source is moved, not copied");
  await changeBytes(join(place.dataDirectory, "state", "1", "db.sqlite"), "right", "wrong");
  strictEqual(await place.use({}), 2);
  strictEqual(place.damages.length, 1);
});

Deno.test("RAM mode reports a malformed checksum and accepts a copy that has none", async () => {
  using place = new Place();
  const path = await copied(place);
  const checksum = path.replace("db.sqlite", "checksum");
  await Deno.writeTextFile(checksum, "");
  place.losePower();
  await place.use({ generation: 2 });
  deepStrictEqual(place.damages, [`${path}: ${checksum} is not a valid checksum file`]);
  await Deno.remove(checksum);
  place.losePower();
  await place.use({ generation: 2 });
  deepStrictEqual(place.damages, []);
});

Deno.test("a corrupt copy is reported before it becomes a live file on disk", async () => {
  using place = new Place();
  const path = await copied(place);
  await changeBytes(path, "right", "wrong");
  await place.use({ generation: 2, mode: "disk" });
  match(place.damages.join(), /checksum mismatch/);
  await place.use({ generation: 2, mode: "disk" });
  deepStrictEqual(place.damages, [], "it is no copy any more");
});

Deno.test("Disk mode frees the file in memory only after verifying the copy on disk", async () => {
  using place = new Place();
  const path = await copied(place);
  const inMemory = place.liveFolders;
  strictEqual(inMemory.length, 1);
  await changeBytes(path, "right", "wrong");
  place.refusesDamage = true;
  await rejects(place.open({ generation: 2, mode: "disk" }), /damaged copy/);
  deepStrictEqual(place.liveFolders, inMemory);
  await place.use({ generation: 2 });
  ok(place.logged(/State found in memory/));
});

Deno.test("a copy that becomes a live file on disk loses its checksum before anything is written to it", async () => {
  using place = new Place();
  const path = await copied(place);
  await place.use({ generation: 2, mode: "disk" }, applySome(1));
  ok(!existsSync(path.replace("db.sqlite", "checksum")));
  place.losePower();
  strictEqual(await place.use({ generation: 2 }), 3);
  deepStrictEqual(place.damages, []);
});

Deno.test("Disk mode rewrites the WAL's content at startup, since a failed sync may have left it only in memory", async () => {
  using place = new Place();
  await place.create();
  const applied = await place.use({ mode: "disk" }, applySome(3));
  const path = join(place.dataDirectory, "state/1/db.sqlite");
  ok(Deno.statSync(`${path}-wal`).size > 0);
  await place.use({ mode: "disk" });
  // Simulate a power failure, which keeps only the data written since.
  Deno.removeSync(`${path}-wal`);
  strictEqual(await place.use({ mode: "disk" }), applied);
});
