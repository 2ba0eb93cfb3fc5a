import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors.ts";
import { nodeId } from "../../base/ids.ts";
import type { DatabaseResponse } from "../../command/request.ts";
import { RESULTS_TOTAL_LENGTH_MAX } from "../../command/results_budget.ts";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import {
  executeWrites,
  FORWARD_CALLS_MAX,
  FORWARD_LINGER_MS,
  ForwardedWrites,
  type WatchLeader,
  type WriteInCall,
} from "./forwarded_writes.ts";

const LEADER = nodeId(1);

interface Call {
  readonly writes: readonly WriteInCall[];
  readonly body: Uint8Array;
  readonly settle: PromiseWithResolvers<DatabaseResponse>;
}

type Watch = Parameters<WatchLeader>[1];

function setUp(): {
  readonly writes: ForwardedWrites;
  readonly calls: Call[];
  readonly clock: FakeClock;
  /** The currently registered leader watch. */
  readonly watches: Set<Watch>;
} {
  const watches = new Set<Watch>();
  const calls: Call[] = [];
  const clock = new FakeClock();
  const writes = new ForwardedWrites({
    clock,
    carry: (_leader, call) => {
      const settle = Promise.withResolvers<DatabaseResponse>();
      calls.push({ ...call, settle });
      return settle.promise;
    },
    whileLeading: (_leader, watch) => {
      watches.add(watch);
      return () => void watches.delete(watch);
    },
    onBug: (error) => {
      throw error;
    },
  });
  return { writes, calls, clock, watches };
}

function send(writes: ForwardedWrites, byte: number): Promise<DatabaseResponse> {
  return writes.send(LEADER, { payload: Uint8Array.of(byte), format: byte, timeoutMs: 1000 });
}

/** Runs the work that is due in this turn. */
function turn(): Promise<void> {
  return new Promise((resolve) => setTimeout(resolve, 0));
}

async function answer(call: Call | undefined): Promise<void> {
  if (call === undefined) throw new Error("no such call");
  const body = Uint8Array.from(call.body);
  const results = await executeWrites({ writes: call.writes, body }, (payload) => {
    const [byte = 0] = payload;
    if (byte > 9) throw new OperatingError("key_reused", `not ${byte}`);
    return Promise.resolve({ results: `[${byte}]`, raftIndex: byte });
  });
  call.settle.resolve({ results, raftIndex: 0 });
  await turn();
}

Deno.test("ForwardedWrites batches concurrent writes, and gives each its own result", async () => {
  const { writes, calls } = setUp();
  const sent = [send(writes, 1), send(writes, 20), send(writes, 3)];
  const refused = rejects(sent[1] ?? Promise.resolve(), { code: "key_reused", message: "not 20" });
  await turn();
  strictEqual(calls.length, 1);
  await answer(calls[0]);
  deepStrictEqual(await sent[0], { results: "[1]", raftIndex: 1 });
  deepStrictEqual(await sent[2], { results: "[3]", raftIndex: 3 });
  await refused;
});

Deno.test("ForwardedWrites limits the calls in flight, and batches meanwhile", async () => {
  const { writes, calls } = setUp();
  const sent: Promise<DatabaseResponse>[] = [];
  for (let byte = 1; byte <= 9; byte++) {
    sent.push(send(writes, byte));
    await turn();
  }
  strictEqual(calls.length, FORWARD_CALLS_MAX);
  await answer(calls[0]);
  strictEqual(calls.length, FORWARD_CALLS_MAX + 1);
  strictEqual(calls[FORWARD_CALLS_MAX]?.writes.length, 9 - FORWARD_CALLS_MAX);
  for (const call of calls.slice(1)) await answer(call);
  deepStrictEqual((await Promise.all(sent)).map(({ raftIndex }) => raftIndex), [
    ...[1, 2, 3, 4, 5, 6, 7, 8, 9],
  ]);
});

Deno.test("ForwardedWrites sends no call behind a larger one until that completes", async () => {
  const { writes, calls } = setUp();
  const sent = [send(writes, 1), send(writes, 2)];
  const sizes = (): number[] => calls.map((call) => call.writes.length);
  await turn();
  sent.push(send(writes, 3));
  await turn();
  deepStrictEqual(sizes(), [2]);
  sent.push(send(writes, 4));
  await turn();
  deepStrictEqual(sizes(), [2, 2]);
  await answer(calls[0]);
  sent.push(send(writes, 5));
  await turn();
  deepStrictEqual(sizes(), [2, 2]);
  await answer(calls[1]);
  deepStrictEqual(sizes(), [2, 2, 1]);
  await answer(calls[2]);
  await Promise.all(sent);
});

