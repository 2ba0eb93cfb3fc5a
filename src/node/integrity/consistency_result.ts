/**
 * Evaluates the digests of one consistency check (V1). Every node that applies the result entry
 * reaches the same conclusion, because it depends only on that entry and on the configuration at
 * its log position.
 *
 * A digest is correct when a majority of all voters, counting those that did not report, has it. A
 * joint configuration needs a majority of both voter sets. A member that reported another digest
 * has diverged. So diverged members are never a majority, even together with quarantined members,
 * which do not report.
 */
import { assert } from "../../base/assert.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import type { MemberDigest } from "../../command/command.ts";
import { allMembers } from "../../raft/membership/configuration.ts";
import { jointVote } from "../../raft/membership/quorum.ts";
import type { ConfState } from "../../raft/types.ts";

/** The conclusion drawn from a check. Member lists are unordered. */
export type ConsistencyResult =
  /** All reports agree, but they are too few to form a majority. */
  | { readonly kind: "unknown" }
  /** A majority of all voters holds `digest`. */
  | {
    readonly kind: "decided";
    readonly digest: string;
    readonly healthy: readonly NodeId[];
    readonly diverged: readonly NodeId[];
  }
  /** The digests differ and none has a majority. */
  | { readonly kind: "undecided"; readonly reported: readonly NodeId[] };

/** Evaluates the reported digests. Reports from removed members are ignored. */
export function evaluateDigests(
  reports: readonly MemberDigest[],
  configuration: ConfState,
): ConsistencyResult {
  const members = allMembers(configuration);
  const digests = new Map<NodeId, string>();
  for (const report of reports) {
    const id = nodeId(report.nodeId);
    // If a member appears twice, every node uses its first report.
    if (members.includes(id) && !digests.has(id)) digests.set(id, report.digest);
  }
  const reported = [...digests.keys()];
  const isDiffering = new Set(digests.values()).size > 1;
  const majorityDigest = [...new Set(digests.values())].find((digest) =>
    jointVote(configuration, (id) => digests.get(id) === digest) === "won"
  );
  if (majorityDigest === undefined) return isDiffering ? { kind: "undecided", reported } : UNKNOWN;
  const healthy = reported.filter((id) => digests.get(id) === majorityDigest);
  const diverged = reported.filter((id) => digests.get(id) !== majorityDigest);
  assert(
    jointVote(configuration, (id) => diverged.includes(id)) !== "won",
    "evaluateDigests: a majority would go into quarantine",
  );
  return { kind: "decided", digest: majorityDigest, healthy, diverged };
}

const UNKNOWN = { kind: "unknown" } as const;
