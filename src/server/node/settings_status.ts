/** The settings that the `store` section of /status shows, under rqlite's names. */
import { formatDuration } from "../../base/formats/duration.ts";
import type { Config } from "../../config/config.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";

const NANOSECONDS_PER_MS = 1_000_000n;

export interface SettingsStatus {
  /** Added to `store`. */
  readonly store: { readonly [key: string]: StatusTree };
  /** `store.raft.config`, with durations in nanoseconds. */
  readonly raft: StatusTree;
}

/** Dust has one timeout for a silent leader and for an election; both keys show it. */
export function settingsStatus({ nodeId, raft, cluster, log }: Config): SettingsStatus {
  const nanoseconds = (ms: number): bigint => BigInt(Math.round(ms)) * NANOSECONDS_PER_MS;
  return {
    store: {
      apply_timeout: formatDuration(raft.applyTimeoutMs),
      election_timeout: formatDuration(raft.electionTimeoutMs),
      heartbeat_timeout: formatDuration(raft.electionTimeoutMs),
      reap_read_only_timeout: formatDuration(cluster.reapAfterMs.readOnly),
      reap_timeout: formatDuration(cluster.reapAfterMs.voters),
    },
    raft: {
      ElectionTimeout: nanoseconds(raft.electionTimeoutMs),
      HeartbeatTimeout: nanoseconds(raft.electionTimeoutMs),
      LocalID: nodeId,
      LogLevel: log.level.toUpperCase(),
      ShutdownOnRemove: raft.stopsWhenRemoved,
      SnapshotInterval: nanoseconds(raft.snapshotIntervalMs),
      SnapshotThreshold: raft.snapshotEntries,
    },
  };
}
