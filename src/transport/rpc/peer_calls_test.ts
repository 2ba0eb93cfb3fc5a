import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { type ErrorCode, OperatingError } from "../../base/errors/errors.ts";
import { nodeId } from "../../base/names/ids.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { decodeResponse, encodeResponse } from "./call_codec.ts";
import type { ForwardRequest, PeerRequest, PeerResponses } from "./peer_calls.ts";
import { CALL_BODY_BYTES_MAX, PIECE_BYTES } from "../limits.ts";
import type { CallContext, PeerServices } from "../peer_services.ts";
import {
  identityOf,
  idOf,
  introduce,
  TestNetworks,
  type TestNode,
  until,
  untilConnected,
} from "../testing/fixtures.ts";

const WAIT = { timeoutMs: 5000 };
/** For calls that must time out, but only after they have connected and been delivered. */
const SOON_OVER = { timeoutMs: 2000 };

/** Returns services that handle every call with `respond`. */
function answering(
  respond: (
    request: PeerRequest,
    context: CallContext,
  ) => Promise<PeerResponses[PeerRequest["kind"]]>,
): Pick<PeerServices, "answer"> {
  // The responses match their requests, which the type of a plain function cannot express.
  return { answer: respond as PeerServices["answer"] };
}

async function pair(
  networks: TestNetworks,
  respond: Parameters<typeof answering>[0],
): Promise<readonly [TestNode, TestNode]> {
  const one = await networks.open(identityOf(1));
  const two = await networks.open(identityOf(2), { answers: answering(respond) });
  return [one, two];
}

function forward(body: Uint8Array): ForwardRequest {
  return {
    kind: "forward",
    work: { kind: "executes", writes: [{ format: 1, sizeBytes: body.length }] },
    body,
    credentials: "Basic x",
    hops: 0,
  };
}

const REQUESTS: readonly (readonly [PeerRequest, PeerResponses[PeerRequest["kind"]]])[] = [
  [
    {
      kind: "join",
      name: "n",
      incarnation: idOf(3),
      raftAddress: "a:1",
      apiUrl: "http://a",
      isReadOnly: true,
      build: { fingerprint: "s", predecessors: [] },
      featureLevel: 1,
      isOpenByDefault: true,
      extensions: "a.so 00\n",
      credentials: "u:p",
    },
    { kind: "join", clusterId: idOf(1), nodeId: nodeId(7), genesis: new Uint8Array([1, 2, 3]) },
  ],
  [{ kind: "remove", name: "ü" } as PeerRequest, { kind: "done" }],
  [
    {
      kind: "pledge",
      clusterId: idOf(4),
      members: [{ name: "n", incarnation: idOf(1), raftAddress: "a:1", apiUrl: "u" }],
    },
    { kind: "pledge", outcome: { kind: "taken", clusterId: idOf(6) } },
  ],
  [{ kind: "abort_pledge", clusterId: idOf(4) }, { kind: "done" }],
  [
    { kind: "form", clusterId: idOf(4), genesis: new Uint8Array(9), nodeId: nodeId(2) },
    { kind: "done" },
  ],
  [{ kind: "transfer_leader", to: nodeId(3), credentials: "c" }, { kind: "done" }],
  [{ kind: "set_time", credentials: "c" }, { kind: "done" }],
  [
    { kind: "cancel_write", index: 7, credentials: "c" },
    { kind: "cancel_write", index: 7, outcome: "aborted" },
  ],
  [{ kind: "snapshot_now", credentials: "c" }, { kind: "done" }],
  [forward(new Uint8Array([9, 8])), {
    kind: "forward",
    answer: { results: '[{"é":1}]', raftIndex: 12, stateIndex: 11 },
  }],
  [
    {
      kind: "forward",
      work: {
        kind: "request",
        bodyKind: "json",
        request: {
          id: 1,
          transaction: true,
          format: 3,
          timeoutMs: 0,
          level: "linearizable",
          freshnessMs: 1.5,
          freshnessStrict: false,
          linearizableTimeoutMs: 1000,
          minIndex: { index: 4, timeoutMs: 5 },
        },
      },
      body: new Uint8Array(0),
      credentials: "c",
      hops: 2,
    },
    { kind: "forward", answer: { results: "[]", raftIndex: 0 } },
  ],
];

