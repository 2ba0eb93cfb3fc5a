/**
 * Tests which timestamped backups are deleted, with automatic backups to a real directory.
 */
import { deepStrictEqual, match, ok, strictEqual, throws } from "node:assert/strict";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { AutoBackup } from "./auto_backup.ts";
import { FolderStorage } from "./folder_storage.ts";
import { parseBackupSettings } from "./settings.ts";
import { sourceOf } from "./testing/settings_source.ts";
import { type SaveOptions, TransientStorageError } from "./storage.ts";

const HOUR_MS = 3_600_000;

class TemporaryFolder implements Disposable {
  readonly path = Deno.makeTempDirSync();

  file(name: string): string {
    return `${this.path}/${name}`;
  }

  [Symbol.dispose](): void {
    Deno.removeSync(this.path, { recursive: true });
  }
}

/** Calls `before` ahead of each operation, such as "remove NAME", so that a test can fail it. */
class FaultyFolder extends FolderStorage {
  before: (operation: string) => void = () => {};

  override async save(content: ReadableStream<Uint8Array>, options: SaveOptions): Promise<number> {
    this.before(`save ${options.name}`);
    return await super.save(content, options);
  }

  override async read(options: SaveOptions): Promise<ReadableStream<Uint8Array>> {
    this.before(`read ${options.name}`);
    return await super.read(options);
  }

  override async list(): Promise<readonly string[]> {
    this.before("list");
    return await super.list();
  }

  override async remove(options: SaveOptions): Promise<void> {
    this.before(`remove ${options.name}`);
    await super.remove(options);
  }
}

/** A node that takes a backup named "db" when the test says so. */
class Leader extends FakeClock {
  readonly storage: FaultyFolder;
  readonly autoBackup: AutoBackup;
  readonly lines: string[] = [];
  readonly #clusterId: string;
  #wallMs = 0;
  #index = 0;
  #onSleep = (): void => {};

  constructor({ path }: TemporaryFolder, cluster: string, fields: object) {
    super();
    this.#clusterId = cluster.repeat(32);
    const settings = parseBackupSettings(sourceOf(fileWith(fields), {}));
    this.storage = new FaultyFolder(
      { type: "file", folder: path, name: "db" },
      { nodeId: "1", fileSystem: new DenoFileSystem(), assertFreeSpace: () => undefined },
    );
    const sink = (line: string): void => void this.lines.push(line);
    const logger = new Logger({
      level: "WARN",
      format: "text",
      component: "test",
      sink,
      wallClockMs: () => 0,
    });
    this.autoBackup = new AutoBackup({ settings, storage: this.storage, clock: this, logger });
  }

