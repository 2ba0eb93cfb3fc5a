/**
 * A point-in-time copy of a Raft node's status, for operators and tests.
 */
import type { LogIndex, NodeId } from "../base/names/ids.ts";
import type { ProgressState } from "./replication/progress.ts";
import type { RaftState } from "./state.ts";
import type { ConfState, HardState, SoftState } from "./types.ts";

/** One member as its leader sees it. */
export interface MemberStatus {
  readonly id: NodeId;
  readonly state: ProgressState;
  /** The last entry known to be durable on the member. */
  readonly match: LogIndex;
  readonly next: LogIndex;
  readonly isLearner: boolean;
  readonly isPaused: boolean;
  /** Whether it was heard from since the last quorum check. */
  readonly isActive: boolean;
  /** 0 unless a snapshot is in flight. */
  readonly pendingSnapshot: LogIndex;
  readonly inflightAppends: number;
  readonly inflightBytes: number;
}

export interface RaftStatus extends SoftState, HardState {
  readonly id: NodeId;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  /** All entries up to this index are durable locally. */
  readonly stableIndex: LogIndex;
  readonly applied: LogIndex;
  readonly configuration: ConfState;
  /** The target of the leadership transfer in progress, or 0. */
  readonly transferee: NodeId;
  readonly uncommittedBytes: number;
  /** Whether this follower is waiting for a snapshot that it requested. */
  readonly wantsSnapshot: boolean;
  /** Ascending ids; empty unless this node leads. */
  readonly members: readonly MemberStatus[];
}

export function statusOf(state: RaftState): RaftStatus {
  const { log } = state;
  return {
    ...state.hardState,
    id: state.id,
    leader: state.leader,
    role: state.role,
    firstIndex: log.firstIndex,
    lastIndex: log.lastIndex,
    stableIndex: log.stableIndex,
    applied: log.applied,
    configuration: state.members.configuration,
    transferee: state.transferee,
    uncommittedBytes: state.uncommittedBytes,
    wantsSnapshot: state.wantsSnapshot,
    members: state.role === "leader" ? memberStatuses(state) : [],
  };
}

function memberStatuses(state: RaftState): readonly MemberStatus[] {
  const statuses: MemberStatus[] = [];
  for (const id of state.members.ids) {
    const progress = state.members.progress(id);
    if (progress === undefined) continue;
    statuses.push({
      id,
      state: progress.state,
      match: progress.match,
      next: progress.next,
      isLearner: state.members.isLearner(id),
      isPaused: progress.isPaused,
      isActive: progress.isActive,
      pendingSnapshot: progress.pendingSnapshot,
      inflightAppends: progress.inflights.count,
      inflightBytes: progress.inflights.sizeBytes,
    });
  }
  return statuses;
}
