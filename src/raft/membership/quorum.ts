/**
 * Quorum arithmetic for a single majority and for the two majorities of a joint configuration (Raft
 * section 6). These are pure functions over voter lists without duplicates.
 */
import type { NodeId } from "../../base/names/ids.ts";

/** `won` and `lost` are final: no further vote can change them. */
export type VoteResult = "won" | "lost" | "pending";

/** The quorum index of an empty voter set. Infinity makes that set neutral in a joint quorum. */
export const UNBOUNDED_INDEX = Number.POSITIVE_INFINITY;

/** Votes needed among `voters`. */
export function majoritySize(voters: readonly NodeId[]): number {
  return Math.floor(voters.length / 2) + 1;
}

/**
 * The largest index that a majority of `voters` has reached, or `UNBOUNDED_INDEX` if there are no
 * voters. `reached` returns 0 for a voter whose index is unknown.
 */
export function majorityIndex(
  voters: readonly NodeId[],
  reached: (voter: NodeId) => number,
): number {
  if (voters.length === 0) return UNBOUNDED_INDEX;
  // Insertion sort, ascending: groups are small and this runs for every acknowledgement.
  const sorted: number[] = [];
  for (const voter of voters) {
    const value = reached(voter);
    let at = sorted.length;
    while (at > 0 && (sorted[at - 1] as number) > value) {
      sorted[at] = sorted[at - 1] as number;
      at--;
    }
    sorted[at] = value;
  }
  return sorted[voters.length - majoritySize(voters)] as number;
}

/**
 * The result of a vote. `vote` returns undefined for a voter that has not responded. An empty voter
 * set wins.
 */
export function majorityVote(
  voters: readonly NodeId[],
  vote: (voter: NodeId) => boolean | undefined,
): VoteResult {
  if (voters.length === 0) return "won";
  let yes = 0;
  let no = 0;
  for (const voter of voters) {
    const value = vote(voter);
    if (value === true) yes++;
    if (value === false) no++;
  }
  const needed = majoritySize(voters);
  if (yes >= needed) return "won";
  return voters.length - no >= needed ? "pending" : "lost";
}

/** The two voter sets. `votersOutgoing` is empty unless the configuration is joint. */
export interface JointVoters {
  readonly voters: readonly NodeId[];
  readonly votersOutgoing: readonly NodeId[];
}

/** Like `majorityIndex`, but requires both majorities. */
export function jointIndex(joint: JointVoters, reached: (voter: NodeId) => number): number {
  const incoming = majorityIndex(joint.voters, reached);
  if (joint.votersOutgoing.length === 0) return incoming;
  return Math.min(incoming, majorityIndex(joint.votersOutgoing, reached));
}

/** Like `majorityVote`, but requires both majorities. */
export function jointVote(
  joint: JointVoters,
  vote: (voter: NodeId) => boolean | undefined,
): VoteResult {
  const incoming = majorityVote(joint.voters, vote);
  const outgoing = majorityVote(joint.votersOutgoing, vote);
  if (incoming === outgoing) return incoming;
  return incoming === "lost" || outgoing === "lost" ? "lost" : "pending";
}

/** Whether the voters for which `counts` holds could elect a leader. */
export function isQuorum(joint: JointVoters, counts: (voter: NodeId) => boolean): boolean {
  return jointVote(joint, counts) === "won";
}