  override sleep(): Promise<void> {
    return Promise.resolve(this.#onSleep());
  }

  /** Attempts one backup at each of the hours of 1 January 1970. */
  async backUpAt(...hours: number[]): Promise<void> {
    const stop = new AbortController();
    this.#onSleep = () => {
      const hour = hours.shift();
      if (hour === undefined) stop.abort();
      else this.#wallMs = hour * HOUR_MS;
    };
    await this.autoBackup.run({
      clusterId: this.#clusterId,
      nowMs: () => this.#wallMs,
      writtenIndex: () => Promise.resolve(this.#index + 1),
      backup: () =>
        Promise.resolve({
          content: new Blob(["x"]).stream(),
          sizeBytes: 1,
          stateIndex: ++this.#index,
        }),
    }, stop.signal);
  }

  fail(operation: RegExp, error = new Error("injected")): void {
    this.storage.before = (each) => {
      if (operation.test(each)) throw error;
    };
  }
}

function fileWith(fields: object): string {
  const sub = { dir: "/unused", name: "db" };
  return JSON.stringify({
    version: 1,
    type: "file",
    interval: "1h",
    timestamp: true,
    sub,
    ...fields,
  });
}

function nameAt(hour: number): string {
  return `19700101${String(hour).padStart(2, "0")}0000_db`;
}

/** The backups of these hours, with their owner marks. */
function marked(...hours: number[]): string[] {
  return hours.flatMap((hour) => [nameAt(hour), `${nameAt(hour)}.cluster`]);
}

function assertHolds({ path }: TemporaryFolder, names: readonly string[]): void {
  deepStrictEqual([...Deno.readDirSync(path)].map(({ name }) => name).sort(), names.toSorted());
}

Deno.test("retention keeps the newest backup, and every backup that either rule keeps", async () => {
  const cases = [
    [{ keep_last: 1 }, [20]],
    [{ keep_last: 3 }, [17, 18, 20]],
    [{ keep_last: 9 }, [1, 2, 17, 18, 20]],
    [{ keep_within: "1s" }, [20]],
    [{ keep_within: "2h" }, [18, 20]],
    [{ keep_last: 2, keep_within: "3h" }, [17, 18, 20]],
    [{ keep_last: 4, keep_within: "2h" }, [2, 17, 18, 20]],
  ] as const;
  for (const [retention, kept] of cases) {
    using folder = new TemporaryFolder();
    await new Leader(folder, "a", { retention }).backUpAt(1, 2, 17);
    const next = new Leader(folder, "a", { retention });
    await next.backUpAt(18, 20);
    assertHolds(folder, marked(...kept));
    deepStrictEqual(next.lines, []);
  }
});

Deno.test("retention spares other clusters' backups, copies set aside, and names of another pattern", async () => {
  using folder = new TemporaryFolder();
  const retention = { keep_last: 2 };
  await new Leader(folder, "a", { retention }).backUpAt(1, 2);
  await new Leader(folder, "a", { timestamp: false }).backUpAt(3);
  // The new cluster sets the old one's backup aside, and later starts to use timestamps.
  await new Leader(folder, "b", { timestamp: false }).backUpAt(4);
  await new Leader(folder, "b", {}).backUpAt(5);
  const others = [
    `${nameAt(0)}2`,
    "19700101000000_a_db",
    "19691399000000_db",
    "19690230000000_db",
    `0${nameAt(0)}`,
  ]
    .flatMap((name) => [name, `${name}.cluster`]);
  for (const name of others) Deno.writeTextFileSync(folder.file(name), "b".repeat(32));
  await new Leader(folder, "b", { retention }).backUpAt(6, 7, 8, 9);
  assertHolds(folder, [...marked(1, 2, 8, 9), nameAt(4), nameAt(5), "db", "db.cluster", ...others]);
});

Deno.test("retention deletes backups in the order in which they were taken, after the clock was set back", async () => {
  for (const retention of [{ keep_last: 3 }, { keep_within: "90m" }]) {
    using folder = new TemporaryFolder();
    await new Leader(folder, "a", { retention }).backUpAt(22, 23);
    const next = new Leader(folder, "a", { retention });
    await next.backUpAt(1);
    const notes = [22, 23].map((hour) => `${nameAt(hour)}.before-19700101010000`);
    assertHolds(folder, [...marked(1, 22, 23), ...notes]);
    await next.backUpAt(2, 3, 4, 5, 5.5, 6);
    const names = [...Deno.readDirSync(folder.path)].map(({ name }) => name.slice(8, 12));
    deepStrictEqual([...new Set(names)].sort(), ["0500", "0530", "0600"]);
  }
});

Deno.test("a backup does not take the name of one from before the clock was set back", async () => {
  using folder = new TemporaryFolder();
  await new Leader(folder, "a", {}).backUpAt(2, 1, 2);
  const note = `${nameAt(2)}.before-19700101010000`;
  assertHolds(folder, [nameAt(1), nameAt(2), note, "19700101020001_db"]);
});

Deno.test("retention spares a backup that a new leader stores meanwhile", async () => {
  using folder = new TemporaryFolder();
  const leader = new Leader(folder, "a", { retention: { keep_last: 1 } });
  leader.storage.before = (operation) => {
    if (operation !== `save ${nameAt(1)}`) return;
    for (const name of marked(2)) Deno.writeTextFileSync(folder.file(name), "a".repeat(32));
  };
  await leader.backUpAt(1);
  assertHolds(folder, marked(1, 2));
});

Deno.test("retention deletes nothing after a failed backup, and does not count one as kept", async () => {
  using folder = new TemporaryFolder();
  const leader = new Leader(folder, "a", { retention: { keep_last: 2, keep_within: "1h" } });
  await leader.backUpAt(1, 2);
  leader.fail(/^save .*db$/);
  await leader.backUpAt(10, 11);
  assertHolds(folder, [...marked(1, 2), `${nameAt(10)}.cluster`, `${nameAt(11)}.cluster`]);
  leader.fail(/never/);
  await leader.backUpAt(12);
  assertHolds(folder, marked(2, 12));
});

Deno.test("retention deletes nothing if the storage has lost the new backup", async () => {
  using folder = new TemporaryFolder();
  const leader = new Leader(folder, "a", { retention: { keep_last: 1 } });
  await leader.backUpAt(1);
  leader.storage.before = (operation) => {
    if (operation === "list") Deno.removeSync(folder.file(nameAt(2)));
  };
  await leader.backUpAt(2);
  assertHolds(folder, [...marked(1), `${nameAt(2)}.cluster`]);
  match(leader.lines.join(), /the storage does not list 19700101020000_db/);
});

Deno.test("a failure of retention is logged and counted, fails no backup, and is made up for later", async () => {
  const transient = new TransientStorageError("injected");
  const cases = [
    [/^list/, undefined, marked(1, 2, 3), "cannot delete old backups"],
    [/^remove .*010000_db$/, undefined, marked(1, 3), `cannot delete ${nameAt(1)}`],
    [/^remove .*010000_db$/, transient, marked(1, 2, 3), "cannot delete old backups"],
    [
      /^remove .*010000_db.cluster/,
      undefined,
      [`${nameAt(1)}.cluster`, ...marked(3)],
      `cannot delete ${nameAt(1)}`,
    ],
    [
      /^read .*020000_db.cluster/,
      undefined,
      marked(2, 3),
      `cannot read the owner mark of ${nameAt(2)}`,
    ],
    [/^save .*cluster/, undefined, [nameAt(3)], `cannot mark ${nameAt(3)} for later deletion`],
  ] as const;
  for (const [operation, error, left, context] of cases) {
    using folder = new TemporaryFolder();
    await new Leader(folder, "a", { retention: { keep_last: 2 } }).backUpAt(1, 2);
    const leader = new Leader(folder, "a", { retention: { keep_last: 1 } });
    const retentionStatus = (): Record<string, unknown> =>
      Object(leader.autoBackup.status().retention);
    leader.fail(operation, error);
    await leader.backUpAt(3);
    assertHolds(folder, left);
    strictEqual(leader.autoBackup.status().last_error, "");
    strictEqual(retentionStatus().last_error, `${context}: injected`);
    ok(leader.lines.length === 1 && leader.lines[0]?.includes(context), leader.lines.join());
    match(leader.autoBackup.metricsText(), /"saved"} 1\n.*"failed"} 0\n[^]*_failures_total 1\n/);
    leader.fail(/never/);
    await leader.backUpAt(4);
    const unmarked = left.length === 1 ? left : [];
    assertHolds(folder, [...unmarked, ...marked(4)]);
    const deleted = 3 - unmarked.length;
    deepStrictEqual(retentionStatus(), { deleted, failures: 1, keep_last: 1, last_error: "" });
  }
});

