/**
 * The handshake: the hello message that each side sends first on a stream, and its validation. Both
 * sides validate it, so that no data crosses between clusters, reaches a node that has replaced the
 * intended recipient, or passes between unrelated builds (build
 * fingerprint, Q16).
 */
import { REFUSALS } from "../base/errors/error_reasons.ts";
import { nodeId } from "../base/names/ids.ts";
import { isSameIdentity } from "../command/member_table.ts";
import { buildRefusal, UNKNOWN_BUILD } from "./fingerprint.ts";
import { type Hello, Lane } from "./generated/dust.ts";
import type { LocalIdentity, Peer, RemoteIdentity } from "./peer_identity.ts";

/**
 * Incremented only if old and new versions cannot communicate at all. Feature levels (F1) govern
 * what they may send.
 */
const PROTOCOL = 1;

/** One of the two streams to a peer (separate control and bulk connections, N1). */
export type StreamName = "control" | "bulk";

const NO_BYTES = new Uint8Array(0);
const LANES: Readonly<Record<StreamName, Lane>> = {
  control: Lane.LANE_CONTROL,
  bulk: Lane.LANE_BULK,
};

/** Builds this node's hello. `to` is the intended recipient, or undefined for any node. */
export function makeHello(
  identity: LocalIdentity,
  { to, lane }: {
    readonly to?: Pick<Peer, "nodeId" | "incarnation"> | undefined;
    readonly lane?: StreamName | undefined;
  },
): Hello {
  return {
    protocol: PROTOCOL,
    clusterId: identity.clusterId ?? NO_BYTES,
    nodeId: identity.nodeId,
    incarnation: identity.incarnation,
    bootNonce: identity.bootNonce,
    name: identity.name,
    raftAddress: identity.raftAddress,
    apiUrl: identity.apiUrl,
    build: { ...identity.build, predecessors: [...identity.build.predecessors] },
    featureLevel: identity.featureLevel,
    clusterLevel: identity.clusterLevel?.() ?? 0,
    version: identity.version,
    memoryBytes: identity.memoryBytes ?? 0,
    extensions: identity.extensions ?? "",
    toNodeId: to?.nodeId ?? 0,
    toIncarnation: to?.incarnation ?? NO_BYTES,
    lane: lane === undefined ? Lane.LANE_UNSPECIFIED : LANES[lane],
  };
}

/** Returns the stream that a hello opens, or undefined if it names none. */
export function streamNameOf(hello: Hello): StreamName | undefined {
  if (hello.lane === Lane.LANE_CONTROL) return "control";
  return hello.lane === Lane.LANE_BULK ? "bulk" : undefined;
}

/** Returns the identity of a hello's sender. Byte strings are copied. */
export function identityOf(hello: Hello): RemoteIdentity {
  return {
    clusterId: hello.clusterId.length === 0 ? undefined : hello.clusterId.slice(),
    nodeId: nodeId(hello.nodeId),
    incarnation: hello.incarnation.slice(),
    bootNonce: hello.bootNonce.slice(),
    name: hello.name,
    raftAddress: hello.raftAddress,
    apiUrl: hello.apiUrl,
    build: hello.build ?? UNKNOWN_BUILD,
    featureLevel: hello.featureLevel,
    announcedLevel: hello.clusterLevel,
    version: hello.version,
    memoryBytes: hello.memoryBytes === 0 ? undefined : hello.memoryBytes,
    extensions: hello.extensions,
  };
}

/**
 * Returns why this node cannot exchange Raft messages or snapshots with the sender of `hello`, or
 * undefined if it can. `expected` is the member that the sender must be, or undefined if this node
 * does not know it.
 */
export function refusalOf(
  hello: Hello,
  { local, expected }: {
    readonly local: LocalIdentity;
    readonly expected: Pick<Peer, "nodeId" | "incarnation"> | undefined;
  },
): string | undefined {
  const who = `${local.name} (node ${local.nodeId})`;
  if (hello.protocol !== PROTOCOL) {
    return `${who} speaks protocol ${PROTOCOL}, not ${hello.protocol}: run compatible versions`;
  }
  if (local.clusterId === undefined || !isSameIdentity(hello.clusterId, local.clusterId)) {
    return `${who}${REFUSALS.cluster}${clusterName(local.clusterId)}, not to ` +
      `${clusterName(hello.clusterId)}: check addresses and data directories`;
  }
  const isForAnyNode = hello.toNodeId === 0;
  if (!isForAnyNode && hello.toNodeId !== local.nodeId) {
    return `${who} is at the former address of node ${hello.toNodeId}, which was replaced or has moved`;
  }
  if (!isForAnyNode && !isSameIdentity(hello.toIncarnation, local.incarnation)) {
    return `${who} has a different incarnation than expected: its data directory was replaced; ` +
      `remove the member and let this node join again`;
  }
  const isExpected = expected === undefined || (hello.nodeId === expected.nodeId &&
    isSameIdentity(hello.incarnation, expected.incarnation));
  if (!isExpected) {
    return `Node ${hello.nodeId} (${hello.name}) is known to ${who} under a different incarnation or id: ` +
      `its data directory was replaced; remove the member and let it join again`;
  }
  return buildRefusal(identityOf(hello), local);
}

/** Returns why an RPC call is refused (a different protocol or cluster), or undefined. */
export function callRefusalOf(hello: Hello, local: LocalIdentity): string | undefined {
  if (hello.protocol !== PROTOCOL) {
    return `${local.name} speaks protocol ${PROTOCOL}, not ${hello.protocol}: run compatible versions`;
  }
  if (hello.clusterId.length === 0 || local.clusterId === undefined) return undefined;
  if (isSameIdentity(hello.clusterId, local.clusterId)) return undefined;
  return `${local.name} belongs to cluster ${clusterName(local.clusterId)}, ${hello.name} to ` +
    `${clusterName(hello.clusterId)}: check addresses and data directories`;
}

function clusterName(id: Uint8Array | undefined): string {
  return id === undefined || id.length === 0 ? "(none)" : id.toHex();
}
