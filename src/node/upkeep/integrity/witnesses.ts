/**
 * A copy is not a second witness (V4). It has whatever was wrong with its source, and an outdated page has
 * a valid checksum. The leader therefore leaves copies out of a check's result if only they make the majority.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import type { MemberDigest } from "../../../command/command.ts";
import { allVoters } from "../../../raft/membership/configuration.ts";
import type { ConfState } from "../../../raft/types.ts";
import { evaluateDigests } from "../../member/health/consistency_result.ts";

/** The members whose reports say that they have a copy which no full comparison has confirmed. */
export type Copies = ReadonlySet<number>;

/** @returns the digests that count. If any are left out, no majority remains. */
export function countedDigests(
  digests: readonly MemberDigest[],
  { copies, configuration }: { readonly copies: Copies; readonly configuration: ConfState },
): readonly MemberDigest[] {
  const result = evaluateDigests(digests, configuration);
  if (result.kind !== "decided" || result.diverged.length === 0) return digests;
  const witnesses = witnessesAmong(result.healthy, copies);
  // Members that differ from each other are not wrong together.
  const others = Map.groupBy(
    result.diverged,
    (id) => digests.find(({ nodeId }) => nodeId === id)?.digest,
  );
  const voters = allVoters(configuration);
  // Read replicas lose a tie, or one that is sick would stop voters that all agree.
  const isOutnumbered = (group: readonly NodeId[]): boolean => {
    const lead = witnesses.length - witnessesAmong(group, copies).length;
    return lead > 0 || lead === 0 && !group.some((id) => voters.includes(id));
  };
  if ([...others.values()].every(isOutnumbered)) return digests;
  const counted = new Set<number>([...witnesses, ...result.diverged]);
  return digests.filter(({ nodeId }) => counted.has(nodeId));
}

/** Any of the others may be a copy's source. Without others, the copies may have the same source. */
function witnessesAmong(members: readonly NodeId[], copies: Copies): readonly NodeId[] {
  const originals = members.filter((id) => !copies.has(id));
  return originals.length > 0 ? originals : members.slice(0, 1);
}

/**
 * Whether the copies among these members, which have agreed on all rows, now count. They do if one of the others
 * is not their source, or if no voter is left that could have better data.
 */
export function confirmsCopies(
  agreed: readonly NodeId[],
  { copies, configuration }: { readonly copies: Copies; readonly configuration: ConfState },
): boolean {
  return witnessesAmong(agreed, copies).length > 1 ||
    allVoters(configuration).every((id) => agreed.includes(id));
}