Deno.test("parseBackupSettings() rejects invalid retention", () => {
  const cases = [
    [{ retention: { keep_last: 3 }, timestamp: false }, /retention needs "timestamp": true$/],
    [{ retention: 3 }, /retention must be a JSON object$/],
    [{ retention: {} }, /retention must have keep_last, keep_within or both$/],
    [{ retention: { keep_last: 1, keep_witin: "9h" } }, /unknown key "keep_witin" in retention/],
    ...[0, -1, 1.5, "3", null].map((count) =>
      [{ retention: { keep_last: count } }, /keep_last must be a whole number/] as const
    ),
    ...["7d", "0", "-1h", "", 24].map((age) =>
      [{ retention: { keep_within: age } }, /keep_within must be a duration/] as const
    ),
  ] as const;
  for (const [fields, reason] of cases) {
    throws(() => parseBackupSettings(sourceOf(fileWith(fields), {})), reason);
  }
});

Deno.test("retention does not count a jump of the time by a year", async () => {
  using folder = new TemporaryFolder();
  const leader = new Leader(folder, "a", { retention: { keep_within: "3h" } });
  const backupCount = (): number => [...Deno.readDirSync(folder.path)].length / 2;
  await leader.backUpAt(1, 2, 3, 8_763, 8_764);
  deepStrictEqual(backupCount(), 5);
  await leader.backUpAt(8_767);
  deepStrictEqual(backupCount(), 2);
});
