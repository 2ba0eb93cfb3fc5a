/**
 * The values that the Raft core and its driver exchange: entries, hard and soft state,
 * configurations and reads. All are plain immutable data that the receiver may keep. Messages
 * between nodes are in message.ts, and the driver's work is in ready.ts.
 *
 * Payloads stay outside the core (N2): it uses only an entry's index, term, kind and size, and
 * never reads a normal payload. Payloads pass through by reference and may be absent once the entry
 * is in storage.
 */
import {
  type LogIndex,
  logIndex,
  type NodeId,
  nodeId,
  type Term,
  term,
} from "../base/names/ids.ts";

/** The id that means "no node": no vote cast, or no leader known. */
export const NO_NODE: NodeId = nodeId(0);

/** Before the first entry; also "no index" where a field says so. */
export const NO_INDEX: LogIndex = logIndex(0);

/** Before the first election; also "no term" where a field says so. */
export const NO_TERM: Term = term(0);

/**
 * `normal`: the driver's bytes, or empty for a leader's no-op. `conf_change`: see
 * membership/conf_change.ts.
 */
export type EntryKind = "normal" | "conf_change";

/** An entry as proposed, before the leader assigns its index and term. */
export interface ProposedEntry {
  readonly kind: EntryKind;
  /** Bytes of the payload, known even where `payload` is absent. 0 for a no-op. */
  readonly size: number;
  /** The Raft core never copies or modifies it, and never reads a `normal` one. */
  readonly payload: Uint8Array | undefined;
}

/** An entry of the log. `payload` may be absent when it was read back from storage. */
export interface Entry extends ProposedEntry {
  readonly index: LogIndex;
  readonly term: Term;
}

/** The persistent state besides the entries (Raft figure 2), plus the durable commit index (D2). */
export interface HardState {
  readonly term: Term;
  /** The node that this node voted for in `term`; 0 for none. */
  readonly vote: NodeId;
  readonly commit: LogIndex;
}

/** The hard state of a node that has never run. */
export const EMPTY_HARD_STATE: HardState = { term: NO_TERM, vote: NO_NODE, commit: NO_INDEX };

/** A node's role in a term. A pre-candidate is checking whether it could win an election. */
export type Role = "follower" | "pre_candidate" | "candidate" | "leader";

/** Volatile state that is useful to the driver and need not be persisted. */
export interface SoftState {
  /** 0 while no leader is known. */
  readonly leader: NodeId;
  readonly role: Role;
}

/**
 * A configuration as it is stored and sent. Each list is sorted, with no duplicates and no id 0.
 */
export interface ConfState {
  readonly voters: readonly NodeId[];
  /** The old voters while the configuration is joint (Raft section 6), otherwise empty. */
  readonly votersOutgoing: readonly NodeId[];
  readonly learners: readonly NodeId[];
  /** Old voters that become learners when the joint configuration is left. */
  readonly learnersNext: readonly NodeId[];
  /** Whether the leader leaves the joint configuration automatically. */
  readonly autoLeave: boolean;
}

/** The Raft core's view of a snapshot. The driver manages the data. */
export interface SnapshotMetadata {
  /** The last entry that the snapshot replaces, at least 1. */
  readonly index: LogIndex;
  readonly term: Term;
  /** The configuration at `index`. */
  readonly configuration: ConfState;
}

/** A caller-chosen id for a read. It never leaves the node, and only the caller compares it. */
export type ReadContext = number;

/** A read may run once `index` is applied here (Raft thesis 6.4). */
export interface ReadState {
  readonly context: ReadContext;
  readonly index: LogIndex;
}
