import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { type ErrorCode, OperatingError } from "../../../base/errors/errors.ts";
import { logIndex, type NodeId, nodeId } from "../../../base/names/ids.ts";
import type { Command } from "../../../command/command.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import type { DatabaseResponse } from "../../../command/request.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { asNodeParts } from "../../testing/exposed_node.ts";
import type { MemberWrites } from "../../member/write/member_writes.ts";
import { Forwarding, type LeaderCalls } from "./forwarding.ts";
import { LeaderWaiters } from "../../member/status/leader_waiters.ts";
import { settle, writePayload } from "../../testing/fakes.ts";
import { FORWARD_RETRY_MS } from "./leader_call.ts";

const TICK_MS = 50;

const LEADER = nodeId(2);

/**
 * Forwarding on a fake follower of node 2, whose apply lags behind the commit index. A test may
 * change the node.
 */
function follower(clock: Clock, forward: LeaderCalls["forward"], more: object = {}) {
  const leadership = () => {
    return { leaderId: node.leaderId, isKnown: node.leaderId !== NO_NODE, isStopping: false };
  };
  const node: { leaderId: NodeId; wasStalled: boolean; leaderWaiters: LeaderWaiters } = {
    ...{ id: 1, clock, isLeader: false, leaderId: LEADER, wasStalled: false, appliedIndex: 3 },
    ...{ commitIndex: 9 },
    leaderWaiters: new LeaderWaiters(clock, leadership),
    ...more,
  };
  const tick = (): Timer =>
    clock.startTimer(TICK_MS, () => {
      node.leaderWaiters.poll();
      tick();
    });
  tick();
  const forwarding = new Forwarding({
    ...asNodeParts(node),
    reads: { local: undefined, onForwarding: () => {} },
    clock,
    calls: { forward, silentMs: () => 0, write: () => undefined },
    bootNonce: new Uint8Array(8),
  });
  return { forwarding, node };
}

/** Forwards a write with an idempotency key. Its attempts fail with `codes`, in order. */
async function forwardWrite(codes: readonly ErrorCode[]): Promise<number> {
  const clock = new FakeClock();
  let attempts = 0;
  const { forwarding } = follower(clock, () => {
    const code = codes[attempts++] ?? "internal";
    return Promise.reject(new OperatingError(code, code));
  });
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: true, timeoutMs: 10_000 };
  const code = codes.at(-1);
  const isLost = codes.includes("outcome_unknown");
  const answer = rejects(forwarding.write(write), { code: isLost ? "outcome_unknown" : code });
  for (let turn = 0; turn < codes.length; turn++) {
    await settle();
    clock.advance(FORWARD_RETRY_MS);
  }
  await answer;
  return attempts;
}

Deno.test("Forwarding.write() reports no rejection if an earlier attempt may have succeeded (X1, X2)", async () => {
  for (const code of ["overloaded", "disk_full", "timeout", "keys_full", "not_ready"] as const) {
    deepStrictEqual(await forwardWrite(["outcome_unknown", code]), 2, code);
    deepStrictEqual(await forwardWrite(["not_leader", code]), 2, code);
  }
});

Deno.test("Forwarding.write() retries with the next leader as soon as it is known (E5)", async () => {
  const clock = new FakeClock();
  const asked: NodeId[] = [];
  const { forwarding, node } = follower(clock, (leader) => {
    asked.push(leader);
    return leader === LEADER
      ? Promise.reject(new OperatingError("not_leader", "It hands over"))
      : Promise.resolve({ results: '[{"results":"[]","index":10}]', raftIndex: 0 });
  });
  const answer = forwarding.write({
    payload: writePayload(),
    format: 0,
    hasIdempotencyKey: true,
    timeoutMs: 1_000,
  });
  await settle();
  deepStrictEqual(asked, [LEADER]);
  node.leaderId = nodeId(3);
  node.leaderWaiters.poll();
  await settle();
  deepStrictEqual(asked, [LEADER, 3]);
  strictEqual((await answer).raftIndex, 10);
});

