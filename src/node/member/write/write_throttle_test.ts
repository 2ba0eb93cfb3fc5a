import { deepStrictEqual, fail, match, ok, rejects, strictEqual } from "node:assert/strict";
import type { OperatingError } from "../../../base/errors/errors.ts";
import { settle } from "../../testing/fakes.ts";
import { WriteThrottle } from "./write_throttle.ts";

const STEP_MS = 10;

interface Entry {
  database: number;
  timeMs: number;
  ranMs: number;
  isAborted: boolean;
  resolve: () => void;
}

/** A writer that runs its log in order, and clients that each send one write after another. */
class Model {
  nowMs = 0;
  isLeading = true;
  /** The time between the writes of a client in database 0 that does not wait for its results. */
  lightWriterMs = NaN;
  log: Entry[] = [];
  /** By database: the finished writes, each with the time of its start and its end. */
  done = new Map<number, { sentMs: number; endedMs: number }[]>();
  refusals: { database: number; error: OperatingError; waitedMs: number }[] = [];
  throttle = new WriteThrottle({
    isLeading: () => this.isLeading,
    isStalled: () => (this.log[0]?.ranMs ?? 0) >= 100,
    isDrained: (database) => this.log.every((entry) => entry.database !== database),
  });

  write(database: number, timeMs: number, { isAborted = false, sizeBytes = 100 } = {}) {
    const propose = () =>
      new Promise<void>((resolve) =>
        this.log.push({ database, timeMs, isAborted, ranMs: 0, resolve })
      );
    return this.throttle.onWork(database)
      ? this.throttle.admit(database, { sizeBytes, isUrgent: () => false }, propose)
      : propose();
  }

  send(database: number, timeMs: number, options = {}) {
    this.write(database, timeMs, options).catch(fail);
  }

  clients(count: number, database: number, timeMs: number, options = {}) {
    const next = (sentMs = this.nowMs): unknown =>
      this.write(database, timeMs, options).then(
        () => this.done.getOrInsert(database, []).push({ sentMs, endedMs: this.nowMs }),
        (error) => this.refusals.push({ database, error, waitedMs: this.nowMs - sentMs }),
      ).then(() => void next());
    for (let client = 0; client < count; client++) next();
  }

  async run(ms: number) {
    for (const endMs = this.nowMs + ms; this.nowMs < endMs;) {
      this.nowMs += STEP_MS;
      if (this.nowMs % this.lightWriterMs === 0) this.send(0, 0);
      while (this.log[0]?.timeMs === 0) this.log.shift()?.resolve();
      const [entry] = this.log;
      if (entry !== undefined && (entry.ranMs += STEP_MS) >= entry.timeMs) {
        const { database, timeMs, isAborted, resolve } = entry;
        this.log.shift();
        this.throttle.onCostlyWork({ database, timeMs, count: isAborted ? 0 : 1 });
        resolve();
      } else if (entry !== undefined && entry.ranMs >= 100) {
        this.throttle.onLongWrite(entry.database);
      }
      this.throttle.poll();
      if (this.nowMs % 50 === 0) this.throttle.tick(this.nowMs);
      for (let turn = 0; turn < 12; turn++) await undefined;
    }
  }

  /** Runs for `ms`. @returns the share of steps with a write of the database, and its longest wait. */
  async measure(database: number, ms: number) {
    this.done.clear();
    await this.run(ms);
    const writes = this.done.get(database) ?? [];
    const waitMs = writes.reduce((most, each) => Math.max(most, each.endedMs - each.sentMs), 0);
    return { share: writes.length * STEP_MS / ms, waitMs };
  }
}

const RUNAWAY = { isAborted: true };

