/**
 * The identity that a node presents to its peers. Both sides check it in the handshake of every
 * stream, so that no entry, vote or snapshot crosses between clusters, between a node and its
 * replacement, or between unrelated builds (build fingerprint, Q16).
 */
import type { NodeId } from "../base/names/ids.ts";
import type { Build } from "./fingerprint.ts";

/** This node's identity. Byte strings are never modified. */
export interface LocalIdentity {
  /** 16 bytes; undefined until this node belongs to a cluster. */
  readonly clusterId: Uint8Array | undefined;
  /** The Raft node id; 0 until this node belongs to a cluster. */
  readonly nodeId: NodeId;
  /** 16 bytes, generated when the data directory is initialized. */
  readonly incarnation: Uint8Array;
  /** 8 random bytes that identify this process. */
  readonly bootNonce: Uint8Array;
  /** The value of `--node-id`. Only a label. */
  readonly name: string;
  /** `host:port` at which peers reach this node. */
  readonly raftAddress: string;
  /** `http://host:port` for clients. */
  readonly apiUrl: string;
  readonly build: Build;
  /** Accepts peers with an unrelated SQLite build (`--allow-unpinned-sqlite`). */
  readonly allowsOtherSqlite: boolean;
  /** The newest format of entries and messages that this build supports (feature levels, F1). */
  readonly featureLevel: number;
  /** The feature level that the cluster has reached, as far as this node knows. */
  readonly clusterLevel?: () => number;
  /** The Dust version, for display. */
  readonly version: string;
  /**
   * The memory limit of this process. The leader does not dry-run a write that its members could
   * not run (long writes, A4).
   */
  readonly memoryBytes?: number | undefined;
  /** The SQLite extensions set by flags (command/extension_list.ts); undefined for none. */
  readonly extensions?: string | undefined;
}

/** A member to connect to. */
export interface Peer {
  readonly nodeId: NodeId;
  /** 16 bytes. */
  readonly incarnation: Uint8Array;
  /** `host:port`. */
  readonly address: string;
}

/** The identity that another node reported. */
export interface RemoteIdentity extends Omit<LocalIdentity, "allowsOtherSqlite" | "clusterLevel"> {
  /** Its `clusterLevel` at the handshake. */
  readonly announcedLevel?: number;
}
