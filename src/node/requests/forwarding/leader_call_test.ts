import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { notLeader, type OperatingError } from "../../../base/errors/errors.ts";
import { nodeId } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { LeaderWaiters } from "../../member/status/leader_waiters.ts";
import { settle } from "../../testing/fakes.ts";
import { type Attempt, callLeader, LOST_GRACE_MS } from "./leader_call.ts";

/** Calls node 2, which never responds. Any other node responds with its id. */
function callSilentLeader({ isRepeatable = false, isUnreachable = false } = {}) {
  const clock = new FakeClock();
  let isStopping = false;
  const leadership = () => {
    return { leaderId: node.leaderId, isKnown: node.leaderId !== NO_NODE, isStopping };
  };
  const leaderWaiters: LeaderWaiters = new LeaderWaiters(clock, leadership);
  const node = {
    ...{ id: nodeId(1), clock, leaderId: nodeId(2), isLeader: false, wasStalled: false },
    leaderWaiters,
    stall: undefined,
  };
  const attempts: Attempt[] = [];
  let outcome: unknown = "waiting";
  callLeader(node, {
    deadlineMs: 10_000,
    isRepeatable,
    local: () => Promise.resolve(1),
    remote: (leader, attempt) => {
      attempts.push(attempt);
      if (isUnreachable) return Promise.reject(notLeader());
      return leader === 2 ? new Promise<number>(() => {}) : Promise.resolve(leader);
    },
  }).then((result) => outcome = result, (error: OperatingError) => outcome = error.code);
  const after = async (passedMs: number, leaderId: number) => {
    node.leaderId = leaderId === 0 ? NO_NODE : nodeId(leaderId);
    leaderWaiters.poll();
    clock.advance(passedMs);
    leaderWaiters.poll();
    await settle();
    return outcome;
  };
  return { after, attempts, stop: () => isStopping = true };
}

Deno.test("callLeader() gives up on a replaced or lost leader, and aborts the call (E5)", async () => {
  for (const next of [0, 3]) {
    const { after, attempts } = callSilentLeader();
    const signal = attempts[0]?.signal;
    strictEqual(await after(LOST_GRACE_MS - 1, next), "waiting");
    strictEqual(await after(1, next), "outcome_unknown");
    deepStrictEqual([attempts.length, signal?.aborted], [1, true]);
  }
});

Deno.test("callLeader() keeps waiting for a leader that was missed only for a moment", async () => {
  const { after } = callSilentLeader();
  for (let count = 0; count < 3; count++) {
    await after(LOST_GRACE_MS - 1, 0);
    strictEqual(await after(1000, 2), "waiting");
  }
  strictEqual(await after(10_000, 2), "outcome_unknown");
});

Deno.test("callLeader() ends when its node stops, although that still knows a leader (M4)", async () => {
  const waiting = callSilentLeader({ isRepeatable: true });
  waiting.stop();
  strictEqual(await waiting.after(0, 2), "outcome_unknown");
  const retrying = callSilentLeader({ isUnreachable: true });
  strictEqual(await retrying.after(100, 2), "waiting");
  retrying.stop();
  strictEqual(await retrying.after(100, 2), "not_leader");
});

Deno.test("callLeader() goes to the next leader if the call is repeatable", async () => {
  strictEqual(await callSilentLeader({ isRepeatable: true }).after(0, 3), 3);
  strictEqual(await callSilentLeader({ isRepeatable: true }).after(0, 1), 1);
});
