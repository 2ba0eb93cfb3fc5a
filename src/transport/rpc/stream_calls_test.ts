/**
 * Writes forwarded over the Raft streams. Success cases run over gRPC; failure cases test one side
 * in isolation.
 */
import { deepStrictEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { ReasonError } from "../../base/errors/error_reasons.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { logIndex } from "../../base/names/ids.ts";
import { FakeClock } from "../../base/os/testing/fake_clock.ts";
import type { SmallCall } from "../generated/dust.ts";
import type { PeerStatus } from "../peer_status.ts";
import type { Outgoing } from "../raft_stream/outbound_queue.ts";
import { smallCall } from "../testing/packets.ts";
import { type CallStream, StreamCalls } from "./stream_calls.ts";
import { PIECE_BYTES, STREAM_CALL_BYTES_MAX, STREAM_CALLS_MAX } from "../limits.ts";
import { emptyHead } from "./part_writer.ts";
import type { ForwardRequest } from "./peer_calls.ts";
import type { PeerServices } from "../peer_services.ts";
import { identityOf, introduce, TestNetworks, untilConnected } from "../testing/fixtures.ts";

const TIMEOUT = { timeoutMs: 10_000 };

function writes(body: Uint8Array): ForwardRequest {
  const work = { kind: "executes", writes: [{ format: 1, sizeBytes: body.length }] } as const;
  return { kind: "forward", work, body, credentials: undefined, hops: 0 };
}

/** Responds to each call with the size of its body, repeated `times` times. */
function sizes(times = 1): PeerServices["answer"] {
  return ((request: ForwardRequest) => {
    if (request.body.length === 0) throw new OperatingError("not_leader", "leader not found");
    const results = String(request.body.length).repeat(times);
    return Promise.resolve({ kind: "forward", answer: { results, raftIndex: 7 } });
  }) as unknown as PeerServices["answer"];
}

function streamTo(
  sent: SmallCall[],
  { hasTooManyCalls = false } = {},
): CallStream {
  const send = (message: Outgoing): boolean =>
    message.kind === "call" && sent.push(message.call) > 0;
  return { send, remote: identityOf(1), queue: { hasTooManyCalls } };
}

/** A stream whose messages no test reads. */
const UNREAD = streamTo([]);

/** Returns one side without a peer. `random` is the random value that its process draws. */
function alone(
  answer: PeerServices["answer"] = sizes(),
  random = 0,
): { readonly calls: StreamCalls; readonly clock: FakeClock; readonly sent: SmallCall[] } {
  const clock = new FakeClock();
  const sent: SmallCall[] = [];
  const onBug = (error: unknown): void => {
    throw error;
  };
  const services = { answer, onBug, write: () => Promise.reject(new Error("no writes")) };
  const stream = streamTo(sent);
  const entropy = { below: () => random };
  return {
    calls: new StreamCalls({ clock, entropy, services, stream: () => stream, onSent() {} }),
    clock,
    sent,
  };
}

Deno.test("PeerNetwork.call() forwards small writes on the Raft streams, and larger ones on their own stream", async () => {
  await using networks = new TestNetworks();
  const [one, two] = [
    await networks.open(identityOf(1)),
    await networks.open(identityOf(2), { answers: { answer: sizes() } }),
  ];
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const asked = [1, 1000, STREAM_CALL_BYTES_MAX, STREAM_CALL_BYTES_MAX + 1].map(async (size) => {
    const request = writes(new Uint8Array(size));
    const { answer } = await one.network.call<"forward">(two.peer.address, request, TIMEOUT);
    strictEqual(answer.results, String(size));
  });
  await Promise.all(asked);
  await rejects(one.network.call(two.peer.address, writes(new Uint8Array(0)), TIMEOUT), {
    code: "not_leader",
  });
  strictEqual(one.network.peers()[0]?.sentMessages.call, 4);
  strictEqual(one.network.peers()[0]?.receivedMessages.call, 4);
});

Deno.test("PeerNetwork.call() fails with outcome_unknown if the peer closes during the call", async () => {
  await using networks = new TestNetworks();
  const { promise: asked, resolve: onAsked } = Promise.withResolvers<void>();
  const answer = (): Promise<never> => {
    onAsked();
    return Promise.withResolvers<never>().promise;
  };
  const [one, two] = [
    await networks.open(identityOf(1)),
    await networks.open(identityOf(2), { answers: { answer } }),
  ];
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const call = one.network.call(two.peer.address, writes(new Uint8Array(9)), TIMEOUT);
  const failed = rejects(call, { code: "outcome_unknown" });
  await asked;
  await two.network.close();
  await failed;
});

Deno.test("StreamCalls reassembles a response from pieces, including split characters", async () => {
  const answer = (() => {
    const results = "é".repeat(PIECE_BYTES) + "x";
    return Promise.resolve({ kind: "forward", answer: { results, raftIndex: 1 } });
  }) as unknown as PeerServices["answer"];
  const [asker, answerer] = [alone(), alone(answer)];
  const asked = asker.calls.ask(writes(new Uint8Array(3)), TIMEOUT);
  const [question] = asker.sent;
  if (question === undefined) throw new Error("Nothing was sent");
  // The pieces must end in the middle of a multi-byte character.
  answerer.calls.take(question, streamTo(answerer.sent));
  await Promise.resolve().then(() => undefined);
  for (let turn = 0; turn < 10; turn++) await Promise.resolve();
  strictEqual(answerer.sent.length, 3);
  for (const piece of answerer.sent) asker.calls.take(piece, UNREAD);
  strictEqual((await asked)?.answer.results, "é".repeat(PIECE_BYTES) + "x");
});

Deno.test("StreamCalls fails a request on timeout or stream end, and ignores a late response", async () => {
  const { calls, clock, sent } = alone();
  const late = rejects(calls.ask(writes(new Uint8Array(1)), TIMEOUT) ?? Promise.resolve(), {
    code: "outcome_unknown",
  });
  clock.advance(TIMEOUT.timeoutMs);
  calls.expire();
  await late;
  const lost = rejects(calls.ask(writes(new Uint8Array(1)), TIMEOUT) ?? Promise.resolve(), {
    code: "outcome_unknown",
  });
  calls.fail("The connection ended");
  await lost;
  strictEqual(clock.timerCount, 0);
  for (const { number } of sent) {
    const body = new Uint8Array(0);
    calls.take(
      smallCall({ number, isAnswer: true, head: undefined, body, isLast: true }),
      UNREAD,
    );
  }
});

Deno.test("StreamCalls fails a request whose response cannot be decoded, by closing the stream", async () => {
  const { calls, clock, sent } = alone();
  let outcome = "still waiting";
  calls.ask(writes(new Uint8Array(1)), TIMEOUT)?.catch((error) => outcome = error.code);
  const [number, body] = [sent[0]?.number ?? 0, new Uint8Array(0)];
  const head = { ...emptyHead(), document: "{}" };
  throws(
    () => calls.take(smallCall({ number, isAnswer: true, head, body, isLast: true }), UNREAD),
    {
      name: "WireError",
    },
  );
  calls.fail("Invalid RPC document: expected a string");
  for (let turn = 0; turn < 10; turn++) await Promise.resolve();
  strictEqual(outcome, "outcome_unknown");
  strictEqual(clock.timerCount, 0);
});

Deno.test("StreamCalls.ask() limits the number of outstanding requests", () => {
  const { calls, sent } = alone();
  for (let count = 0; count <= STREAM_CALLS_MAX; count++) {
    calls.ask(writes(new Uint8Array(1)), TIMEOUT)?.catch(() => undefined);
  }
  strictEqual(sent.length, STREAM_CALLS_MAX);
  calls.fail("End of the test");
});

Deno.test("StreamCalls ignores the response to a request from an earlier process of this node", async () => {
  const [before, answerer, after] = [alone(sizes(), 1), alone(), alone(sizes(), 2)];
  before.calls.ask(writes(new Uint8Array(1)), TIMEOUT)?.catch(() => undefined);
  const asked = after.calls.ask(writes(new Uint8Array(2)), TIMEOUT);
  for (const question of before.sent) answerer.calls.take(question, streamTo(answerer.sent));
  for (let turn = 0; turn < 10; turn++) await Promise.resolve();
  strictEqual(answerer.sent.length, 1);
  for (const answer of answerer.sent) after.calls.take(answer, UNREAD);
  const lost = rejects(asked ?? Promise.resolve(), { code: "outcome_unknown" });
  for (const { calls } of [before, after]) calls.fail("End of the test");
  await lost;
});

Deno.test("a pipeline on the Raft streams is canceled by its caller, or when the caller goes away", async () => {
  await using networks = new TestNetworks();
  const started = [Promise.withResolvers<AbortSignal>(), Promise.withResolvers<AbortSignal>()];
  const untilAborted = (signal: AbortSignal): Promise<unknown> =>
    new Promise((resolve) => signal.aborted ? resolve(0) : signal.onabort = resolve);
  let count = 0;
  const answer = (async (_: unknown, { signal }: { signal: AbortSignal }) => {
    started[count++]?.resolve(signal);
    await untilAborted(signal);
    throw new OperatingError("canceled", "canceled");
  }) as unknown as PeerServices["answer"];
  const [one, two] = [
    await networks.open(identityOf(1)),
    await networks.open(identityOf(2), { answers: { answer } }),
  ];
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const request = { ...writes(new Uint8Array(1)), work: { kind: "stream", hops: 1 } } as const;

  const abort = new AbortController();
  const canceled = one.network.call(two.peer.address, request, {
    ...TIMEOUT,
    signal: abort.signal,
  });
  await started[0]?.promise;
  abort.abort();
  await rejects(canceled, { code: "canceled" });
  strictEqual(one.network.peers()[0]?.sentMessages.call, 2);

  const lost = rejects(one.network.call(two.peer.address, request, TIMEOUT), {
    code: "outcome_unknown",
  });
  const signal = await started[1]?.promise as AbortSignal;
  const aborted = new Promise((resolve) => signal.addEventListener("abort", resolve));
  await one.network.close();
  await Promise.all([lost, aborted]);
});

Deno.test("PeerNetwork.write() carries writes and their results or errors, all on one connection", async () => {
  await using networks = new TestNetworks();
  const write: PeerServices["write"] = ({ payload, format, credentials }) =>
    payload.length === 0 ? Promise.reject(new ReasonError("locked")) : Promise.resolve({
      results: `${credentials}é`.repeat(payload.length),
      raftIndex: logIndex(format),
    });
  const [one, two] = [
    await networks.open(identityOf(1)),
    await networks.open(identityOf(2), { answers: { write } }),
  ];
  introduce(one, two);
  await Promise.all([one, two].map(untilConnected));
  const send = (size: number, credentials?: string) =>
    one.network.write(
      two.peer.nodeId,
      { payload: new Uint8Array(size), format: size, credentials },
      10_000,
    );
  const sizes = [
    STREAM_CALL_BYTES_MAX,
    ...Array.from({ length: 4 * STREAM_CALLS_MAX }, (_, at) => at + 1),
  ];
  const answers = await Promise.all(sizes.map((size) => send(size, "a")));
  ok(
    answers.every((each, at) =>
      each?.raftIndex === sizes[at] && each?.results === "aé".repeat(sizes[at] ?? 0)
    ),
  );
  strictEqual((await send(1))?.results, "undefinedé");
  await rejects(send(0) ?? Promise.resolve(), { code: "timeout", reason: "locked" });
  strictEqual(send(STREAM_CALL_BYTES_MAX + 1), undefined);
  const [{ bulk }] = two.network.peers() as [PeerStatus];
  ok(bulk.sentBytes < 1000, "the results went on the leader's own stream");
});

Deno.test("StreamCalls drops large results that a follower does not read", async () => {
  const sent: SmallCall[] = [];
  const results = "x".repeat(PIECE_BYTES + 1);
  const calls = new StreamCalls({
    ...{ clock: new FakeClock(), entropy: { below: () => 0 }, stream: () => UNREAD, onSent() {} },
    services: {
      answer: sizes(),
      onBug() {},
      write: () => Promise.resolve({ results, raftIndex: logIndex(1) }),
    },
  });
  calls.take(smallCall({}), streamTo(sent, { hasTooManyCalls: true }));
  await Promise.resolve();
  deepStrictEqual(sent.map(({ head }) => head?.errorCode), ["conflict"]);
});