Deno.test("Forwarding.write() reaches a leader whose join is not applied here yet", async () => {
  const asked: NodeId[] = [];
  const { forwarding } = follower(new FakeClock(), (leader) => {
    asked.push(leader);
    return Promise.resolve({ results: '[{"results":"[]","index":10}]', raftIndex: 0 });
  });
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: true, timeoutMs: 1_000 };
  strictEqual((await forwarding.write(write)).raftIndex, 10);
  deepStrictEqual(asked, [LEADER]);
});

Deno.test("Forwarding.write() replaces the previous process's session, even before this node has applied it (X1)", async () => {
  const clock = new FakeClock();
  const sent: Command[] = [];
  const { forwarding } = follower(clock, (_, { body }) => {
    sent.push(decodeCommand(body));
    return Promise.resolve({ results: '[{"results":"[]","index":10}]', raftIndex: 0 });
  });
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: false, timeoutMs: 1_000 };
  await forwarding.write(write);
  const [opening] = sent;
  deepStrictEqual(opening, { kind: "open_session", nodeId: 1, bootNonce: 0n, seenIndex: 9 });
});

Deno.test("Forwarding.write() opens its session even before this node's log contains the previous one (X1)", async () => {
  const clock = new FakeClock();
  const sent: Command[] = [];
  const lastOpenedIndex = 15;
  const { forwarding } = follower(clock, (_, { body }) => {
    const command = decodeCommand(body);
    const index = 20 + sent.push(command);
    const isLate = command.kind === "open_session" && command.seenIndex < lastOpenedIndex;
    const answer = isLate ? { code: "session_refused", error: "late" } : { results: "[]", index };
    return Promise.resolve({ results: JSON.stringify([answer]), raftIndex: 0 });
  });
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: false, timeoutMs: 1_000 };
  strictEqual((await forwarding.write(write)).raftIndex, 24);
  deepStrictEqual(sent.map(({ kind }) => kind), [
    "open_session",
    "barrier",
    "open_session",
    "execute",
  ]);
});

Deno.test("Forwarding.barrier() shares one entry among waiting reads, and uses a new one for later reads (A5)", async () => {
  const calls: PromiseWithResolvers<DatabaseResponse>[] = [];
  const clock = new FakeClock();
  const { forwarding } = follower(clock, () => {
    const call = Promise.withResolvers<DatabaseResponse>();
    calls.push(call);
    return call.promise;
  });
  const answer = (index: number): void =>
    calls.at(-1)?.resolve({ results: JSON.stringify([{ results: "", index }]), raftIndex: 0 });
  const first = Promise.all([forwarding.barrier(1000), forwarding.barrier(1000)]);
  await settle();
  const later = Promise.all([forwarding.barrier(1000), forwarding.barrier(1000)]);
  await settle();
  strictEqual(calls.length, 1);
  answer(7);
  deepStrictEqual(await first, [7, 7]);
  await settle();
  strictEqual(calls.length, 2);
  answer(9);
  deepStrictEqual(await later, [9, 9]);
});

/** Sends a request to a leader that dies while handling it and has no successor. */
async function askDying(ask: (forwarding: Forwarding) => Promise<unknown>): Promise<void> {
  const clock = new FakeClock();
  const { forwarding, node } = follower(clock, () => {
    node.leaderId = NO_NODE;
    return Promise.reject(new OperatingError("outcome_unknown", "The connection is gone"));
  });
  const ended = rejects(ask(forwarding), { code: "not_leader" });
  for (const passedMs of [FORWARD_RETRY_MS, 1000]) {
    await settle();
    clock.advance(passedMs);
  }
  await ended;
}

Deno.test("Forwarding.barrier() that is lost with its leader fails with a retryable error (A5)", async () => {
  await askDying((forwarding) => forwarding.barrier(1000));
});

