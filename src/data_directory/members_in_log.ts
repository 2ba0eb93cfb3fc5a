/**
 * Computes the members as of the last log entry, and the voter sets that need a majority. The
 * database alone is not enough, because a snapshot may predate most members. A change past the
 * local commit index may be committed on other nodes, so every configuration from there on counts.
 */
import { logIndex } from "../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../base/limits.ts";
import { changeMembers, decodeMemberTable, NO_MEMBERS } from "../command/member_table.ts";
import type { SegmentedLog } from "../log/segmented_log.ts";
import { decodeConfChange } from "../raft/membership/conf_change.ts";
import {
  allMembers,
  allVoters,
  decodeConfiguration,
  EMPTY_CONFIGURATION,
} from "../raft/membership/configuration.ts";
import { changeConfiguration } from "../raft/membership/configuration_changer.ts";
import type { ConfState } from "../raft/types.ts";
import type { StateIdentity } from "../state_machine/system_tables/state_record.ts";

/** A member of the cluster, as of the last log entry. */
export interface ReportedMember {
  readonly nodeId: number;
  readonly name: string;
  readonly address: string;
  readonly isVoter: boolean;
}

/**
 * Replays the membership changes after `appliedIndex` on top of the database's `identity`. Without
 * a log, returns the database's own members. @throws {LogDamageError} if the log cannot be read.
 */
export async function membersByLog(
  log: SegmentedLog | undefined,
  state: {
    readonly identity: Pick<StateIdentity, "configuration" | "members">;
    readonly appliedIndex: number;
  },
): Promise<{ members: readonly ReportedMember[]; voters: readonly (readonly number[])[] }> {
  let configuration = decodeConfiguration(state.identity.configuration) ?? EMPTY_CONFIGURATION;
  let table = state.identity.members;
  let counted = halvesOf(configuration);
  const to = log === undefined ? 0 : log.lastIndex + 1;
  for (let from = state.appliedIndex + 1; log !== undefined && from < to;) {
    const range = { from: logIndex(from), to: logIndex(to), sizeBytesMax: APPLY_BATCH_BYTES_MAX };
    const entries = await log.read(range);
    if (entries.length === 0) break;
    from += entries.length;
    for (const { index, kind, payload } of entries) {
      const change = kind === "conf_change" ? decodeConfChange(payload) : undefined;
      if (change === undefined) continue;
      const outcome = changeConfiguration(configuration, change);
      if (outcome.kind === "changed") configuration = outcome.configuration;
      const put = change.context.length === 0 ? NO_MEMBERS : decodeMemberTable(change.context);
      const memberIds = allMembers(configuration);
      table = changeMembers(table, { put: put?.members ?? [], memberIds });
      if (index <= log.hardState.commit) counted = [];
      counted.push(...halvesOf(configuration));
    }
  }
  const voters = allVoters(configuration);
  const members = table.members.map(({ nodeId, name, raftAddress: address }) => ({
    nodeId,
    name,
    address,
    isVoter: voters.some((id) => id === nodeId),
  }));
  return { members, voters: counted };
}

function halvesOf({ voters, votersOutgoing }: ConfState): (readonly number[])[] {
  return [voters, votersOutgoing].filter((half) => half.length > 0);
}
