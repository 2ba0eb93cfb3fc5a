/**
 * Settings of the Raft core, validated once. Time is measured only in ticks; the driver decides how
 * long a tick is. Dust runs with `productionConfig`, which follows the rules for timers (E1), apply
 * after fsync (D1) and peer connections (N1). Other values exist for the scenario files (etcd's
 * test data), which pin the behavior of a simpler configuration.
 */
import { assert } from "../base/errors/assert.ts";
import type { NodeId } from "../base/names/ids.ts";
import { NO_NODE } from "./types.ts";

/** The settings of one Raft node. They cannot be changed after construction. */
export interface RaftConfig {
  readonly id: NodeId;
  /**
   * Election timeouts are drawn from `[electionTicks, electionTicksMax]`. A leader lease lasts
   * `electionTicks`.
   */
  readonly electionTicks: number;
  readonly electionTicksMax: number;
  /** The heartbeat interval; less than `electionTicks`. */
  readonly heartbeatTicks: number;
  /**
   * Whether a node first checks that it could win before starting an election (Raft thesis 9.6).
   */
  readonly preVote: boolean;
  /** Ticks after which a pre-candidate retries; 0 waits for the election timeout (timers, E1). */
  readonly preVoteRetryTicks: number;
  /** Whether a leader steps down without recent contact from a quorum, and voters honor leases. */
  readonly checkQuorum: boolean;
  /** Ticks between two quorum checks. */
  readonly checkQuorumTicks: number;
  /**
   * How the driver acknowledges: with `appended` and `applied`, or (synchronous) with `advance`.
   */
  readonly storageWrites: "asynchronous" | "synchronous";
  /** Maximum bytes of entries in one append. A larger entry is sent alone. */
  readonly appendSizeBytesMax: number;
  /** Maximum in-flight appends per peer; at least 1. */
  readonly inflightAppendsMax: number;
  /** Maximum in-flight bytes per peer. The last append may exceed it. */
  readonly inflightBytesMax: number;
  /**
   * Bytes added per entry when counting in-flight bytes, because a small entry uses more memory
   * than its payload.
   */
  readonly entryOverheadBytes: number;
  /**
   * Maximum payload bytes proposed but not yet applied. Further proposals are rejected, except for
   * empty entries.
   */
  readonly uncommittedBytesMax: number;
  /** Maximum bytes being applied and not yet acknowledged. One entry is always allowed. */
  readonly applySizeBytesMax: number;
  /** Whether appends wait for the next Ready, so that proposals in between share one message. */
  readonly batchAppends: boolean;
  /**
   * Whether vote requests are sent before the candidate's term, vote and log are durable, as the
   * scenario files expect. UNSAFE in asynchronous mode: see election/election.ts.
   */
  readonly areVoteRequestsImmediate: boolean;
  /** Whether vote messages carry the commit index, so that it propagates without a leader. */
  readonly commitInVotes: boolean;
  /** Whether a read asks no more peers than a quorum needs; see read/read_index.ts. */
  readonly minimalReadQuorum: boolean;
  /** Whether a lone entry goes at once only to a quorum; see replication/replication.ts. */
  readonly minimalWriteQuorum: boolean;
  /** Whether a follower forwards proposals to the leader. Dust forwards outside the Raft core. */
  readonly forwardProposals: boolean;
  /** Whether a leader that is removed or demoted steps down immediately. */
  readonly stepDownOnRemoval: boolean;
  /** Whether the leader rejects configuration changes that are currently invalid. */
  readonly validateConfChanges: boolean;
  /**
   * Whether `forgetLeader` is refused, as etcd's lease reads require. Dust's leases (E3) are kept by
   * the driver, and do not depend on the known leader.
   */
  readonly refuseForgetLeader: boolean;
}

/**
 * Dust's production settings. The default timers (E1) are a 50 ms tick, a 100 ms heartbeat and an
 * election timeout of 800 to 1,550 ms.
 */
export function productionConfig(id: NodeId, electionTicks = 16): RaftConfig {
  return {
    id,
    electionTicks,
    electionTicksMax: 2 * electionTicks - 1,
    heartbeatTicks: 2,
    preVote: true,
    preVoteRetryTicks: 4,
    checkQuorum: true,
    checkQuorumTicks: electionTicks,
    storageWrites: "asynchronous",
    appendSizeBytesMax: 1024 * 1024,
    inflightAppendsMax: 256,
    inflightBytesMax: 64 * 1024 * 1024,
    entryOverheadBytes: 192,
    uncommittedBytesMax: 256 * 1024 * 1024,
    applySizeBytesMax: 64 * 1024 * 1024,
    batchAppends: true,
    areVoteRequestsImmediate: false,
    commitInVotes: true,
    minimalReadQuorum: true,
    minimalWriteQuorum: true,
    forwardProposals: false,
    stepDownOnRemoval: true,
    validateConfChanges: true,
    refuseForgetLeader: false,
  };
}

/** @throws {AssertionError} when settings contradict each other. */
export function assertConfig(config: RaftConfig): void {
  assert(config.id !== NO_NODE, "assertConfig: a node needs an id above 0");
  assert(config.heartbeatTicks > 0, "assertConfig: heartbeatTicks must be positive");
  assert(config.electionTicks > config.heartbeatTicks, "assertConfig: electionTicks too low");
  assert(config.electionTicksMax >= config.electionTicks, "assertConfig: electionTicksMax too low");
  assert(config.preVoteRetryTicks >= 0, "assertConfig: preVoteRetryTicks is negative");
  assert(config.checkQuorumTicks > 0, "assertConfig: checkQuorumTicks must be positive");
  assert(config.inflightAppendsMax > 0, "assertConfig: inflightAppendsMax must be positive");
  assert(config.inflightBytesMax > 0, "assertConfig: inflightBytesMax must be positive");
  assert(config.entryOverheadBytes >= 0, "assertConfig: entryOverheadBytes is negative");
  assert(config.applySizeBytesMax > 0, "assertConfig: applySizeBytesMax must be positive");
  assert(config.appendSizeBytesMax >= 0, "assertConfig: appendSizeBytesMax is negative");
  assert(config.uncommittedBytesMax >= 0, "assertConfig: uncommittedBytesMax is negative");
}