Deno.test("WriteThrottle leaves other databases most of the writer's time, and makes them wait for one slow write at most (A7)", async () => {
  for (const [slowCount, limitMs] of [[1, 5_000], [1, 300], [1, 30_000], [3, 1_000]] as const) {
    const model = new Model();
    model.clients(1, 0, 0);
    for (let database = 1; database <= slowCount; database++) {
      model.clients(6, database, limitMs, RUNAWAY);
    }
    await model.run(30 * slowCount * limitMs);
    const { share, waitMs } = await model.measure(0, 60 * limitMs);
    ok(share >= 0.7 && waitMs <= 1.3 * limitMs, `${[slowCount, limitMs, share, waitMs]}`);
    for (let database = 1; database <= slowCount; database++) ok(model.done.has(database));
  }
});

Deno.test("WriteThrottle also limits writes that are short, but costly together", async () => {
  for (const slowCount of [1, 6]) {
    const model = new Model();
    model.clients(1, 0, 0);
    for (let database = 1; database <= slowCount; database++) model.clients(32, database, 30);
    await model.run(5_000 * slowCount);
    const { share, waitMs } = await model.measure(0, 20_000);
    ok(share >= 0.7 && waitMs <= 100, `${[slowCount, share, waitMs]}`);
  }
});

Deno.test("WriteThrottle protects a slow database from a much slower one", async () => {
  const model = new Model();
  model.clients(1, 1, 50);
  model.clients(6, 2, 5_000, RUNAWAY);
  await model.run(40_000);
  const { share } = await model.measure(1, 200_000);
  ok(share * 50 / STEP_MS >= 0.7, `${share}`);
  ok(model.done.has(2));
});

Deno.test("WriteThrottle keeps the writer busy, and refuses nothing, if only slow databases have work (A7)", async () => {
  for (
    const [databases, timeMs] of [[[1], 5_000], [[1], 50], [[1, 2], 1_000], [[1, 2], 50]] as const
  ) {
    const model = new Model();
    for (const database of databases) model.clients(8, database, timeMs, RUNAWAY);
    await model.run(20 * timeMs + 1_000);
    await model.measure(1, 100 * timeMs);
    const counts = databases.map((database) => model.done.get(database)?.length ?? 0);
    ok(counts.every((count) => count * databases.length >= 90), `${timeMs}: ${counts}`);
    deepStrictEqual(model.refusals, []);
  }
});

Deno.test("WriteThrottle makes a database that begins to write wait for one runaway write only", async () => {
  const model = new Model();
  model.clients(6, 1, 5_000, RUNAWAY);
  await model.run(61_000);
  model.clients(1, 0, 0);
  ok((await model.measure(0, 60_000)).waitMs <= 5_100);
});

Deno.test("WriteThrottle refuses no write of a client whose long writes succeed one after another", async () => {
  const model = new Model();
  model.clients(1, 1, 0);
  model.clients(1, 0, 120_000);
  await model.run(600_000);
  deepStrictEqual([model.refusals, model.done.get(0)?.length], [[], 4]);
});

Deno.test("WriteThrottle lets a database write at full speed again some time after its slow write", async () => {
  const model = new Model();
  model.clients(1, 0, 0);
  const slow = model.write(1, 1_000);
  await model.run(1_100);
  await slow;
  model.clients(4, 1, 0);
  strictEqual((await model.measure(1, 3_000)).share, 0);
  await model.run(1_000);
  ok((await model.measure(1, 3_000)).share <= 1);
  await model.run(6_000);
  strictEqual((await model.measure(1, 1_000)).share, 4);
});

/** A job that makes one write of 0.5 s in each tenant. @returns the longest wait of a small write in each. */
async function waitAfterJob(model: Model, tenantCount: number, { rounds = 1 } = {}) {
  const tenants = Array.from({ length: tenantCount }, (_, at) => at + 1);
  for (const tenant of tenants) {
    for (let round = 0; round < rounds; round++) {
      let isDone = false;
      model.write(tenant, 500).then(() => isDone = true, fail);
      while (!isDone) await model.run(STEP_MS);
    }
  }
  const startMs = model.nowMs;
  const ends = Promise.all(tenants.map((tenant) => model.write(tenant, 0).then(() => model.nowMs)));
  ends.catch(() => {});
  await model.run(30_000);
  return Math.max(...await ends) - startMs;
}

