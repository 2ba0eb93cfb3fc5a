/**
 * Tests when maintenance is due: on the leader, at the first write of a new period, regardless of
 * when the node started.
 */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { type ErrorCode, OperatingError } from "../../base/errors/errors.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { optimize } from "./tasks.ts";
import { MaintenanceScheduler, type MaintenanceSource } from "./scheduler.ts";

const HOUR_MS = 3_600_000;
const LOOK_MS = 10_000;

/** A node with a daily VACUUM, and a database with many free pages. */
class Fixture implements MaintenanceSource {
  readonly #clock = new FakeClock();
  readonly #stop = new AbortController();
  readonly #running: Promise<void>;
  readonly maintenance: MaintenanceScheduler;
  readonly lines: string[] = [];
  readonly written: string[] = [];
  freePages = 50;
  leads = true;
  failure: ErrorCode | undefined;
  #writtenMs: number;

  constructor(openedMs: number) {
    this.#writtenMs = openedMs;
    this.maintenance = new MaintenanceScheduler({
      vacuumMs: 24 * HOUR_MS,
      optimizeMs: 0,
      clock: this.#clock,
      logger: new Logger({
        level: "WARN",
        format: "text",
        component: "test",
        sink: (line) => void this.lines.push(line),
        wallClockMs: () => 0,
      }),
    });
    this.#running = this.maintenance.run(this, { openedMs, stop: this.#stop.signal });
  }

  writtenMs(): number {
    return this.#writtenMs;
  }

  isLeading(): boolean {
    return this.leads;
  }

  read(): ReturnType<MaintenanceSource["read"]> {
    return Promise.resolve([[[this.freePages]], [[1000]]]);
  }

  write(statements: readonly string[]): Promise<void> {
    if (this.failure !== undefined) {
      return Promise.reject(new OperatingError(this.failure, "no room"));
    }
    this.written.push(...statements);
    return Promise.resolve();
  }

  /** Advances the time, then simulates a write. @returns the number of VACUUM runs so far. */
  async after(hours: number): Promise<number> {
    this.#writtenMs += hours * HOUR_MS;
    this.#clock.advance(hours * HOUR_MS + LOOK_MS);
    for (let turn = 0; turn < 10; turn++) await Promise.resolve();
    return this.written.length;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#stop.abort();
    this.#clock.advance(LOOK_MS);
    await this.#running;
  }
}

/** Noon on an arbitrary day. */
const NOON_MS = 20_000.5 * 24 * HOUR_MS;

Deno.test("MaintenanceScheduler.run() runs a job once a day, at the day's first write", async () => {
  await using fixture = new Fixture(NOON_MS);
  const counts = [];
  for (const hours of [0, 11, 2, 20, 4, 72, 1]) counts.push(await fixture.after(hours));
  deepStrictEqual(counts, [0, 0, 1, 1, 2, 3, 3]);
  deepStrictEqual(fixture.written, ["VACUUM", "VACUUM", "VACUUM"]);
  match(fixture.maintenance.metricsText(), /job="vacuum",outcome="done"\} 3/);
});

Deno.test("MaintenanceScheduler.run() does not skip a day that began while the node was down", async () => {
  // It compares the last write before the shutdown with the first write after it.
  await using fixture = new Fixture(NOON_MS);
  strictEqual(await fixture.after(13), 1);
});

Deno.test("MaintenanceScheduler.run() skips an empty database, one with little to gain, and another leader's work", async () => {
  await using fresh = new Fixture(0);
  strictEqual(await fresh.after(NOON_MS / HOUR_MS), 0);
  deepStrictEqual(Object.keys(fresh.maintenance.status().auto_vacuum ?? {}), ["next_vacuum_after"]);
  fresh.freePages = 49;
  strictEqual(await fresh.after(24), 0);
  fresh.freePages = 50;
  fresh.leads = false;
  strictEqual(await fresh.after(24), 0);
  fresh.leads = true;
  strictEqual(await fresh.after(1), 0);
  strictEqual(await fresh.after(24), 1);
});

Deno.test("MaintenanceScheduler.run() retries a failed job three hours later", async () => {
  await using fixture = new Fixture(NOON_MS);
  fixture.failure = "disk_full";
  strictEqual(await fixture.after(13), 0);
  strictEqual(fixture.lines.length, 1);
  match(
    fixture.lines.join(),
    /Periodic maintenance failed; will retry job=vacuum reason="no room"/,
  );
  fixture.failure = undefined;
  strictEqual(await fixture.after(2), 0);
  strictEqual(await fixture.after(1), 1);
});

Deno.test("optimize() skips tables that are slow to count, and continues after a failure", async () => {
  const written: string[] = [];
  const tables = ["odd", "large", "small"].map((name) => ["main", name, "table"]);
  const answers = [tables, [["large", "i"]], undefined];
  const done = optimize({
    read: ([first = ""]) =>
      Promise.resolve(/count/.test(first) ? [/large/.test(first) ? undefined : [[5]]] : answers),
    write: ([limit = "", analyze = ""]) => {
      if (/odd/.test(analyze)) return Promise.reject(new OperatingError("conflict", "odd"));
      written.push(limit, analyze);
      return Promise.resolve();
    },
  }, new AbortController().signal);
  await rejects(done, /odd/);
  deepStrictEqual(written, ["PRAGMA analysis_limit=2000", 'ANALYZE main."small"']);
});