Deno.test("ForwardedWrites waits only briefly behind a larger call that is stalled", async () => {
  const { writes, calls, clock, watches } = setUp();
  const sent = [send(writes, 1), send(writes, 2)];
  await turn();
  sent.push(send(writes, 3));
  for (const [passedMs, callCount] of [[FORWARD_LINGER_MS - 1, 1], [1, 2]] as const) {
    clock.advance(passedMs);
    for (const { onPoll } of watches) onPoll(clock.monotonicMs());
    strictEqual(calls.length, callCount);
  }
  for (const call of calls) await answer(call);
  await Promise.all(sent);
});

Deno.test("ForwardedWrites does not send expired writes", async () => {
  const { writes, calls, clock } = setUp();
  const sent = [send(writes, 1)];
  await turn();
  sent.push(send(writes, 2));
  await turn();
  const late = rejects(send(writes, 3), { code: "timeout" });
  clock.advance(999);
  sent.push(send(writes, 4));
  clock.advance(1);
  await answer(calls[0]);
  await late;
  await answer(calls[1]);
  await answer(calls[2]);
  deepStrictEqual((await Promise.all(sent)).map(({ raftIndex }) => raftIndex), [1, 2, 4]);
  strictEqual(calls.length, 3);
});

Deno.test("ForwardedWrites fails all writes of a failed call, and continues", async () => {
  const { writes, calls } = setUp();
  const lost = rejects(send(writes, 1), { code: "outcome_unknown" });
  await turn();
  calls[0]?.settle.reject(new OperatingError("outcome_unknown", "gone"));
  await lost;
  const short = rejects(send(writes, 2), { code: "outcome_unknown" });
  await turn();
  calls[1]?.settle.resolve({ results: "[]", raftIndex: 0 });
  await short;
});

Deno.test("ForwardedWrites redirects writes rejected by a stopping leader to the next one", async () => {
  const { writes, calls } = setUp();
  const refused = rejects(send(writes, 1), { code: "not_leader" });
  await turn();
  const results = JSON.stringify([{ code: "not_ready", error: "raft is already shutdown" }]);
  calls[0]?.settle.resolve({ results, raftIndex: 0 });
  await refused;
});

Deno.test("ForwardedWrites abandons a silent leader after a leader change, and can use it again later", async () => {
  const { writes, calls, watches } = setUp();
  const lost = { code: "outcome_unknown", message: "leadership lost while committing log" };
  const silent = [rejects(send(writes, 1), lost)];
  await turn();
  silent.push(rejects(send(writes, 2), lost));
  await turn();
  const refused = rejects(send(writes, 3), { code: "not_leader" });
  strictEqual(calls.length, FORWARD_CALLS_MAX);
  for (const { onOther } of watches) onOther();
  await refused;
  await Promise.all(silent);
  const later = send(writes, 4);
  await turn();
  strictEqual(calls.length, FORWARD_CALLS_MAX + 1);
  for (const call of calls) await answer(call);
  strictEqual((await later).raftIndex, 4);
  strictEqual(watches.size, 0);
});

Deno.test("ForwardedWrites enforces each write's own deadline within a call", async () => {
  const { writes, calls, clock, watches } = setUp();
  const write = { payload: Uint8Array.of(5), format: 0 };
  const hasty = writes.send(LEADER, { ...write, timeoutMs: 100 });
  const patient = writes.send(LEADER, { ...write, timeoutMs: 1000 });
  await turn();
  clock.advance(100);
  for (const { onPoll } of watches) onPoll(clock.monotonicMs());
  await rejects(hasty, { code: "outcome_unknown" });
  await answer(calls[0]);
  strictEqual((await patient).raftIndex, 5);
});

Deno.test("executeWrites() limits the total size of results: twenty of 30 MB would crash the leader", async () => {
  const writes = Array.from({ length: 3 }, () => ({ format: 0, sizeBytes: 0 }));
  const results = JSON.stringify(["x".repeat(RESULTS_TOTAL_LENGTH_MAX / 2)]);
  const answers = JSON.parse(
    await executeWrites(
      { writes, body: new Uint8Array(0) },
      () => Promise.resolve({ results, raftIndex: 1 }),
    ),
  );
  ok(answers[0].results === results);
  deepStrictEqual(answers.slice(1).map(({ code }: { code: string }) => code), [
    "conflict",
    "conflict",
  ]);
});
