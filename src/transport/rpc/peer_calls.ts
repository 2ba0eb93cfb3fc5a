/**
 * The types of the RPC requests between nodes and of their responses, discriminated by `kind`.
 * Requests are sent to an address rather than to a member, because a joining node is not a member
 * yet. call_codec.ts encodes them, and server/node/peer_handlers.ts handles them.
 */
import type { NodeId } from "../../base/names/ids.ts";
import type { Cancellation, DatabaseResponse } from "../../command/request.ts";
import type { ForwardedWork } from "../../node/requests/forwarding/forwarding.ts";
import type { EntryStatus } from "../../node/ports/crash_records.ts";
import type { Build } from "../fingerprint.ts";
import type { RemoteIdentity } from "../peer_identity.ts";
import type { MemberHealth } from "../../node/upkeep/status/member_health.ts";
import type { NodeActivity } from "../../command/activity.ts";

/** Asks a node for its identity and for the current leader. Any node responds at any time. */
export interface IdentifyRequest {
  readonly kind: "identify";
}

/** @see IdentifyRequest */
export interface IdentifyResponse {
  readonly kind: "identify";
  readonly identity: RemoteIdentity;
  /** The leader's address, or undefined while no leader is known. */
  readonly leader: LeaderAddress | undefined;
  /** Whether its data directory already holds a log, which excludes it from bootstrap (M2). A removed member that waits to rejoin has one, but no cluster id. */
  readonly hasData: boolean;
  /** Whether the node is in quarantine (V2). */
  readonly isQuarantined?: boolean | undefined;
  /** Whether the node has users or token keys. A release before 0.8 omits it, and is then refused by name (F1). */
  readonly hasAccessControl?: boolean | undefined;
  /** Only for members of the cluster. */
  readonly health?: MemberHealth | undefined;
}

export interface LeaderAddress {
  readonly nodeId: NodeId;
  readonly raftAddress: string;
  readonly apiUrl: string;
}

/** Asks to become a member, or updates the sender's name or addresses. Idempotent. */
export interface JoinRequest {
  readonly kind: "join";
  readonly name: string;
  /** 16 bytes. */
  readonly incarnation: Uint8Array;
  readonly raftAddress: string;
  readonly apiUrl: string;
  /** The node stays a learner (`--raft-non-voter`). */
  readonly isReadOnly: boolean;
  readonly build: Build;
  readonly featureLevel: number;
  /** The SQLite extensions set by the node's flags (command/extension_list.ts). */
  readonly extensions: string;
  /** Whether the node has no users, token keys or `--no-auth`. */
  readonly isOpenByDefault: boolean;
  /** The `Authorization` value of the `--join-as` user, if any. The leader checks it. */
  readonly credentials: string | undefined;
}

/** @see JoinRequest */
export interface JoinResponse {
  readonly kind: "join";
  /** 16 bytes. */
  readonly clusterId: Uint8Array;
  /** The id assigned to the joining node. */
  readonly nodeId: NodeId;
  /** The cluster's genesis (command/genesis.ts), from which the joining node starts too. */
  readonly genesis: Uint8Array;
}

/** Removes a member. Succeeds if it has already been removed. */
export interface RemoveRequest {
  readonly kind: "remove";
  /** The member's name (`--node-id`). */
  readonly name: string;
  readonly credentials: string | undefined;
}

/** Makes a member a voter or a read replica. Succeeds if it is one already. */
export interface RoleRequest<Kind extends "promote" | "demote">
  extends Omit<RemoveRequest, "kind"> {
  readonly kind: Kind;
}

/** Bootstrap (M2): the proposer asks each initial member to promise to join its cluster. */
export interface BootstrapPromiseRequest {
  readonly kind: "pledge";
  /** 16 bytes, chosen by the proposer. */
  readonly clusterId: Uint8Array;
  /** All initial members, including the proposer, sorted by name. */
  readonly members: readonly InitialMember[];
  /** As in JoinRequest. The node that makes the promise checks it. */
  readonly credentials?: string | undefined;
}

/** An initial member of a proposed cluster. */
export interface InitialMember {
  readonly name: string;
  /** 16 bytes. */
  readonly incarnation: Uint8Array;
  readonly raftAddress: string;
  readonly apiUrl: string;
}

/** `pledged`: the promise is durable, and the node makes no other until the proposer aborts. */
export interface BootstrapPromiseResponse {
  readonly kind: "pledge";
  readonly outcome:
    | { readonly kind: "pledged" }
    /** Already promised to another proposal. */
    | { readonly kind: "taken"; readonly clusterId: Uint8Array }
    /** The node already belongs to a cluster. */
    | { readonly kind: "member"; readonly clusterId: Uint8Array };
}

/** The proposer releases the nodes from their promise to `clusterId`. */
export interface AbortBootstrapPromiseRequest {
  readonly kind: "abort_pledge";
  readonly clusterId: Uint8Array;
}

/** Creates the cluster once all nodes have promised. Repeated until each has responded. */
export interface BootstrapRequest {
  readonly kind: "form";
  readonly clusterId: Uint8Array;
  /** The cluster's genesis (command/genesis.ts). */
  readonly genesis: Uint8Array;
  /** The receiver's node id in the new cluster. */
  readonly nodeId: NodeId;
}