for (const [request, answer] of REQUESTS) {
  Deno.test(`PeerNetwork.call() of ${request.kind} delivers request and response unchanged`, async () => {
    await using networks = new TestNetworks();
    const asked: PeerRequest[] = [];
    const [one, two] = await pair(networks, (each) => {
      asked.push(each);
      return Promise.resolve(answer);
    });
    deepStrictEqual(await one.network.call(two.peer.address, request, WAIT), answer);
    deepStrictEqual(asked, [request]);
  });
}

Deno.test("PeerNetwork.call() passes the caller's identity, and returns the peer's errors unchanged", async () => {
  await using networks = new TestNetworks();
  const callers: string[] = [];
  const [one, two] = await pair(networks, (_, { caller }) => {
    callers.push(caller.name);
    return Promise.reject(new OperatingError("not_leader", "Leader is elsewhere"));
  });
  await rejects(
    one.network.call(two.peer.address, { kind: "identify" }, WAIT),
    (error) =>
      error instanceof OperatingError && error.code === "not_leader" &&
      error.message === "Leader is elsewhere",
  );
  deepStrictEqual(callers, ["n1"]);
  deepStrictEqual(two.recorded.events, []);
});

Deno.test("PeerNetwork.call() that hits a bug gets a response, and the peer reports the bug", async () => {
  await using networks = new TestNetworks();
  const [one, two] = await pair(networks, () => Promise.reject(new TypeError("x is undefined")));
  await rejects(
    one.network.call(two.peer.address, { kind: "identify" }, WAIT),
    hasCode("internal"),
  );
  deepStrictEqual(two.recorded.events, ["bug TypeError: x is undefined"]);
});

function hasCode(code: ErrorCode): (error: unknown) => boolean {
  return (error) => error instanceof OperatingError && error.code === code;
}

Deno.test("PeerNetwork.call() carries bodies and results of any size, and streams results in pieces", async () => {
  await using networks = new TestNetworks();
  const size = 20 * PIECE_BYTES + 3;
  const [one, two] = await pair(networks, (request) => {
    ok(request.kind === "forward");
    const { body } = request;
    ok(body.every((byte, at) => byte === at % 251));
    let at = 0;
    const results = new ReadableStream<Uint8Array>({
      pull: (controller) => {
        if (at >= body.length) controller.close();
        else controller.enqueue(body.slice(at, at += 1_000_000));
      },
    });
    return Promise.resolve({ kind: "forward", answer: { results, raftIndex: body.length } });
  });
  const body = new Uint8Array(size).map((_, at) => at % 251);
  const { answer } = await one.network.call(two.peer.address, forward(body), WAIT);
  ok(answer.results instanceof ReadableStream);
  const read = new Uint8Array(await new Response(answer.results).arrayBuffer());
  strictEqual(read.length, size);
  ok(read.every((byte, at) => byte === at % 251));
  const large = "é".repeat(PIECE_BYTES);
  const three = await networks.open(identityOf(3), {
    answers: answering(() =>
      Promise.resolve({ kind: "forward", answer: { results: large, raftIndex: 1 } })
    ),
  });
  const text = await one.network.call(three.peer.address, forward(new Uint8Array(1)), WAIT);
  strictEqual(await new Response(text.answer.results).text(), large);
});

/** A read, whose response may be streamed. */
const READ: ForwardRequest = {
  kind: "forward",
  work: {
    kind: "query",
    bodyKind: "json",
    request: {
      id: 1,
      transaction: false,
      format: 0,
      timeoutMs: 0,
      level: "weak",
      freshnessMs: 0,
      freshnessStrict: false,
      linearizableTimeoutMs: 0,
    },
  },
  body: new Uint8Array(0),
  credentials: undefined,
  hops: 0,
};

