/**
 * A change of the voters must not let a majority form in which no member has the file of a load or a
 * fork (S6). The log does not show who has it, so this goes by what the members report to have applied.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import type { ConfChange } from "../../../raft/membership/conf_change.ts";
import { changeConfiguration } from "../../../raft/membership/configuration_changer.ts";
import { majoritySize } from "../../../raft/membership/quorum.ts";
import type { ApplyQueue } from "../../loop/apply/apply_queue.ts";
import type { ProgressWatch } from "../health/progress_watch.ts";
import type { Members } from "../../loop/membership/applied_members.ts";
import type { NamedList } from "../../ports/named_databases.ts";
import type { NodeStatus } from "../status/node_status.ts";

export interface LoadHoldersOptions {
  readonly loop: {
    readonly members: Members;
    readonly applyQueue: Pick<ApplyQueue, "lastLoadIndex">;
  };
  readonly status: Pick<NodeStatus, "id">;
  readonly named: Pick<NamedList, "lastLoadIndex">;
  readonly links: Pick<ProgressWatch, "reportOf">;
}

/** For the leader. Returns why the change must wait, if it must. */
export function holdersRefusal(
  { loop, status, named, links }: LoadHoldersOptions,
  change: ConfChange,
): OperatingError | undefined {
  const index = Math.max(loop.applyQueue.lastLoadIndex, named.lastLoadIndex);
  if (index === 0) return undefined;
  const before = loop.members.configuration;
  const outcome = changeConfiguration(before, change);
  if (outcome.kind !== "changed" || `${outcome.configuration.voters}` === `${before.voters}`) {
    return undefined;
  }
  const { voters } = outcome.configuration;
  const lacking = voters.filter((voter) =>
    voter !== status.id && (links.reportOf(voter)?.passedIndex ?? 0) < index
  );
  if (lacking.length < majoritySize(voters)) return undefined;
  return new OperatingError(
    "overloaded",
    `Cannot change members until more voters have applied the load or fork at index ${index}`,
  );
}
