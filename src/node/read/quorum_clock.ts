/**
 * Tracks when a quorum last acknowledged this leader, for weak reads (E4): the send time of the
 * last heartbeat round to which a majority has responded. Uses only this node's monotonic clock.
 *
 * A response does not identify its heartbeat, so each peer's responses are matched in order, oldest
 * first. A lost response only makes the result older, which is safe. After heartbeats have been
 * forgotten, the read round in a response tells whether it belongs to a forgotten one.
 *
 * Linearizable reads use no clock; see raft/read/read_index.ts.
 */
import type { NodeId } from "../../base/ids.ts";
import { retainKeys } from "../../base/retain_keys.ts";
import type { ConfState } from "../../raft/types.ts";

/** Heartbeats sent within this window count as sent at the time of the first. */
const TOGETHER_MS = 20;

/**
 * The maximum number of unacknowledged send times kept per peer; beyond it, all count as lost. They
 * span more than an election timeout, however many rounds reads trigger.
 */
const UNANSWERED_MAX = 64;

interface Peer {
  /** Send times and counts of unacknowledged heartbeats, oldest first. */
  sent: { readonly ms: number; count: number }[];
  /** The number of responses still expected for discarded heartbeats. */
  ignored: number;
  answeredMs: number;
  /** The newest read round sent in a heartbeat. */
  round: number;
  /**
   * Responses of earlier rounds may belong to forgotten heartbeats, so none counts until one of
   * this round has arrived.
   */
  roundMin: number;
}

/** One per node. */
export class QuorumClock {
  readonly #peers = new Map<NodeId, Peer>();

  /** Records a heartbeat to `to` with this read round; 0 for none. */
  sent(to: NodeId, nowMs: number, round: number): void {
    const peer = this.#peer(to);
    peer.round = Math.max(peer.round, round);
    if (peer.sent.length === 0 && round < peer.roundMin) return;
    const newest = peer.sent.at(-1);
    if (newest !== undefined && nowMs - newest.ms < TOGETHER_MS) {
      newest.count += 1;
      return;
    }
    if (peer.sent.length >= UNANSWERED_MAX) {
      for (const { count } of peer.sent) peer.ignored += count;
      peer.sent = [];
    }
    peer.sent.push({ ms: nowMs, count: 1 });
  }

  /** Records a response from `from` to a heartbeat with this read round. */
  answered(from: NodeId, round: number): void {
    const peer = this.#peer(from);
    if (round < peer.roundMin) return;
    peer.roundMin = 0;
    if (peer.ignored > 0) {
      peer.ignored -= 1;
      return;
    }
    const [oldest] = peer.sent;
    if (oldest === undefined) return;
    peer.answeredMs = Math.max(peer.answeredMs, oldest.ms);
    oldest.count -= 1;
    if (oldest.count === 0) peer.sent.shift();
  }

  /**
   * Some messages to `peer` were lost. Responses to the others may still arrive, because they use a
   * separate connection.
   */
  lost(peer: NodeId): void {
    const known = this.#peers.get(peer);
    if (known === undefined) return;
    known.sent = [];
    known.ignored = 0;
    known.roundMin = known.round + 1;
  }

  /** Called in a new term, in which responses to earlier heartbeats must not count. */
  reset(): void {
    this.#peers.clear();
  }

  onMembersChanged(members: readonly NodeId[]): void {
    retainKeys(this.#peers, members);
  }

  /**
   * The send time of the last round that a quorum acknowledged (both majorities of a joint
   * configuration); Infinity for a sole voter.
   */
  confirmedMs(configuration: ConfState, self: NodeId): number {
    const { voters, votersOutgoing } = configuration;
    return Math.min(this.#majorityMs(voters, self), this.#majorityMs(votersOutgoing, self));
  }

  #majorityMs(voters: readonly NodeId[], self: NodeId): number {
    if (voters.length === 0 || voters.length === 1 && voters[0] === self) return Infinity;
    const times = voters.map((id) =>
      id === self ? Infinity : this.#peers.get(id)?.answeredMs ?? -Infinity
    );
    times.sort((left, right) => right - left);
    return times[Math.floor(voters.length / 2)] ?? -Infinity;
  }

  #peer(id: NodeId): Peer {
    let peer = this.#peers.get(id);
    if (peer === undefined) {
      peer = { sent: [], ignored: 0, answeredMs: -Infinity, round: 0, roundMin: 0 };
      this.#peers.set(id, peer);
    }
    return peer;
  }
}
