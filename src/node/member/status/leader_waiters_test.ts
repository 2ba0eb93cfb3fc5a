import { strictEqual } from "node:assert/strict";
import { nodeId } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { type Leadership, LeaderWaiters } from "./leader_waiters.ts";
import { settle } from "../../testing/fakes.ts";

const FOLLOWING = { leaderId: nodeId(2), isKnown: true, isStopping: false };
const ALONE = { leaderId: NO_NODE, isKnown: false, isStopping: false };

Deno.test("LeaderWaiters.untilKnown() resolves on an available leader, on timeout or on shutdown", async () => {
  const clock = new FakeClock();
  let leadership: Leadership = ALONE;
  const waits = new LeaderWaiters(clock, () => leadership);
  const late = waits.untilKnown(50);
  const patient = waits.untilKnown(1000);
  clock.advance(50);
  strictEqual(await late, NO_NODE);
  leadership = FOLLOWING;
  waits.poll();
  strictEqual(await patient, 2);
  strictEqual(await waits.untilKnown(0), 2);
  leadership = ALONE;
  const last = waits.untilKnown(1000);
  leadership = { ...ALONE, isStopping: true };
  waits.poll();
  strictEqual(await last, NO_NODE);
  strictEqual(clock.timerCount, 0);
});

Deno.test("LeaderWaiters.untilOther() resolves on a different available leader or on timeout", async () => {
  const clock = new FakeClock();
  let leadership: Leadership = FOLLOWING;
  const waits = new LeaderWaiters(clock, () => leadership);
  let endedCount = 0;
  const wait = async (timeoutMs: number): Promise<void> => {
    await waits.untilOther(nodeId(2), timeoutMs);
    endedCount += 1;
  };
  const [short, long] = [wait(10), wait(20)];
  for (leadership of [FOLLOWING, ALONE]) waits.poll();
  await settle();
  strictEqual(endedCount, 0);
  clock.advance(10);
  await short;
  strictEqual(endedCount, 1);
  leadership = { ...FOLLOWING, leaderId: nodeId(3) };
  waits.poll();
  await Promise.all([long, wait(20)]);
  strictEqual(endedCount, 3);
});