Deno.test("WriteThrottle makes a tenant wait only for its own debt (A7)", async () => {
  for (const rounds of [1, 2]) {
    const model = new Model();
    model.clients(1, 0, 0);
    const waitMs = await waitAfterJob(model, 100, { rounds });
    // The model takes a step for each of the 100 small writes.
    ok(waitMs <= 4 * 500 + 100 * STEP_MS, `${[rounds, waitMs]}`);
  }
});

Deno.test("WriteThrottle lets a tenant write soon after one slow write, if the others leave the writer idle (A7)", async () => {
  const model = Object.assign(new Model(), { lightWriterMs: 100 });
  model.send(1, 5_000);
  await model.run(5_000);
  model.clients(1, 1, 0);
  const { share, waitMs } = await model.measure(1, 10_000);
  ok(share >= 0.4 && waitMs <= 200, `${[share, waitMs]}`);
  ok(await waitAfterJob(Object.assign(new Model(), { lightWriterMs: 100 }), 40) <= 1_000);
});

Deno.test("WriteThrottle protects a client that writes rarely from repeated slow writes", async () => {
  for (const options of [{}, RUNAWAY]) {
    const model = Object.assign(new Model(), { lightWriterMs: 100 });
    model.clients(2, 1, 1_000, options);
    await model.run(10_000);
    await model.measure(1, 100_000);
    const count = model.done.get(1)?.length ?? 0;
    ok(count >= 15 && count <= 25, `${count}`);
  }
});

Deno.test("WriteThrottle ignores costly writes within the allowance", async () => {
  const model = new Model();
  model.clients(1, 0, 0);
  for (let round = 0; round < 20; round++) {
    model.send(1, 90);
    await model.run(100);
    strictEqual(model.throttle.onWork(1), false);
    await model.run(500);
  }
});

Deno.test("WriteThrottle refuses a write that gets no turn before a follower would give it up (A7)", async () => {
  const model = new Model();
  model.clients(1, 0, 0);
  model.clients(6, 1, 5_000, RUNAWAY);
  await model.run(120_000);
  ok(model.refusals.length > 0);
  for (const { database, error, waitedMs } of model.refusals) {
    deepStrictEqual([database, error.code], [1, "overloaded"]);
    match(error.message, /throttled because its writes are slow, and this one got no turn/);
    ok(waitedMs >= 24_900 && waitedMs < 26_000, `${waitedMs}`);
  }
  strictEqual(model.throttle.refusedCount, model.refusals.length);
});

async function inDebt() {
  const model = new Model();
  model.clients(1, 0, 0);
  model.send(1, 1_000);
  await model.run(1_100);
  return model;
}

Deno.test("WriteThrottle refuses at once when too many writes of one database wait", async () => {
  for (const [count, sizeBytes] of [[1_024, 1], [2, 32 * 1024 * 1024]] as const) {
    const model = await inDebt();
    for (let at = 0; at < count; at++) model.send(1, 0, { sizeBytes });
    strictEqual(model.throttle.waitingCount, count);
    await rejects(model.write(1, 0), { code: "overloaded", message: /of them are waiting/ });
  }
});

Deno.test("WriteThrottle sends its waiters to the next leader, and lets those of a dropped database go on", async () => {
  const model = await inDebt();
  const waiting = model.write(1, 0);
  ok(model.throttle.holdsWritesOf(1));
  model.isLeading = false;
  model.throttle.poll();
  await rejects(waiting, { code: "not_leader" });
  model.isLeading = true;
  model.send(1, 0);
  const isProposed = () => model.log.some(({ database }) => database === 1);
  ok(!isProposed());
  model.throttle.forget(1);
  await settle();
  ok(isProposed() && !model.throttle.holdsWritesOf(1));
});
