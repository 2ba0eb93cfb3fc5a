import { deepStrictEqual, notStrictEqual, throws } from "node:assert/strict";
import { NEW_CONNECTION, parseConnection } from "../../../command/connection_state.ts";
import { DenoEntropy } from "../../../base/os/deno_entropy.ts";
import { heldBaton, parseBaton, statelessBaton } from "./baton.ts";

const CLUSTER = { clusterId: new Uint8Array(16).fill(1) };
const OTHER_CLUSTER = { clusterId: new Uint8Array(16).fill(2) };
const STATE = parseConnection("65_400_-41_2_7");
const INVALID = { hranaCode: "STREAM_EXPIRED", message: /baton is not valid/ };
const entropy = new DenoEntropy();

const secret = "0123456789abcdef01234567";

Deno.test("parseBaton() returns the connection or the node that a baton was made with (F4)", () => {
  for (const connection of [STATE, NEW_CONNECTION]) {
    const baton = statelessBaton(connection, CLUSTER, entropy);
    deepStrictEqual(parseBaton(baton, CLUSTER), { kind: "stateless", connection });
    notStrictEqual(statelessBaton(connection, CLUSTER, entropy), baton);
  }
  for (const kind of ["held", "open"] as const) {
    const text = heldBaton(kind, 12, { secret, number: 1 });
    deepStrictEqual(parseBaton(text, CLUSTER), { kind, nodeId: 12, text, checkpoint: "" });
    notStrictEqual(heldBaton(kind, 12, { secret, number: 2 }), text);
  }
  const fresh = { kind: "stateless", connection: NEW_CONNECTION };
  deepStrictEqual(parseBaton(undefined, CLUSTER), fresh);
});

Deno.test("parseBaton() rejects a connection's baton that is altered, truncated or from another cluster", () => {
  const baton = statelessBaton(STATE, CLUSTER, entropy);
  throws(() => parseBaton(baton, OTHER_CLUSTER), INVALID);
  for (let at = 0; at < baton.length; at++) {
    const altered = baton.slice(0, at) + (baton[at] === "0" ? "1" : "0") + baton.slice(at + 1);
    throws(() => parseBaton(altered, CLUSTER), INVALID, altered);
    throws(() => parseBaton(baton.slice(0, at), CLUSTER), INVALID);
  }
  throws(() => parseBaton(heldBaton("held", 0, { secret, number: 1 }), CLUSTER), INVALID);
});