/** Asks the leader to transfer leadership. */
export interface TransferLeaderRequest {
  readonly kind: "transfer_leader";
  /** Undefined selects the most up-to-date member. */
  readonly to: NodeId | undefined;
  readonly credentials: string | undefined;
}

/** Asks the leader to reset replicated time (T1) to the time of the voters' clocks. */
export interface SetTimeRequest {
  readonly kind: "set_time";
  readonly credentials: string | undefined;
}

/** Asks the leader to abort a long write (A4). */
export interface CancelWriteRequest {
  readonly kind: "cancel_write";
  /** Undefined selects whichever write is running. */
  readonly index: number | undefined;
  readonly credentials: string | undefined;
}

/** @see CancelWriteRequest */
export interface CancelWriteResponse extends Cancellation {
  readonly kind: "cancel_write";
}

/** Asks a member what is in progress there. */
export interface ActivityRequest {
  readonly kind: "activity";
  readonly credentials: string | undefined;
}

/** Asks a member to cancel a query, write or transaction of its own. */
export interface CancelActivityRequest {
  readonly kind: "cancel_activity";
  readonly id: string;
  readonly credentials: string | undefined;
}

/** Asks the leader to reject a forwarded write, if that waits for the write lock (F2). */
export interface WithdrawRequest {
  readonly kind: "withdraw";
  readonly database: number;
  /** The CRC-32C of its command. */
  readonly checksum: number;
  readonly credentials: string | undefined;
}

/** Asks the leader to take a snapshot and compact its log (`POST /snapshot`). */
export interface SnapshotNowRequest {
  readonly kind: "snapshot_now";
  readonly credentials: string | undefined;
}

/**
 * Consistency check (V1): a member reports to the leader the digest of its database after the
 * `compare` entry at `index`.
 */
export interface ReportDigestRequest {
  readonly kind: "report_digest";
  readonly index: number;
  readonly resultChain: string;
  readonly content: string;
  /** Whether the sender knows of an unfinished upgrade (node/upkeep/integrity/mixed_builds.ts). */
  readonly isUpgrading?: boolean | undefined;
  /** @see StateDigest.isCopy */
  readonly isCopy?: boolean | undefined;
}

/**
 * A member in quarantine (V2) requests another's database as of entry `indexMin` or later. It is
 * delivered as a snapshot. The response is `not_ready` while the snapshot is being created.
 */
export interface SendStateRequest {
  readonly kind: "send_state";
  readonly indexMin: number;
}

/**
 * A member that is blocked on an entry asks another member for its progress on that entry (runaway
 * writes, A4; crash-loop breaker, A4b).
 */
export interface EntryStatusRequest {
  readonly kind: "entry_status";
  readonly index: number;
  /** @see AskEntryStatus */
  readonly abortReason?: string | undefined;
}

/** @see EntryStatusRequest */
export interface EntryStatusResponse extends EntryStatus {
  readonly kind: "entry_status";
}

/** Reports success without further data. */
export interface DoneResponse {
  readonly kind: "done";
}

/** A client request that is forwarded to the leader. */
export interface ForwardRequest {
  readonly kind: "forward";
  readonly work: ForwardedWork;
  /** Neither copied nor modified. May be as large as an entry. */
  readonly body: Uint8Array;
  /** The client's unmodified `Authorization` header, if any. */
  readonly credentials: string | undefined;
  /** How many times the request has been forwarded already. It is refused beyond a limit. */
  readonly hops: number;
}

/** @see ForwardRequest */
export interface ForwardResponse {
  readonly kind: "forward";
  /** A large result is a stream, which the caller must read to the end or cancel. */
  readonly answer: DatabaseResponse;
}

/** All RPC requests. */
export type PeerRequest =
  | IdentifyRequest
  | JoinRequest
  | RemoveRequest
  | RoleRequest<"promote">
  | RoleRequest<"demote">
  | BootstrapPromiseRequest
  | AbortBootstrapPromiseRequest
  | BootstrapRequest
  | TransferLeaderRequest
  | SetTimeRequest
  | CancelWriteRequest
  | ActivityRequest
  | CancelActivityRequest
  | WithdrawRequest
  | SnapshotNowRequest
  | ReportDigestRequest
  | SendStateRequest
  | EntryStatusRequest
  | ForwardRequest;

/** Maps each request kind to its response type. */
export interface PeerResponses {
  readonly identify: IdentifyResponse;
  readonly join: JoinResponse;
  readonly remove: DoneResponse;
  readonly promote: DoneResponse;
  readonly demote: DoneResponse;
  readonly pledge: BootstrapPromiseResponse;
  readonly abort_pledge: DoneResponse;
  readonly form: DoneResponse;
  readonly transfer_leader: DoneResponse;
  readonly set_time: DoneResponse;
  readonly cancel_write: CancelWriteResponse;
  readonly activity: NodeActivity & { readonly kind: "activity" };
  readonly cancel_activity: Pick<Cancellation, "outcome"> & { readonly kind: "cancel_activity" };
  readonly withdraw: DoneResponse;
  readonly snapshot_now: DoneResponse;
  readonly report_digest: DoneResponse;
  readonly send_state: DoneResponse;
  readonly entry_status: EntryStatusResponse;
  readonly forward: ForwardResponse;
}