Deno.test("PeerNetwork.call() sends most of a megabyte without waiting for a round trip", async () => {
  await using networks = new TestNetworks();
  const sizes: number[] = [];
  const [one, two] = await pair(networks, (request) => {
    if (request.kind === "forward") sizes.push(request.body.length);
    return Promise.resolve({ kind: "forward", answer: { results: "[]", raftIndex: 0 } });
  });
  const upstreams: Socket[] = [];
  const proxy = createServer((socket) => {
    const upstream = connect(Number(two.peer.address.split(":").at(-1)), "127.0.0.1");
    upstreams.push(upstream);
    for (const each of [socket, upstream]) {
      each.on("error", () => each.destroy()).on("close", () => socket.destroy());
    }
    socket.pipe(upstream).pipe(socket);
  }).listen(0, "127.0.0.1");
  await once(proxy, "listening");
  const address = `127.0.0.1:${(proxy.address() as AddressInfo).port}`;
  try {
    await one.network.call(address, forward(new Uint8Array(1)), WAIT);
    // From now on, nothing comes back.
    for (const upstream of upstreams) upstream.unpipe();
    await rejects(one.network.call(address, forward(new Uint8Array(900_000)), SOON_OVER));
    await until(() => sizes.includes(900_000), "the whole request");
  } finally {
    for (const upstream of upstreams) upstream.destroy();
    proxy.close();
  }
});

Deno.test("PeerNetwork.call(): the timeout applies to each part, not to the whole of a long response", async () => {
  await using networks = new TestNetworks();
  const clock = new DenoClock();
  const [one, two] = await pair(networks, () => {
    let pieces = 0;
    const results = new ReadableStream<Uint8Array>(
      {
        pull: async (controller) => {
          await clock.sleep(200);
          pieces += 1;
          if (pieces <= 10) controller.enqueue(new Uint8Array(10));
          else if (pieces === 11) controller.close();
        },
      },
      { highWaterMark: 0 },
    );
    return Promise.resolve({ kind: "forward", answer: { results, raftIndex: 0 } });
  });
  const { answer } = await one.network.call(two.peer.address, READ, { timeoutMs: 1500 });
  strictEqual((await new Response(answer.results).arrayBuffer()).byteLength, 100);
});

Deno.test("PeerNetwork.call(): a slow reader gets the end of a response that has already been sent", async () => {
  await using networks = new TestNetworks();
  const size = 7 * PIECE_BYTES;
  const [one, two] = await pair(networks, () => {
    const results = ReadableStream.from([new Uint8Array(size)]);
    return Promise.resolve({ kind: "forward", answer: { results, raftIndex: 0 } });
  });
  const { answer } = await one.network.call(two.peer.address, READ, WAIT);
  await new DenoClock().sleep(500);
  strictEqual((await new Response(answer.results).arrayBuffer()).byteLength, size);
});

Deno.test("PeerNetwork.call(): a response that stalls in mid-stream times out", async () => {
  await using networks = new TestNetworks();
  const [one, two] = await pair(networks, () => {
    const results = new ReadableStream<Uint8Array>({
      start: (controller) => controller.enqueue(new Uint8Array(10)),
    });
    return Promise.resolve({ kind: "forward", answer: { results, raftIndex: 0 } });
  });
  const { answer } = await one.network.call(two.peer.address, READ, SOON_OVER);
  await rejects(new Response(answer.results).arrayBuffer(), hasCode("outcome_unknown"));
});

Deno.test("PeerNetwork.call(): an error in mid-stream reaches the reader instead of truncating the results", async () => {
  await using networks = new TestNetworks();
  const [one, two] = await pair(networks, () => {
    let isFirst = true;
    const results = new ReadableStream<Uint8Array>(
      {
        pull: (controller) => {
          if (!isFirst) throw new OperatingError("canceled", "Query was interrupted");
          isFirst = false;
          controller.enqueue(new Uint8Array(10));
        },
      },
      { highWaterMark: 0 },
    );
    return Promise.resolve({ kind: "forward", answer: { results, raftIndex: 0 } });
  });
  const { answer } = await one.network.call(two.peer.address, forward(new Uint8Array(0)), WAIT);
  await rejects(new Response(answer.results).text(), hasCode("canceled"));
});

