import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex, nodeId } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { EntryStatus } from "../../ports/crash_records.ts";
import { asNodeParts } from "../../testing/exposed_node.ts";
import { settle } from "../../testing/fakes.ts";
import { ASK_INTERVAL_MS, SILENT_LEADER_MS, WaitingFollower } from "./waiting_follower.ts";

const ENTRY = logIndex(7);
const TICK_MS = 50;

/** A follower that waits for the decision on `ENTRY`. */
class Follower {
  readonly counts = { questions: 0, snapshots: 0 };
  readonly waiting: WaitingFollower;
  readonly #clock = new FakeClock();

  constructor(leader: EntryStatus["state"] | "silent") {
    const state = { wantsSnapshot: false };
    const requestSnapshot = (): void => {
      if (!state.wantsSnapshot) this.counts.snapshots += 1;
      state.wantsSnapshot = true;
    };
    const node = { leaderId: nodeId(2), requestSnapshot };
    this.waiting = new WaitingFollower({
      ...asNodeParts(node),
      clock: this.#clock,
      askEntryStatus: () => {
        this.counts.questions += 1;
        return leader === "silent"
          ? Promise.reject(new OperatingError("not_ready", "no answer"))
          : Promise.resolve({ state: leader, ledTerms: [] });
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
}

Deno.test("WaitingFollower asks its leader soon, then at an interval (A4)", async () => {
  const follower = await new Follower("applied").wait(TICK_MS);
  strictEqual(follower.counts.questions, 0, "a decision may be in flight");
  await follower.wait(TICK_MS);
  strictEqual(follower.counts.questions, 1);
  const { questions } = (await follower.wait(4 * ASK_INTERVAL_MS)).counts;
  await follower.wait(4 * ASK_INTERVAL_MS);
  deepStrictEqual(follower.counts, { questions: questions + 4, snapshots: 0 });
});

Deno.test("WaitingFollower requests a snapshot from a leader that has applied its poison entry or is silent (A4b)", async () => {
  const snapshots = async (follower: Follower, durationMs: number): Promise<number> =>
    (await follower.wait(durationMs, { isPoison: true })).counts.snapshots;
  strictEqual(await snapshots(new Follower("applied"), 4 * ASK_INTERVAL_MS), 1);
  strictEqual(await snapshots(new Follower("unapplied"), 2 * SILENT_LEADER_MS), 0);
  strictEqual(await snapshots(new Follower("silent"), SILENT_LEADER_MS), 0);
  strictEqual(await snapshots(new Follower("silent"), 2 * SILENT_LEADER_MS), 1);
});