Deno.test("Forwarding.write() is rejected when the opening of its session is lost with the leader (X1)", async () => {
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: false, timeoutMs: 1000 };
  await askDying((forwarding) => forwarding.write(write));
});

Deno.test("Forwarding.write() times out at its own deadline, regardless of the other writes in its call", async () => {
  const clock = new FakeClock();
  const { forwarding } = follower(clock, () => new Promise(() => undefined));
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: true };
  const patient = forwarding.write({ ...write, timeoutMs: 30_000 }).catch(() =>
    clock.monotonicMs()
  );
  const hasty = forwarding.write({ ...write, timeoutMs: 1_000 });
  const ended = rejects(hasty, { code: "outcome_unknown" }).then(() => clock.monotonicMs());
  for (let passedMs = 0; passedMs < 31_000; passedMs += 500) {
    await settle();
    clock.advance(500);
  }
  deepStrictEqual(await Promise.all([ended, patient]), [1_500, 30_500]);
});

/** @returns when a write to a leader that never responds fails, if apply stalls until 70 s. */
async function failsAfterMs(timeoutMs: number | undefined): Promise<number> {
  const clock = new FakeClock();
  const { forwarding, node } = follower(clock, async (_leader, _request, options) => {
    await clock.sleep(options.timeoutMs);
    throw new OperatingError("outcome_unknown", "no response");
  });
  node.wasStalled = true;
  let hasFailed = false;
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: true, timeoutMs };
  const failed = rejects(forwarding.write(write).finally(() => hasFailed = true), {
    code: "outcome_unknown",
  });
  while (!hasFailed && clock.monotonicMs() < 200_000) {
    await settle();
    clock.advance(500);
    node.wasStalled = clock.monotonicMs() < 70_000;
  }
  if (hasFailed) await failed;
  return Math.floor(clock.monotonicMs() / 5_000) * 5_000;
}

Deno.test("Forwarding.write() renews the default deadline during a long write, but not the client's own (A4)", async () => {
  strictEqual(await failsAfterMs(undefined), 90_000);
  strictEqual(await failsAfterMs(10_000), 10_000);
});

Deno.test("Forwarding.write() sends a long write once, and returns its results (A4)", async () => {
  const clock = new FakeClock();
  let attempts = 0;
  const { forwarding, node } = follower(clock, async (_leader, _request, { timeoutMs }) => {
    attempts += 1;
    await clock.sleep(Math.min(timeoutMs, 100_000 - clock.monotonicMs()));
    if (clock.monotonicMs() < 100_000) throw new OperatingError("outcome_unknown", "no response");
    return { results: '[{"results":"[{}]","index":10}]', raftIndex: 0 };
  });
  node.wasStalled = true;
  const write = { payload: writePayload(), format: 0, hasIdempotencyKey: true };
  const response = forwarding.write({ ...write, timeoutMs: undefined });
  while (clock.monotonicMs() < 101_000) {
    await settle();
    clock.advance(500);
  }
  deepStrictEqual([(await response).results, attempts], ["[{}]", 1]);
});

Deno.test("Forwarding.write() keeps the client's timeout when this node has become the leader (A4)", async () => {
  const clock = new FakeClock();
  const timeouts: (number | undefined)[] = [];
  const write: MemberWrites["write"] = (_payload, _format, timeoutMs) => {
    timeouts.push(timeoutMs);
    return Promise.resolve({ results: "[]", raftIndex: logIndex(10) });
  };
  const { forwarding } = follower(
    clock,
    () => Promise.reject(new Error("The leader forwards nothing")),
    { id: LEADER, write },
  );
  for (const timeoutMs of [undefined, 90_000]) {
    await forwarding.write({
      payload: writePayload(),
      format: 0,
      hasIdempotencyKey: true,
      timeoutMs,
    });
  }
  deepStrictEqual(timeouts, [undefined, 90_000]);
});
