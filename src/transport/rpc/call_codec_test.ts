import { ok, strictEqual, throws } from "node:assert/strict";
import { WireError } from "../raft_stream/wire_error.ts";
import type { ForwardRequest, JoinRequest } from "./peer_calls.ts";
import { decodeRequest, encodeRequest } from "./call_codec.ts";

const JOIN: JoinRequest = {
  kind: "join",
  name: "a",
  incarnation: new Uint8Array(16),
  raftAddress: "a:4002",
  apiUrl: "http://a:4001",
  isReadOnly: false,
  build: { fingerprint: "f", predecessors: [] },
  featureLevel: 1,
  isOpenByDefault: false,
  extensions: "",
  credentials: undefined,
};

Deno.test("decodeRequest() rejects a member name or address that is too long", () => {
  const join = (changes: Partial<JoinRequest>): unknown =>
    decodeRequest({ kind: "join", ...encodeRequest({ ...JOIN, ...changes }) });
  // Two bytes each.
  const longest = "\u00fc".repeat(32_767);
  strictEqual((join({ name: longest }) as JoinRequest).name, longest);
  for (const field of ["name", "raftAddress", "apiUrl"]) {
    throws(() => join({ [field]: `${longest}\u00fc` }), WireError);
  }
});

Deno.test("decodeRequest() accepts the join request of a release that will be refused (F1)", () => {
  const { isOpenByDefault: _, ...old } = JOIN;
  const request = decodeRequest({ kind: "join", ...encodeRequest(old as JoinRequest) });
  strictEqual((request as JoinRequest).featureLevel, JOIN.featureLevel);
});

Deno.test("decodeRequest() rejects a duration outside the range of a timer", () => {
  const forward = (timeoutMs: number): unknown => {
    const request = {
      ...{ id: 1, transaction: false, format: 0, level: "none", freshnessStrict: false } as const,
      ...{ timeoutMs, freshnessMs: 0, linearizableTimeoutMs: 1000 },
    };
    const work = { kind: "query", bodyKind: "sql", request } as const;
    const sent = { body: new Uint8Array(0), credentials: undefined, hops: 1 };
    const asked: ForwardRequest = { kind: "forward", work, ...sent };
    return decodeRequest({ kind: "forward", ...encodeRequest(asked) });
  };
  ok(forward(2 ** 31 - 1));
  for (const timeoutMs of [-1, 2 ** 31]) throws(() => forward(timeoutMs), WireError);
});