Deno.test("PeerNetwork.call() without a connection or response: the error code shows whether it may have run", async () => {
  await using networks = new TestNetworks();
  const signals: AbortSignal[] = [];
  const [one, two] = await pair(networks, (_, { signal }) => {
    signals.push(signal);
    return new Promise(() => undefined);
  });
  await rejects(one.network.call("127.0.0.1:1", { kind: "identify" }, WAIT), hasCode("not_ready"));
  await rejects(
    one.network.call(two.peer.address, forward(new Uint8Array(1)), SOON_OVER),
    hasCode("outcome_unknown"),
  );
  await until(() => signals[0]?.aborted === true, "the other side to notice");
  const controller = new AbortController();
  const call = one.network.call(two.peer.address, forward(new Uint8Array(1)), {
    ...WAIT,
    signal: controller.signal,
  });
  await until(() => signals.length === 2, "the call to arrive");
  controller.abort();
  await rejects(call, hasCode("canceled"));
  await until(() => signals[1]?.aborted === true, "the other side to notice");
});

Deno.test("PeerNetwork.call() reaches a restarted member as soon as it has connected", async () => {
  await using networks = new TestNetworks();
  const respond = () => Promise.resolve({ kind: "done" } as const);
  const [one, two] = await pair(networks, respond);
  const { address } = two.peer;
  const call = () => one.network.call(address, { kind: "set_time", credentials: "c" }, WAIT);
  await two.network.close();
  await rejects(call(), { code: "not_ready" });
  // Lets gRPC's backoff grow.
  await new DenoClock().sleep(600);
  const listen = { host: "127.0.0.1", port: Number(address.split(":")[1]) };
  const restarted = await networks.open(identityOf(2), { listen, answers: answering(respond) });
  introduce(one, restarted);
  await untilConnected(restarted);
  deepStrictEqual(await call(), { kind: "done" });
});

Deno.test("PeerNetwork.call() across clusters is refused, except for identify", async () => {
  await using networks = new TestNetworks();
  const [one, two] = await pair(networks, () => Promise.resolve({ kind: "done" }));
  const other = await networks.open(identityOf(1, { clusterId: idOf(9) }));
  const none = await networks.open(identityOf(0, { clusterId: undefined }));
  const request = { kind: "remove", name: "n", credentials: undefined } as const;
  await rejects(other.network.call(two.peer.address, request, WAIT), hasCode("conflict"));
  for (const node of [one, none]) {
    deepStrictEqual(await node.network.call(two.peer.address, request, WAIT), { kind: "done" });
  }
});

Deno.test("PeerNetwork.call() with a body that is too large is refused", async () => {
  await using networks = new TestNetworks();
  const [one, two] = await pair(networks, () => Promise.resolve({ kind: "done" }));
  const body = new Uint8Array(CALL_BODY_BYTES_MAX + 1);
  const error = await one.network.call(two.peer.address, forward(body), WAIT).catch((each) => each);
  ok(hasCode("too_large")(error), String(error));
  match(error.message, /Request of \d+ bytes is too large/);
});

Deno.test("decodeResponse() accepts an identify response without quarantine and access control (F1)", () => {
  const { allowsOtherSqlite: _, ...identity } = identityOf(1);
  const answer = { kind: "identify", identity, leader: undefined, hasData: true } as const;
  const { document, body } = encodeResponse(answer);
  ok(decodeResponse("identify", { document, body }).hasData);
  const { isQuarantined } = decodeResponse(
    "identify",
    encodeResponse({ ...answer, isQuarantined: true }),
  );
  ok(isQuarantined);
});
