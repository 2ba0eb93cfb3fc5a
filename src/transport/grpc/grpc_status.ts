/** How the ends of streams appear in gRPC's status codes, and how failed connections are explained. */
import type { StreamEnd } from "./byte_stream.ts";

const STATUS = {
  ok: 0,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  unavailable: 14,
  unauthenticated: 16,
} as const;

/** The status with which the accepting side closes a stream. */
export function closingCodeOf(kind: "refused" | "busy" | "closed"): number {
  if (kind === "refused") return STATUS.failedPrecondition;
  return kind === "busy" ? STATUS.resourceExhausted : STATUS.unavailable;
}

export function endKindOf(code: number): StreamEnd["kind"] {
  switch (code) {
    case STATUS.ok:
      return "done";
    case STATUS.failedPrecondition:
    case STATUS.unauthenticated:
    case STATUS.permissionDenied:
      return "refused";
    case STATUS.resourceExhausted:
      return "busy";
    default:
      return "broken";
  }
}

/**
 * Errors of a connection that was established but closed before any data arrived. This is how a TLS
 * 1.3 server rejects a client certificate, and Deno gives neither side the reason.
 */
const CLOSED_IMMEDIATELY = /^(?:write EPIPE|read ECONNRESET|Failed to connect)\b/;

export const CLOSED_MESSAGE =
  "The peer closed the connection immediately: it may be a node of rqlite, which cannot share a " +
  "cluster with Dust; or it requires TLS (--node-cert, --node-key and --node-ca-cert), or does not " +
  "trust the CA of this node's certificate";

const UNKNOWN_ISSUER = /unable to (?:verify|get)|self.signed|UnknownIssuer/i;
const NAME_THE_CA = "; set --node-ca-cert to the certificate of the CA that signed the peer's";

/** @param reason the message of the socket's error. */
export function noConnectionText(reason: string): string {
  if (CLOSED_IMMEDIATELY.test(reason)) return CLOSED_MESSAGE;
  return `No connection: ${reason}${UNKNOWN_ISSUER.test(reason) ? NAME_THE_CA : ""}`;
}
