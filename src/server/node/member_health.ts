/** Builds this node's `MemberHealth` from the status of its parts. */
import { databasesText, DEFAULT_NAME } from "../../base/names/named_database.ts";
import { IMPAIRMENTS } from "../../node/member/health/impairment.ts";
import type { QuarantineCause } from "../../node/member/health/replica_health.ts";
import type {
  HistoryHealth,
  MemberHealth,
  Traffic,
} from "../../node/upkeep/status/member_health.ts";
import type { NodeStatus } from "../../node/member/status/node_status.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";

const QUARANTINE_ALARMS: Readonly<Record<QuarantineCause, string>> = {
  diverged: "its database differs from the others, and must be replaced by a copy",
  corrupt: "it found a corrupt file, and its database must be replaced by a copy",
  missed_load: "it missed a load, and is catching up with a copy",
};

/** Sections of /status; undefined for a part that this node does not have. */
export interface HealthSources
  extends Pick<MemberHealth, "isReady" | "forkAgeMs" | "leaderPriority"> {
  readonly damagedNames?: readonly string[];
  readonly status: Pick<NodeStatus, "appliedIndex" | "commitIndex" | "isLeader" | "impairment">;
  readonly hasFreeSpace: boolean;
  readonly quarantineCause: QuarantineCause | undefined;
  readonly catchUp?: string | undefined;
  readonly traffic: Traffic;
  readonly replicas: StatusTree | undefined;
  readonly logScrub: StatusTree | undefined;
  readonly stateScan: StatusTree | undefined;
  readonly backups: StatusTree | undefined;
  readonly history?: HistoryHealth | undefined;
}

export function memberHealth(sources: HealthSources): MemberHealth {
  const { appliedIndex, commitIndex, isLeader } = sources.status;
  const { quarantineCause, traffic, replicas, logScrub, stateScan, backups, history } = sources;
  const backup = backups === undefined ? undefined : {
    destination: textIn(backups, "upload_destination"),
    interval: textIn(backups, "upload_interval"),
    lastTime: textIn(backups, "last_upload_time"),
    lastError: textIn(backups, "last_error"),
  };
  const { isReady, forkAgeMs, leaderPriority, damagedNames = [] } = sources;
  const withCause = (text: string, cause = ""): string | false =>
    cause !== "" && `${text}: ${cause}`;
  const { impairment = sources.hasFreeSpace ? undefined : "disk_full" } = sources.status;
  const alarms = [
    impairment !== undefined && IMPAIRMENTS[impairment].text,
    quarantineCause !== undefined && QUARANTINE_ALARMS[quarantineCause],
    withCause("it is catching up", sources.catchUp),
    textIn(replicas, "state") === "undecided" && "the replicas differ, and no majority agrees",
    withCause("its Raft log is damaged", textIn(logScrub, "damage")),
    withCause("its database file is damaged", textIn(stateScan, "damage")),
    damagedNames.length > 0 && `it has no good copy of ${databasesText(damagedNames)}`,
    // Only the leader tries again, so another node's last error would stay for ever.
    isLeader && withCause("the last automatic backup failed", backup?.lastError),
    withCause("it cannot store the history", history?.lastError),
  ].filter((alarm) => alarm !== false);
  const damagedCount = damagedNames.length;
  return {
    ...traffic,
    appliedIndex,
    commitIndex,
    alarms,
    backup,
    history,
    isReady,
    damagedCount,
    ...damagedNames.includes(DEFAULT_NAME) && { isDefaultDamaged: true },
    forkAgeMs,
    leaderPriority,
  };
}

function textIn(section: StatusTree | undefined, key: string): string {
  const value = (section as Readonly<Record<string, StatusTree>> | undefined)?.[key];
  return typeof value === "string" ? value : "";
}
