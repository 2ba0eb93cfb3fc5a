/**
 * The history under random writes, loads, elections, restarts, failing uploads and lost files, over
 * weeks. After each check of the storage, /status must offer exactly what can be restored.
 *
 * TEST_HISTORY_SEEDS sets the number of seeds.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { messageOf } from "../../../src/base/errors/errors.ts";
import { testSeed } from "../../../src/base/testing/seed.ts";
import { isPastEnd, type RestorePlan } from "../../../src/services/history/restore_plan.ts";
import { A, B, link } from "../../../src/services/history/testing/named_files.ts";
import { SeededRandom } from "../../harnesses/raft_chaos/random.ts";
import { DAY_MS, ModelCluster, RETENTION_MS, START_MS } from "./model_cluster.ts";

const SEED_COUNT = Number(Deno.env.get("TEST_HISTORY_SEEDS") ?? 6);
const ROUNDS = 20;
const STEPS = 10;

/** Longer than a request and the pause between two checks; and than all retries. */
const CHECK_MS = 4_000;
const HEALING_MS = 20_000;

class Run {
  readonly #cluster = new ModelCluster();
  readonly #random: SeededRandom;
  /** Without losses, every moment of the retention period must stay restorable. */
  readonly #hasLosses: boolean;
  #firstOfferedMs = Infinity;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    this.#hasLosses = seed % 3 !== 0;
  }

  async run(): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    const { storage, clock } = cluster;
    for (const at of [0, 1, 2]) await cluster.start(at);
    cluster.elect(random.below(3));
    for (let round = 0; round < ROUNDS; round++) {
      const failureRate = random.pick([0, 0, 0.3, 1]);
      storage.faultOf = () =>
        random.chance(failureRate) ? random.pick(["refused", "unconfirmed"] as const) : undefined;
      storage.delay = () => random.chance(0.3) ? clock.sleep(random.below(600)) : undefined;
      for (let step = 0; step < STEPS; step++) await this.#step();
      // The files stay as they are, so that the check is not outdated when it is judged.
      storage.faultOf = () => "refused";
      storage.delay = () => undefined;
      await cluster.pass(CHECK_MS);
      await this.#assertOffers({ isHealed: false });
      if (random.chance(0.3)) await this.#assertConfirmation();
      if (random.chance(0.6)) await this.#assertHeals();
      clock.advance(random.below(3 * DAY_MS));
    }
    if (!this.#hasLosses) {
      deepStrictEqual(
        cluster.errors.filter((line) => /is missing|are missing|not see/.test(line)),
        [],
      );
    }
  }

  async #step(): Promise<void> {
    const [cluster, random] = [this.#cluster, this.#random];
    for (let count = random.below(3); count > 0; count--) cluster.write();
    if (random.chance(0.08)) cluster.elect(random.below(3));
    if (random.chance(0.05)) await cluster.start(random.below(3));
    if (random.chance(0.2)) cluster.compact({ isForced: this.#hasLosses && random.chance(0.2) });
    // Enough segments for a merge.
    for (let count = random.chance(0.005) ? 150 : 0; count > 0; count--) {
      cluster.write();
      await cluster.pass(500);
    }
    if (this.#hasLosses && random.chance(0.04)) await cluster.load();
    if (this.#hasLosses && random.chance(0.08)) {
      const share = random.pick([0.05, 0.05, 0.3, 1]);
      const { files } = cluster.storage;
      for (const name of files.keys()) if (random.chance(share)) files.delete(name);
    }
    await cluster.pass(random.below(1_000));
  }

  async #assertOffers({ isHealed }: { readonly isHealed: boolean }): Promise<void> {
    const cluster = this.#cluster;
    const { oldestMs, newestMs, otherPeriods } = cluster.leader.health();
    const periods = newestMs === 0 ? [] : [{ startMs: oldestMs, endMs: newestMs }, ...otherPeriods];
    const edges = periods.flatMap(({ startMs, endMs }) => [startMs, endMs]);
    ok(edges.every((timeMs) => timeMs >= START_MS && timeMs <= cluster.nowMs), "a wrong date");
    const planAt = await cluster.planner();
    const moments = [...edges, ...cluster.writes.map(({ timeMs }) => timeMs)];
    for (const timeMs of moments.flatMap((each) => [each - 1, each, each + 1])) {
      const isOffered = periods.some(({ startMs, endMs }) => startMs <= timeMs && timeMs <= endMs);
      const plan = unlessRefused(() => planAt(timeMs));
      // Expired files may outlast their offer while the storage fails.
      if (isOffered || isHealed) strictEqual(plan !== undefined, isOffered, `offer of ${timeMs}`);
      if (plan && (edges.includes(timeMs) || this.#random.chance(4 / moments.length))) {
        strictEqual(
          await cluster.replay(plan, timeMs),
          cluster.stateAt(timeMs),
          `state at ${timeMs}`,
        );
      }
    }
  }

  /** What a restore into the cluster asks for, through any node. */
  async #assertConfirmation(): Promise<void> {
    const cluster = this.#cluster;
    const isFailing = this.#random.chance(0.5);
    cluster.storage.faultOf = () => isFailing ? "refused" : undefined;
    cluster.write();
    const confirming = cluster.node(this.#random.below(3)).confirm(
      cluster.writes.at(-1)?.index ?? 0,
    );
    while (await Promise.race([confirming, Promise.resolve(null)]) === null) await cluster.pass(1);
    const failure = await confirming;
    if (failure !== undefined) return ok(isFailing || this.#hasLosses, failure);
    const { nowMs } = cluster;
    strictEqual(
      await cluster.replay((await cluster.planner())(nowMs), nowMs),
      cluster.stateAt(nowMs),
    );
  }

  async #assertHeals(): Promise<void> {
    const cluster = this.#cluster;
    cluster.storage.faultOf = () => undefined;
    await cluster.pass(HEALING_MS);
    await this.#assertOffers({ isHealed: true });
    const lastMs = cluster.writes.at(-1)?.timeMs ?? 0;
    for (const at of [0, 1, 2]) {
      const { lastError, lagMs, newestMs } = cluster.node(at).health();
      deepStrictEqual([lastError, lagMs, newestMs], ["", 0, lastMs]);
    }
    ok(cluster.storage.files.has(link(A, B).name), "no link to the predecessor");
    const { oldestMs } = cluster.leader.health();
    this.#firstOfferedMs = Math.min(this.#firstOfferedMs, oldestMs);
    const cutoffMs = lastMs - RETENTION_MS;
    ok(
      this.#hasLosses || oldestMs <= Math.max(cutoffMs, this.#firstOfferedMs),
      "deleted too early",
    );
    const { bases } = (await cluster.planner())(lastMs).history;
    ok(bases.filter(({ timeMs }) => timeMs < cutoffMs - DAY_MS).length <= 1, "not deleted");
  }
}

/** The command refuses a moment past the end, or warns, unless the cluster confirms it. */
function unlessRefused(plan: () => RestorePlan): RestorePlan | undefined {
  try {
    const made = plan();
    return isPastEnd(made) ? undefined : made;
  } catch (error) {
    if (/the nearest that work|no base copy|several clusters.*: $/.test(messageOf(error))) {
      return undefined;
    }
    throw error;
  }
}

Deno.test("every moment that the status offers restores to its state, and any other is refused", async () => {
  const failures: string[] = [];
  for (let count = 0, seed = testSeed(); count < SEED_COUNT; count++, seed++) {
    await new Run(seed).run().catch((error) => failures.push(`TEST_SEED=${seed}: ${error.stack}`));
  }
  strictEqual(failures.length, 0, failures.join("\n"));
});
