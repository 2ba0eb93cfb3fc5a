/**
 * Test fixtures for peer networks: real gRPC on loopback, services that record their callbacks, and
 * polling with a deadline. Every network is closed at the end of its test.
 */
import { type NodeId, nodeId } from "../../base/names/ids.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { DenoEntropy } from "../../base/os/deno_entropy.ts";
import type { Message } from "../../raft/message.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import type { LocalIdentity, Peer } from "../peer_identity.ts";
import { PeerNetwork, type PeerNetworkOptions } from "../peer_network.ts";
import type { PeerServices } from "../peer_services.ts";
import { withoutAbsentFields } from "./packets.ts";
import { FEATURE_LEVEL } from "../../command/feature_level.ts";

const WAIT_MS_MAX = 10_000;

/** What a node's services received: the Raft messages, and all other events as text. */
export interface Recorded {
  readonly messages: Message[];
  readonly events: string[];
}

/** A network, its recorded events and its address. */
export interface TestNode {
  readonly network: PeerNetwork;
  readonly recorded: Recorded;
  readonly peer: Peer;
}

/** Returns an id of 16 identical bytes. */
export function idOf(byte: number): Uint8Array {
  return new Uint8Array(16).fill(byte);
}

/** Returns the identity of node `id` in cluster 1. Its incarnation is derived from its id. */
export function identityOf(id: number, changes: Partial<LocalIdentity> = {}): LocalIdentity {
  return {
    clusterId: idOf(1),
    nodeId: nodeId(id),
    incarnation: idOf(id),
    bootNonce: crypto.getRandomValues(new Uint8Array(8)),
    name: `n${id}`,
    raftAddress: "",
    apiUrl: `http://n${id}`,
    build: { fingerprint: "sqlite", predecessors: [] },
    allowsOtherSqlite: false,
    featureLevel: FEATURE_LEVEL,
    version: "test",
    ...changes,
  };
}

/** Returns services that record every callback. `changes` overrides individual callbacks. */
export function recordingServices(
  recorded: Recorded,
  changes: Partial<PeerServices> = {},
): PeerServices {
  const note = (text: string): void => void recorded.events.push(text);
  return {
    receive: (message) => void recorded.messages.push(withoutAbsentFields(message)),
    onReport: (id: NodeId) => note(`report ${id}`),
    onUnreachable: (id: NodeId) => note(`unreachable ${id}`),
    onSnapshotReport: (id, outcome) => note(`snapshot ${id} ${outcome}`),
    onLeaderGone: (id, nonce) => note(`gone ${id} ${nonce}`),
    onLeaderBack: (id, nonce) => note(`back ${id} ${nonce}`),
    onDuplicate: (id) => note(`duplicate ${id}`),
    onRefused: (id, reason) => note(`refused ${id}: ${reason}`),
    onForeignCall: () => {},
    onSnapshotRefused: (id, reason) => note(`refused snapshot of ${id}: ${reason}`),
    receiveSnapshot: () => Promise.resolve(undefined),
    answer: () => Promise.reject(new Error("No call handler")),
    write: () => Promise.reject(new Error("No write handler")),
    onBug: (error) => note(`bug ${error}`),
    ...changes,
  };
}

/** Creates networks and closes them on disposal. Declare it with `await using`. */
export class TestNetworks {
  readonly #nodes: PeerNetwork[] = [];

  /** Opens a network that listens on a free port. */
  async open(
    identity: LocalIdentity,
    changes: Partial<PeerNetworkOptions> & { readonly answers?: Partial<PeerServices> } = {},
  ): Promise<TestNode> {
    const recorded: Recorded = { messages: [], events: [] };
    const { answers, ...options } = changes;
    const network = new PeerNetwork({
      identity,
      listen: { host: "127.0.0.1", port: 0 },
      tls: undefined,
      clock: new DenoClock(),
      entropy: new DenoEntropy(),
      logger: new Logger({
        level: "ERROR",
        format: "text",
        component: "transport",
        sink: () => undefined,
        wallClockMs: () => 0,
      }),
      services: recordingServices(recorded, answers),
      ...options,
    });
    this.#nodes.push(network);
    const { port } = await network.listen();
    const peer = {
      nodeId: identity.nodeId,
      incarnation: identity.incarnation,
      address: `127.0.0.1:${port}`,
    };
    return { network, recorded, peer };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.#nodes.map((network) => network.close()));
  }
}

/** Makes the nodes members of one cluster. */
export function introduce(...nodes: readonly TestNode[]): void {
  for (const node of nodes) {
    const peers = nodes.filter((each) => each !== node).map((each) => each.peer);
    node.network.setPeers({ peers, nextNodeId: 100 });
  }
}

/** Waits until `condition` holds. @throws {Error} on timeout. */
export async function until(condition: () => boolean, what: string): Promise<void> {
  const clock = new DenoClock();
  const startMs = clock.monotonicMs();
  while (!condition()) {
    if (clock.monotonicMs() - startMs > WAIT_MS_MAX) {
      throw new Error(`Timed out waiting for: ${what}`);
    }
    await clock.sleep(2);
  }
}

/** Waits until both streams from `node` to each of its peers are up. */
export function untilConnected(node: TestNode): Promise<void> {
  return until(
    () =>
      node.network.peers().every(({ control, bulk }) => control.isConnected && bulk.isConnected),
    "streams are up",
  );
}
