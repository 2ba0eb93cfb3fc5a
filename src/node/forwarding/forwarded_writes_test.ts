import { deepStrictEqual, fail, ok, rejects, strictEqual } from "node:assert/strict";
import { runInBackground } from "../../base/background.ts";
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
  type WriteInCall,
} from "./forwarded_writes.ts";
import { Attempt } from "./leader_call.ts";

const LEADER = nodeId(1);

interface Call {
  readonly writes: readonly WriteInCall[];
  readonly body: Uint8Array;
  readonly settle: PromiseWithResolvers<DatabaseResponse>;
}

function setUp(): {
  readonly writes: ForwardedWrites;
  readonly calls: Call[];
  readonly clock: FakeClock;
} {
  const calls: Call[] = [];
  const clock = new FakeClock();
  const writes = new ForwardedWrites({
    clock,
    carry: (_leader, call) => {
      const settle = Promise.withResolvers<DatabaseResponse>();
      calls.push({ ...call, settle });
      return settle.promise;
    },
    onBug: (error) => {
      throw error;
    },
  });
  return { writes, calls, clock };
}

function send(writes: ForwardedWrites, byte: number, attempt = new Attempt(1000)) {
  return writes.send(LEADER, { payload: Uint8Array.of(byte), format: byte, attempt });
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
  const { writes, calls, clock } = setUp();
  const sent = [send(writes, 1), send(writes, 2)];
  await turn();
  sent.push(send(writes, 3));
  for (const [passedMs, callCount] of [[FORWARD_LINGER_MS - 1, 1], [1, 2]] as const) {
    clock.advance(passedMs);
    strictEqual(calls.length, callCount);
  }
  for (const call of calls) await answer(call);
  await Promise.all(sent);
});

Deno.test("ForwardedWrites does not send abandoned writes", async () => {
  const { writes, calls } = setUp();
  const sent = [send(writes, 1)];
  await turn();
  sent.push(send(writes, 2));
  await turn();
  const late = new Attempt(1000);
  const unsent = send(writes, 3, late);
  sent.push(send(writes, 4));
  strictEqual(late.isSent, false);
  late.abandon();
  await answer(calls[0]);
  await answer(calls[1]);
  await answer(calls[2]);
  deepStrictEqual((await Promise.all(sent)).map(({ raftIndex }) => raftIndex), [1, 2, 4]);
  strictEqual(await Promise.race([unsent, "unanswered"]), "unanswered");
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

Deno.test("ForwardedWrites can use a leader again whose abandoned calls never returned", async () => {
  const { writes, calls, clock } = setUp();
  for (let byte = 1; byte <= FORWARD_CALLS_MAX; byte++) {
    const attempt = new Attempt(1000);
    runInBackground(send(writes, byte, attempt), (error) => fail(String(error)));
    await turn();
    attempt.abandon();
  }
  const later = send(writes, 4);
  clock.advance(FORWARD_LINGER_MS);
  await answer(calls[FORWARD_CALLS_MAX]);
  strictEqual((await later).raftIndex, 4);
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
