import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors.ts";
import { type LogIndex, logIndex, nodeId } from "../../../base/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { EntryStatus } from "../../ports/crash_records.ts";
import { asNodeParts } from "../../testing/exposed_node.ts";
import { settle } from "../../testing/fakes.ts";
import { ASK_INTERVAL_MS, SILENT_LEADER_MS, WaitingFollower } from "./waiting_follower.ts";

const ENTRY = logIndex(7);
const TICK_MS = 50;

/** A follower that waits for the decision on `ENTRY`. A `silent` leader lacks the status call. */
class Follower {
  readonly counts = { questions: 0, snapshots: 0 };
  /** The barriers requested, for the test to settle. */
  readonly barriers: PromiseWithResolvers<LogIndex>[] = [];
  readonly waiting: WaitingFollower;
  readonly #clock = new FakeClock();

  constructor(leader: EntryStatus["state"] | "silent", featureLevel = 1) {
    const state = { wantsSnapshot: false };
    const requestSnapshot = (): void => {
      if (!state.wantsSnapshot) this.counts.snapshots += 1;
      state.wantsSnapshot = true;
    };
    const node = { leaderId: nodeId(2), featureLevel, requestSnapshot, pollDecision: () => {} };
    this.waiting = new WaitingFollower({
      ...asNodeParts(node),
      clock: this.#clock,
      askEntryStatus: () => {
        this.counts.questions += 1;
        return leader === "silent"
          ? Promise.reject(new OperatingError("not_ready", "no answer"))
          : Promise.resolve({ state: leader, ledTerms: [] });
      },
      leaderBarrier: () => {
        const barrier = Promise.withResolvers<LogIndex>();
        this.barriers.push(barrier);
        return barrier.promise;
      },
      onFatal: (error) => {
        throw error;
      },
    });
  }

  async wait(durationMs: number, { isPoison } = { isPoison: false }): Promise<this> {
    for (let ms = 0; ms < durationMs; ms += TICK_MS) {
      this.waiting.onWaiting(ENTRY, { isPoison });
      await settle();
      this.#clock.advance(TICK_MS);
    }
    return this;
  }

  hasLeaderRun(searchedIndex: number): boolean {
    return this.waiting.hasLeaderRun(ENTRY, logIndex(searchedIndex));
  }
}

Deno.test("WaitingFollower asks its leader soon, then at an interval, and runs nothing on its word alone (A4)", async () => {
  const follower = await new Follower("applied").wait(TICK_MS);
  strictEqual(follower.counts.questions, 0, "a decision may be in flight");
  await follower.wait(TICK_MS);
  strictEqual(follower.counts.questions, 1);
  const { questions } = (await follower.wait(4 * ASK_INTERVAL_MS)).counts;
  await follower.wait(4 * ASK_INTERVAL_MS);
  deepStrictEqual(follower.counts, { questions: questions + 4, snapshots: 0 });
  deepStrictEqual([follower.barriers.length, follower.hasLeaderRun(1000)], [0, false]);
});

Deno.test("WaitingFollower runs an entry under an old leader once the log has no decision up to a second barrier (A4, F3)", async () => {
  const follower = await new Follower("silent").wait(ASK_INTERVAL_MS);
  strictEqual(follower.barriers.length, 1, "the second must follow the first's result");
  follower.barriers[0]?.resolve(logIndex(8));
  await follower.wait(ASK_INTERVAL_MS);
  ok(!follower.hasLeaderRun(9), "an abort may follow the first barrier");
  follower.barriers[1]?.resolve(logIndex(10));
  await settle();
  deepStrictEqual([follower.hasLeaderRun(9), follower.hasLeaderRun(10)], [false, true]);
  ok(!follower.waiting.hasLeaderRun(logIndex(8), logIndex(10)), "another entry");
});

Deno.test("WaitingFollower starts again with two barriers when the second fails (A4)", async () => {
  const follower = await new Follower("silent").wait(ASK_INTERVAL_MS);
  follower.barriers[0]?.resolve(logIndex(8));
  await settle();
  follower.barriers[1]?.reject(new OperatingError("not_leader", "leader not found"));
  await follower.wait(ASK_INTERVAL_MS);
  follower.barriers[2]?.resolve(logIndex(12));
  await settle();
  deepStrictEqual([follower.barriers.length, follower.hasLeaderRun(1000)], [4, false]);
});

Deno.test("WaitingFollower requests no barrier at a feature level that no old leader has (A4, F1)", async () => {
  const follower = await new Follower("silent", 2).wait(4 * ASK_INTERVAL_MS);
  deepStrictEqual([follower.barriers.length, follower.counts.questions > 1], [0, true]);
});

Deno.test("WaitingFollower requests a snapshot from a leader that has applied its poison entry or is silent (A4b)", async () => {
  const snapshots = async (follower: Follower, durationMs: number): Promise<number> =>
    (await follower.wait(durationMs, { isPoison: true })).counts.snapshots;
  strictEqual(await snapshots(new Follower("applied"), 4 * ASK_INTERVAL_MS), 1);
  strictEqual(await snapshots(new Follower("unapplied"), 2 * SILENT_LEADER_MS), 0);
  strictEqual(await snapshots(new Follower("silent"), SILENT_LEADER_MS), 0);
  strictEqual(await snapshots(new Follower("silent"), 2 * SILENT_LEADER_MS), 1);
});
