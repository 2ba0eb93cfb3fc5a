/**
 * Batons: the tokens with which a client continues its stream, through any node. Each response
 * carries a new one.
 *
 *   empty-RANDOM              a stream without state
 *   state-STATE-RANDOM-CHECK  a stream whose only state is its connection's (F4)
 *   held-NODE-RANDOM          a stream that the node holds, for its transaction or its SQL texts
 *   open-NODE-RANDOM          the same, in a transaction that none of its SQL texts can commit
 *
 * The first two never expire: many clients return to a stream after minutes, and some would fail
 * permanently if it had. They grant nothing that SQL could not set, so the check only detects a
 * baton that was altered or comes from another cluster. The others are unguessable, and
 * end with a checkpoint from which any leader can continue the stream (checkpoint.ts).
 */
import { crc32c } from "../../../base/checksums/crc32c.ts";
import {
  type ConnectionState,
  connectionText,
  NEW_CONNECTION,
  parseConnection,
  STRICT_QUOTES_DECLINED,
} from "../../../command/connection_state.ts";
import type { Entropy } from "../../../base/os/entropy.ts";
import { HranaProtocolError } from "../protocol/errors.ts";

const NEW_CONNECTION_TEXT = connectionText(NEW_CONNECTION);

const RANDOM_BYTES = 16;
const EMPTY = /^empty-[0-9a-f]{32}$/;
const STATE = /^(state-([-\d_]+)-[0-9a-f]{32})-([0-9a-f]+)$/;
const HELD = /^(held|open)-([1-9]\d{0,14})-[0-9a-f]{32}(?=\.|$)/;
const UTF8 = new TextEncoder();

export type Baton =
  | { readonly kind: "stateless"; readonly connection: ConnectionState }
  | HeldBaton;

export interface HeldBaton {
  readonly kind: "held" | "open";
  readonly nodeId: number;
  /** The part by which its holder knows it. It is a valid baton too. */
  readonly text: string;
  /** The rest; "" in the baton of a cursor whose batch was still running. */
  readonly checkpoint: string;
}

/** The cluster that a baton belongs to. Read only when needed, as the node may be starting. */
export interface Cluster {
  readonly clusterId: Uint8Array;
}

export function statelessBaton(state: ConnectionState, cluster: Cluster, entropy: Entropy): string {
  const connection = connectionText(state);
  if (connection === NEW_CONNECTION_TEXT) return `empty-${random(entropy)}`;
  const content = `state-${connection}-${random(entropy)}`;
  return `${content}-${checkOf(content, cluster)}`;
}

/** @param secret has 24 hexadecimal digits, and is the same for the batons of one held stream. */
export function heldBaton(
  kind: "held" | "open",
  nodeId: number,
  { secret, number }: { readonly secret: string; readonly number: number },
): string {
  return `${kind}-${nodeId}-${secret}${(number >>> 0).toString(16).padStart(8, "0")}`;
}

/** @returns `HeldBaton.text`; undefined for any other baton. */
export function heldPartOf(text: string): string | undefined {
  return HELD.exec(text)?.[0];
}

/** No baton means a new stream. @throws {HranaProtocolError} */
export function parseBaton(text: string | undefined, cluster: Cluster): Baton {
  if (text === undefined || EMPTY.test(text)) {
    return { kind: "stateless", connection: NEW_CONNECTION };
  }
  const [held = "", kind, nodeId] = HELD.exec(text) ?? [];
  if (kind === "held" || kind === "open") {
    return { kind, nodeId: Number(nodeId), text: held, checkpoint: text.slice(held.length) };
  }
  const [, content = "", connection, check] = STATE.exec(text) ?? [];
  if (connection !== undefined && check === checkOf(content, cluster)) {
    return { kind: "stateless", connection: parseConnection(connection, STRICT_QUOTES_DECLINED) };
  }
  throw invalidBaton();
}

export function invalidBaton(): HranaProtocolError {
  return new HranaProtocolError(
    "The baton is not valid: it was altered, or comes from another cluster or an older version",
    "STREAM_EXPIRED",
  );
}

function random(entropy: Entropy): string {
  return entropy.bytes(RANDOM_BYTES).toHex();
}

export function checkOf(content: string, { clusterId }: Cluster): string {
  return crc32c(UTF8.encode(content), crc32c(clusterId)).toString(16);
}
