/**
 * Evaluates the digests of one consistency check (V1). Every node that applies the result entry
 * reaches the same conclusion, because it depends only on that entry and on the configuration at
 * its log position.
 *
 * A digest is correct when a majority of all voters, counting those that did not report, has it. A
 * joint configuration needs a majority of both voter sets. A member that reported another digest
 * has diverged. So diverged members are never a majority, even together with quarantined members,
 * which do not report.
 *
 * The one exception is a tie-break during an upgrade (mixed_builds.ts). The leader adds it to the
 * digests as a note: an item with node id 0, which is that of no member.
 */
import { assert } from "../../../base/errors/assert.ts";
import { type NodeId, nodeId } from "../../../base/names/ids.ts";
import type { MemberDigest } from "../../../command/command.ts";
import { allMembers } from "../../../raft/membership/configuration.ts";
import { jointVote } from "../../../raft/membership/quorum.ts";
import { type ConfState, NO_NODE } from "../../../raft/types.ts";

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
  /** No digest has a majority during an upgrade, and `member` is to be re-seeded from `leader`. */
  | {
    readonly kind: "tie_break";
    readonly leader: NodeId;
    readonly member: NodeId;
    readonly reported: readonly NodeId[];
  }
  /** The digests differ and none has a majority. */
  | { readonly kind: "undecided"; readonly reported: readonly NodeId[] };

/** The note that ends an upgrade: all members run one build, and all voters are equal. */
export const UPGRADED_NOTE: MemberDigest = { nodeId: NO_NODE, digest: "upgraded" };

const TIE_BREAK = /^re-seed (\d+) from (\d+)$/;

/** The note that has `member` re-seeded although no majority contradicts it. */
export function tieBreakNote(
  { leader, member }: { readonly leader: NodeId; readonly member: NodeId },
): MemberDigest {
  return { nodeId: NO_NODE, digest: `re-seed ${member} from ${leader}` };
}

/** Whether a check result ends an upgrade. */
export function endsUpgrade(reports: readonly MemberDigest[]): boolean {
  return noteOf(reports) === UPGRADED_NOTE.digest;
}

function noteOf(reports: readonly MemberDigest[]): string {
  return reports.find((report) => report.nodeId === NO_NODE)?.digest ?? "";
}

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
  if (majorityDigest === undefined) {
    const [member, leader] = TIE_BREAK.exec(noteOf(reports))?.slice(1).map(Number).map(nodeId) ??
      [];
    if (
      member !== undefined && leader !== undefined && digests.has(member) && digests.has(leader)
    ) {
      return { kind: "tie_break", leader, member, reported };
    }
    return isDiffering ? { kind: "undecided", reported } : UNKNOWN;
  }
  const healthy = reported.filter((id) => digests.get(id) === majorityDigest);
  const diverged = reported.filter((id) => digests.get(id) !== majorityDigest);
  assert(
    jointVote(configuration, (id) => diverged.includes(id)) !== "won",
    "evaluateDigests: a majority would go into quarantine",
  );
  return { kind: "decided", digest: majorityDigest, healthy, diverged };
}

const UNKNOWN = { kind: "unknown" } as const;
