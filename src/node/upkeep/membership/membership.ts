/**
 * Cluster membership, as managed by the leader. Members join as learners, are promoted to voters
 * once they have caught up, and are removed. Changes run one at a time, and repeating a
 * request has no further effect.
 *
 * A member is identified by its node id and incarnation (unique node ids, M1). A node that joins
 * under a known name with another incarnation is a different member. It is rejected while the old
 * one is alive, and otherwise replaces it in one joint change (lost log, D5), if both are voters or
 * both read replicas. A member's role follows the last change of its flag, or the last promotion or
 * demotion by an operator, whichever is later. The cluster's feature
 * level (F1) rises to the lowest level that the members announce, and to `FEATURE_LEVEL_MIN` in any case.
 *
 * The joining node's side is in server/bootstrap/join.ts.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { ReasonError } from "../../../base/errors/error_reasons.ts";
import {
  type ErrorCode,
  notLeader,
  OperatingError,
  unlessFailed,
} from "../../../base/errors/errors.ts";
import { type NodeId, nodeId } from "../../../base/names/ids.ts";
import { retainKeys } from "../../../base/collections/retain_keys.ts";
import {
  FEATURE_LEVEL,
  FEATURE_LEVEL_MIN,
  FEATURE_LEVEL_ROLES,
  unsupportedLevelMessage,
} from "../../../command/feature_level.ts";
import {
  encodeMemberTable,
  hasReplicaFlag,
  isSameIdentity,
  type MemberRow,
  type MemberTable,
  withRole,
} from "../../../command/member_table.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { ConfChange, ConfChangeSingle } from "../../../raft/membership/conf_change.ts";
import { isVoter } from "../../../raft/membership/configuration.ts";
import { NO_NODE } from "../../../raft/types.ts";
import { MEMBERS_MAX } from "../../limits.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import { EXPVAR } from "../../../base/telemetry/expvar.ts";
import { TaskQueue } from "../../../base/async/task_queue.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";

/** The maximum number of queued membership changes; further ones are rejected. */
const MEMBER_CHANGES_WAITING_MAX = 64;

/** How often the leader checks for learners to promote and members to reap. */
export const POLL_MS = 100;

/** A poll that is later than this means that this node was suspended, not that others were down. */
const LATE_POLL_MS = 1_000;

/** The maximum backoff before a member retries a rejected change of its name or address. */
const OWN_UPDATE_BACKOFF_MS_MAX = 5_000;

/**
 * How long a joining node waits for the previous owner of its name to be detected as down. After a
 * power failure that takes three seconds.
 */
export const PREDECESSOR_WAIT_MS = 4_000;

/** How long a new member has to connect. Until then it counts as alive and keeps its name. */
const NEWCOMER_MS = 2_000;

/** How long a voter's removal waits for other voters to reconnect after a brief disconnect. */
const VOTER_WAIT_MS = 1_000;

/**
 * A learner is promoted once it lags by at most this many entries, which take less than a heartbeat
 * interval to replicate.
 */
const PROMOTION_LAG_ENTRIES_MAX = 1024;

/** How long an operator's promotion waits for the member to catch up. */
export const PROMOTION_WAIT_MS = 3_000;

/** The timeout of a leadership transfer. The Raft core gives up after an election timeout. */
const TRANSFER_MS_MAX = 1_500;

/** How long a leader that steps down waits for an eligible successor: three heartbeats. */
const SUCCESSOR_MS_MAX = 300;

/** The prefix of the error that a removed member receives. */
const REMOVED_TEXT = "Removed from the cluster";

/** How long each membership operation waits for a change of extensions that is in progress. */
const EXTENSIONS_WAIT_MS = 2_000;

/** Errors that may be permanent when a member asks to update its own row. */
const OWN_REFUSALS: ReadonlySet<ErrorCode> = new Set(["conflict", "internal", "unauthorized"]);

/** The row that a node asks to have in the member table. `isReadOnly` is its flag. */
export type JoinRequest = Omit<MemberRow, "nodeId" | "overridesFlag">;

export interface MembershipOptions
  extends
    Pick<Node, "status" | "writes" | "reads" | "members" | "leadership" | "links">,
    Pick<Node, "setChosenLeader"> {
  /** This member as it is currently configured. */
  readonly self: JoinRequest;
  readonly clock: Clock;
  /** Whether this node is connected to a member's process. */
  readonly isAlive: (member: NodeId) => boolean;
  /** Whether a member's database differed at its last consistency check (V1). */
  readonly hasDiverged: (member: NodeId) => boolean;
  /** The name and address that a connected member announces; otherwise those of its row. */
  readonly labelsOf: (member: MemberRow) => Pick<MemberRow, "name" | "raftAddress">;
  /** The feature level (F1) that a member announced when it last connected. */
  readonly levelOf: (member: NodeId) => number | undefined;
  /**
   * The SQLite extensions in this node's flags (command/extension_list.ts), and those that a member
   * last announced.
   */
  readonly extensions: string;
  readonly extensionsOf: (member: NodeId) => string | undefined;
  /** A change of extensions was rejected; the database keeps its current ones. */
  readonly onExtensionsRefused: (reason: string) => void;
  /** How long a member may be disconnected before it is removed; 0 for never. */
  readonly reapAfterMs: { readonly voters: number; readonly readOnly: number };
  /** Sends this follower's configured row to the leader, or to a member that can forward it. */
  readonly announce: (member: MemberRow) => Promise<void>;
  /** The update of this node's row was rejected repeatedly, so the row stays outdated. */
  readonly onOwnRefused: (reason: string) => void;
  /** This node was removed from the cluster. */
  readonly onRemoved: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. Only the leader promotes and removes members. */
export class Membership implements NodeObserver {
  readonly #options: MembershipOptions;
  readonly #seenMs = new Map<number, number>();
  /** When each member was added; -Infinity for those that were members at startup. */
  readonly #addedMs = new Map<number, number>();
  readonly #changes = new TaskQueue();
  #waiting = 0;
  #nextPollMs = 0;
  #isPolling = false;
  /** When to retry updating this node's row, and the backoff after the next rejection. */
  #nextOwnUpdateMs = 0;
  #ownUpdateBackoffMs = POLL_MS;
  /** The highest feature level proposed, whether or not it is known to be in the log. */
  #levelAsked = 0;
  #reportedRefusal: string | undefined;
  #wasMember: boolean;

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#wasMember = this.own !== undefined;
    for (const row of this.table.members) this.#addedMs.set(row.nodeId, -Infinity);
    this.#reportRefusal();
  }

  /** All members, as of the applied index. */
  get table(): MemberTable {
    return this.#options.members.table;
  }

  /** This node's row; undefined while it is not a member. */
  get own(): MemberRow | undefined {
    return this.#options.members.row(this.#options.status.id);
  }

  /** The row of the known leader. */
  get leader(): MemberRow | undefined {
    return this.#options.members.row(this.#options.status.leaderId);
  }

  /**
   * A removed member must not rejoin with its old data directory, whose votes and entries may be
   * obsolete.
   * @throws {OperatingError} `conflict`.
   */
  assertNotRemoved(caller: NodeId, incarnation: Uint8Array): void {
    if (caller === NO_NODE) return;
    const row = this.#find(({ nodeId }) => nodeId === caller);
    if (row !== undefined && isSameIdentity(row.incarnation, incarnation)) return;
    throw new OperatingError("conflict", `${REMOVED_TEXT} as node ${caller}`);
  }

  /**
   * Adds a node as a learner, or updates the row of an existing member. `assertCompatible` throws
   * if a new node is incompatible with the cluster; it runs after all earlier changes have
   * finished.
   * @returns the member's node id.
   * @throws {OperatingError} `not_leader`; `conflict` if the name or address belongs to a member
   * that the node cannot replace, or its build does not support the cluster's feature level.
   */
  async join(
    request: JoinRequest,
    featureLevel: number,
    assertCompatible?: () => void,
  ): Promise<NodeId> {
    await this.#untilPredecessorIsGone(request);
    return await this.#serialize(async () => {
      // An earlier leader may have proposed this same join, and it may be applied during the wait.
      if (assertCompatible !== undefined && this.#rowOf(request) === undefined) {
        await this.#untilSettled();
      }
      const known = this.#rowOf(request);
      if (known !== undefined) return await this.#update(known, request);
      this.#assertLevel(featureLevel);
      assertCompatible?.();
      const isReplacement = this.#conflictsOf(request).length > 0;
      const id = await this.#admit(request);
      if (isReplacement) EXPVAR.store.num_removed_before_joins += 1;
      EXPVAR.store.num_joins += 1;
      return id;
    });
  }

  /**
   * Removes the member with this name, if there is one. A leader that is asked to remove itself
   * transfers leadership first.
   * @throws {OperatingError} `not_leader`; `internal` for the last voter, or one that is needed for
   * a quorum.
   */
  remove(name: string): Promise<void> {
    return this.#serialize(async () => {
      const row = this.#find((each) => each.name === name);
      if (row === undefined) {
        if (!this.#options.status.isLeader) throw notLeader();
        return;
      }
      await this.#removeMember(row);
    });
  }

  /**
   * Makes the member with this name a voter or a read replica, if it is not one already. A leader
   * that is asked to demote itself transfers leadership first.
   * @throws {OperatingError} `not_leader`; `internal` for an unknown name, for a replica that is
   * down or behind, and as in `remove`.
   */
  setRole(name: string, role: Pick<MemberRow, "isReadOnly">): Promise<void> {
    return this.#serialize(async () => {
      const { status, members } = this.#options;
      if (!status.isLeader) throw notLeader();
      // A new leader may not have applied its predecessor's last change.
      await this.#untilSettled();
      const row = this.#find((each) => each.name === name);
      if (row === undefined) throw new ReasonError("unknown_member");
      const id = nodeId(row.nodeId);
      const votes = isVoter(members.configuration, id);
      if (row.isReadOnly === role.isReadOnly && votes !== role.isReadOnly) return;
      assertRolesCanChange(status.appliedLevel);
      if (role.isReadOnly) await this.#untilDispensable(id);
      else await this.#untilCaughtUp(row);
      const type = role.isReadOnly ? "add_learner" : "add_voter";
      await this.#change([{ type, nodeId: id }], [withRole(row, role)]);
    });
  }

  /**
   * Transfers leadership to `to`, or else to the most up-to-date voter. Resolves once this node is
   * no longer the leader.
   * @param options.isChosen Whether an operator has asked for it, so that priorities (E9) must not undo it.
   * @throws {OperatingError} with rqlite's error texts.
   */
  async transfer(to: NodeId | undefined, { isChosen } = { isChosen: false }): Promise<void> {
    const { status, leadership, clock, setChosenLeader } = this.#options;
    if (!status.isLeader) throw notLeader();
    const target = to ?? await this.#untilSuccessor();
    if (target === undefined) throw new ReasonError("no_peer");
    if (target === status.id) {
      throw new OperatingError("internal", "cannot step down to the current Leader");
    }
    const outcome = leadership.transferLeadership(target);
    if (outcome === "not_a_voter") {
      if (this.#options.members.row(target) === undefined) throw new ReasonError("unknown_member");
      throw new OperatingError("internal", "cannot step down to a node that is not a voter");
    }
    // The Raft core's messages leave in the next turn.
    if (isChosen) setChosenLeader(target);
    const untilMs = clock.monotonicMs() + TRANSFER_MS_MAX;
    while (status.isLeader && clock.monotonicMs() < untilMs) await clock.sleep(2);
    if (!status.isLeader) return;
    setChosenLeader(undefined);
    throw new OperatingError("timeout", "leadership transfer timeout");
  }

  onTick(nowMs: number): void {
    if (nowMs < this.#nextPollMs || this.#isPolling) return;
    // Connections broke while this node was suspended. Without a reset, those members would count
    // as down for the whole time, and be reaped.
    if (nowMs > this.#nextPollMs + LATE_POLL_MS) this.#seenMs.clear();
    this.#nextPollMs = nowMs + POLL_MS;
    this.#isPolling = true;
    const poll = this.#poll(nowMs).finally(() => {
      this.#isPolling = false;
    });
    runInBackground(poll, this.#options.onFatal);
  }

  onRoleChanged(): void {
    // A new leader has not observed any member yet, and must not count that time as downtime.
    this.#seenMs.clear();
  }

  onMembersChanged(): void {
    const isMember = this.own !== undefined;
    if (this.#wasMember && !isMember) this.#options.onRemoved();
    this.#wasMember ||= isMember;
    const nowMs = this.#options.clock.monotonicMs();
    const ids = new Set(this.table.members.map((row) => row.nodeId));
    for (const times of [this.#addedMs, this.#seenMs]) retainKeys(times, ids);
    for (const id of ids) if (!this.#addedMs.has(id)) this.#addedMs.set(id, nowMs);
  }

  /**
   * Runs each task even if an earlier one failed: a leader that cannot update its own row still
   * promotes learners. After lost leadership, a concurrent change or a rejection, the next poll retries.
   */
  async #poll(nowMs: number): Promise<void> {
    const { status } = this.#options;
    const { own } = this;
    this.#reportRefusal();
    if (
      own !== undefined && !rowMatches(own, this.#options.self) && nowMs >= this.#nextOwnUpdateMs
    ) {
      await unlessFailed(this.#updateOwnRow(nowMs));
    }
    if (status.isReady && status.isLeader) await unlessFailed(this.#promote());
    if (status.isReady && status.isLeader) await unlessFailed(this.#reap(nowMs));
    // Below the lowest level, the node becomes ready only through this.
    const isCurrent = status.isLeader && status.isOfOwnTerm(status.appliedIndex);
    if (isCurrent && status.appliedLevel < FEATURE_LEVEL) {
      await unlessFailed(this.#serialize(() => this.#raiseLevel()));
    }
    if (status.isReady && status.isLeader && this.areExtensionsWanted) {
      await unlessFailed(this.#serialize(() => this.#useExtensions()));
    }
  }

  /** Updates this node's row, with exponential backoff: the conflict may or may not go away. */
  async #updateOwnRow(nowMs: number): Promise<void> {
    try {
      await this.#sendOwnRow();
      this.#ownUpdateBackoffMs = POLL_MS;
    } catch (error) {
      const isRefused = error instanceof OperatingError &&
        OWN_REFUSALS.has(error.code);
      if (!isRefused) throw error;
      this.#nextOwnUpdateMs = nowMs + this.#ownUpdateBackoffMs;
      if (this.#ownUpdateBackoffMs === OWN_UPDATE_BACKOFF_MS_MAX) return;
      this.#ownUpdateBackoffMs = Math.min(2 * this.#ownUpdateBackoffMs, OWN_UPDATE_BACKOFF_MS_MAX);
      if (this.#ownUpdateBackoffMs === OWN_UPDATE_BACKOFF_MS_MAX) {
        this.#options.onOwnRefused(error.message);
      }
    }
  }

  /**
   * A leader that dials this node's old address cannot reach it, so the leader may be unknown here.
   * Any other connected member can forward the update.
   */
  async #sendOwnRow(): Promise<void> {
    const { status, self, isAlive, announce } = this.#options;
    if (status.isLeader) {
      if (status.isReady) await this.join(self, FEATURE_LEVEL);
      return;
    }
    const member = this.leader ?? this.table.members.find((row) => isAlive(nodeId(row.nodeId)));
    if (member !== undefined) await announce(member);
  }

  /** Promotes learners that have caught up, one at a time. */
  async #promote(): Promise<void> {
    for (const member of this.#options.leadership.progress()) {
      if (!member.isLearner || !this.#mayVote(member.id) || !this.#isCaughtUp(member.id)) continue;
      await this.#serialize(async () => {
        // The preceding change may have removed it. It would become a voter without a row, which
        // could never be removed.
        if (!this.#mayVote(member.id)) return;
        await this.#change([{ type: "add_voter", nodeId: member.id }], []);
      });
    }
  }

  #isCaughtUp(id: NodeId): boolean {
    const { status, leadership } = this.#options;
    return leadership.progress().some((member) =>
      member.id === id && member.isActive && member.state === "replicate" &&
      status.commitIndex - member.match <= PROMOTION_LAG_ENTRIES_MAX
    );
  }

  /** A new voter that does not respond could leave the cluster without a quorum. */
  async #untilCaughtUp({ nodeId: id, name }: MemberRow): Promise<void> {
    const { status, clock, isAlive } = this.#options;
    const untilMs = clock.monotonicMs() + PROMOTION_WAIT_MS;
    while (!isAlive(nodeId(id)) || !this.#isCaughtUp(nodeId(id))) {
      if (!status.isLeader) throw notLeader();
      if (clock.monotonicMs() >= untilMs) {
        const message = `Cannot promote ${name}: it is unreachable or has not caught up`;
        throw new OperatingError("internal", message);
      }
      await clock.sleep(POLL_MS);
    }
  }

  #mayVote(id: NodeId): boolean {
    return this.#find((row) => row.nodeId === id)?.isReadOnly === false;
  }

  /** Removes members that have been unreachable for longer than `--raft-reap-*` allows. */
  async #reap(nowMs: number): Promise<void> {
    const { members, isAlive, reapAfterMs } = this.#options;
    for (const row of this.table.members) {
      const id = nodeId(row.nodeId);
      const limitMs = isVoter(members.configuration, id)
        ? reapAfterMs.voters
        : reapAfterMs.readOnly;
      const goneMs = this.#goneMs(id, nowMs);
      if (limitMs === 0 || goneMs < limitMs) continue;
      await this.#serialize(async () => {
        // It may have reconnected by now, or another node may have taken its name.
        const isMember = this.#find((each) => each.nodeId === id) !== undefined;
        if (!isMember || isAlive(id)) return;
        try {
          await this.#removeMember(row);
          EXPVAR.store.nodes_reaped_ok += 1;
        } catch (error) {
          EXPVAR.store.nodes_reaped_failed += 1;
          throw error;
        }
      });
    }
  }

  /** How long this leader has not seen a member; 0 at the first check. */
  #goneMs(id: NodeId, nowMs: number): number {
    const { status, isAlive } = this.#options;
    const seenMs = this.#seenMs.get(id);
    if (seenMs !== undefined && id !== status.id && !isAlive(id)) return nowMs - seenMs;
    this.#seenMs.set(id, nowMs);
    return 0;
  }

  /**
   * Serialized with joins, so the members' common level cannot change meanwhile. If a change that
   * this leader has not applied yet adds a member of another build, that member stops at the entry
   * and does no harm.
   */
  async #raiseLevel(): Promise<void> {
    const { status, writes, levelOf } = this.#options;
    const levels = this.table.members.map((row) =>
      row.nodeId === status.id ? FEATURE_LEVEL : levelOf(nodeId(row.nodeId)) ?? 0
    );
    const common = Math.max(Math.min(...levels), FEATURE_LEVEL_MIN);
    if (levels.length === 0 || common <= status.appliedLevel) return;
    this.#levelAsked = common;
    // `writeCommand` would refuse on a nearly full disk, and no drop could free space below the lowest level.
    if (!status.isLeader) throw notLeader();
    await writes.write(encodeCommand({ kind: "raise_level", level: common }), 0);
  }

  /** Whether all members' flags name the same extensions, and the database uses different ones. */
  get areExtensionsWanted(): boolean {
    const { status, extensions, extensionsOf } = this.#options;
    if (status.extensions.list === extensions) return false;
    // A retry would be rejected again, and is slow on a large database.
    if (status.extensions.refusal !== undefined) return false;
    return this.table.members.every(({ nodeId: id }) =>
      id === status.id || extensionsOf(nodeId(id)) === extensions
    );
  }

  /** Serialized with joins, so that all members have the extension files. */
  async #useExtensions(): Promise<void> {
    const { writes, extensions } = this.#options;
    await this.#untilSettled();
    if (!this.areExtensionsWanted) return;
    await writes.writeCommand({ kind: "use_extensions", extensions });
    this.#reportRefusal();
  }

  /**
   * Waits until all committed entries are applied. A change of extensions may outlast the write
   * timeout, and proposing another one behind it would repeat all the work.
   * @throws {OperatingError} while such a change is in progress.
   */
  #untilSettled(): Promise<unknown> {
    return this.#options.reads.confirm(EXTENSIONS_WAIT_MS);
  }

  /** Reports a rejected change of extensions once, even if no caller waited for the change. */
  #reportRefusal(): void {
    const { status: { extensions: { refusal } }, onExtensionsRefused } = this.#options;
    if (refusal !== undefined && refusal !== this.#reportedRefusal) onExtensionsRefused(refusal);
    this.#reportedRefusal = refusal;
  }

  #assertLevel(level: number): void {
    const needed = Math.max(this.#options.status.featureLevel, this.#levelAsked);
    if (level >= needed) return;
    throw new OperatingError("conflict", `Cannot join: ${unsupportedLevelMessage(needed, level)}`);
  }

  /**
   * A node that returns without its data directory right after a power failure finds that its old
   * process still counts as alive. Waits for that to expire.
   */
  async #untilPredecessorIsGone(request: JoinRequest): Promise<void> {
    const { status, clock } = this.#options;
    const isKnown = (): boolean => this.#rowOf(request) !== undefined;
    const isPresent = (): boolean =>
      this.#conflictsOf(request).some(({ nodeId: id }) =>
        id !== status.id && this.#isPresent(nodeId(id))
      );
    const untilMs = clock.monotonicMs() + PREDECESSOR_WAIT_MS;
    while (status.isLeader && !isKnown() && isPresent() && clock.monotonicMs() < untilMs) {
      await clock.sleep(POLL_MS);
    }
  }

  /** Whether a member is connected, or was added too recently to tell. */
  #isPresent(id: NodeId): boolean {
    const { clock, isAlive } = this.#options;
    return isAlive(id) || clock.monotonicMs() - (this.#addedMs.get(id) ?? -Infinity) < NEWCOMER_MS;
  }

  #rowOf({ incarnation }: JoinRequest): MemberRow | undefined {
    return this.#find((row) => isSameIdentity(row.incarnation, incarnation));
  }

  #conflictsOf(request: JoinRequest): readonly MemberRow[] {
    return this.table.members.filter((row) =>
      row.name === request.name || row.raftAddress === request.raftAddress
    );
  }

  async #admit(request: JoinRequest): Promise<NodeId> {
    const { status } = this.#options;
    if (!status.isLeader) throw notLeader();
    const { nextNodeId, members: rows } = this.table;
    const conflicts = this.#conflictsOf(request);
    for (const row of conflicts) {
      const obstacle = this.#replacementObstacle(row, request, conflicts);
      if (obstacle === undefined) continue;
      const label = row.name === request.name ? `name ${row.name}` : `address ${row.raftAddress}`;
      throw new OperatingError(
        "conflict",
        `Cannot join: the ${label} belongs to member ${row.nodeId}, ${obstacle}; ` +
          "remove that member first, or choose a different one",
      );
    }
    if (rows.length - conflicts.length >= MEMBERS_MAX) {
      throw new OperatingError(
        "conflict",
        `Cannot join: the cluster already has the maximum of ${MEMBERS_MAX} members`,
      );
    }
    const id = nodeId(nextNodeId);
    const changes: ConfChangeSingle[] = [{ type: "add_learner", nodeId: id }];
    for (const row of conflicts) changes.push({ type: "remove", nodeId: nodeId(row.nodeId) });
    await this.#change(changes, [{ ...request, nodeId: id }]);
    return id;
  }

  /**
   * Why a new node cannot take the place of `row`. The permission to join as a read replica must not
   * remove a voter, and no join may shrink the cluster.
   */
  #replacementObstacle(
    row: MemberRow,
    request: JoinRequest,
    conflicts: readonly MemberRow[],
  ): string | undefined {
    if (row.nodeId === this.#options.status.id || this.#isPresent(nodeId(row.nodeId))) {
      return "which is alive";
    }
    const other = conflicts.find((each) => each !== row);
    if (other !== undefined) return `and this node would also replace ${other.name}`;
    if (row.isReadOnly === request.isReadOnly) return undefined;
    return row.isReadOnly
      ? "a read replica, which only a node with -raft-non-voter can replace"
      : "a voter, which a node with -raft-non-voter cannot replace";
  }

  async #update(known: MemberRow, request: JoinRequest): Promise<NodeId> {
    const { status, members } = this.#options;
    if (!status.isLeader) throw notLeader();
    const id = nodeId(known.nodeId);
    const other = this.#find((row) => row.nodeId !== id && this.#hasLabelOf(row, request));
    if (other !== undefined) {
      throw new OperatingError(
        "conflict",
        `Cannot change member ${id}: its name or address belongs to member ${other.nodeId}`,
      );
    }
    if (rowMatches(known, request)) {
      EXPVAR.store.num_ignored_joins += 1;
      return id;
    }
    const flagged = { ...request, nodeId: id };
    const row = hasReplicaFlag(known) === request.isReadOnly ? withRole(flagged, known) : flagged;
    const isDemoted = row.isReadOnly && isVoter(members.configuration, id);
    if (isDemoted) await this.#untilQuorumWithout(id);
    const type = isDemoted ? "add_learner" : "update";
    await this.#change([{ type, nodeId: id }], [row]);
    EXPVAR.store.num_removed_before_joins += 1;
    EXPVAR.store.num_joins += 1;
    return id;
  }

  /**
   * Whether a member uses the requested name or address. The table alone is not enough: when
   * addresses are reassigned, a node may get the old address of a member that has not announced its
   * new one yet.
   */
  #hasLabelOf(row: MemberRow, request: JoinRequest): boolean {
    const { status, self, isAlive, labelsOf } = this.#options;
    const isSelf = row.nodeId === status.id;
    if (!isSelf && !isAlive(nodeId(row.nodeId))) return row.name === request.name;
    const { name, raftAddress } = isSelf ? self : labelsOf(row);
    return name === request.name || raftAddress === request.raftAddress;
  }

  async #removeMember(row: MemberRow): Promise<void> {
    if (!this.#options.status.isLeader) throw notLeader();
    const id = nodeId(row.nodeId);
    await this.#untilDispensable(id);
    await this.#change([{ type: "remove", nodeId: id }], []);
  }

  /**
   * Prepares for a member to lose its vote.
   * @throws {OperatingError} `not_leader` if it is this node, which has handed over.
   */
  async #untilDispensable(id: NodeId): Promise<void> {
    await this.#untilQuorumWithout(id);
    if (id !== this.#options.status.id) return;
    await this.transfer(undefined);
    throw notLeader();
  }

  /**
   * Checks that a majority of the other voters is alive. Otherwise nothing could be committed after
   * the change, not even the removal of the dead voters. Waits briefly for reconnects.
   * @throws {OperatingError} `internal`.
   */
  async #untilQuorumWithout(id: NodeId): Promise<void> {
    const { status, members, clock, isAlive } = this.#options;
    const { voters } = members.configuration;
    const others = voters.filter((each) => each !== id);
    if (others.length === 0) {
      throw new OperatingError("internal", "Cannot remove or demote the last voter of the cluster");
    }
    const findGone = (): readonly NodeId[] =>
      others.filter((each) => each !== status.id && !isAlive(each));
    let gone = findGone();
    const untilMs = clock.monotonicMs() + VOTER_WAIT_MS;
    while (voters.includes(id) && gone.length * 2 >= others.length) {
      if (clock.monotonicMs() >= untilMs) throw this.#neededVoter(id, gone);
      await clock.sleep(POLL_MS);
      gone = findGone();
    }
  }

  #neededVoter(id: NodeId, gone: readonly NodeId[]): OperatingError {
    const names = this.table.members.filter((row) => gone.includes(nodeId(row.nodeId)));
    return new OperatingError(
      "internal",
      `Cannot remove or demote voter ${id}: the remaining voters would have no quorum without ` +
        `${names.map(({ name }) => name).join(", ")}; remove the unreachable members first`,
    );
  }

  async #change(changes: readonly ConfChangeSingle[], put: readonly MemberRow[]): Promise<void> {
    const context = put.length === 0
      ? new Uint8Array(0)
      : encodeMemberTable({ nextNodeId: 0, members: put });
    const change: ConfChange = { form: "joint", transition: "auto", changes, context };
    await this.#options.writes.changeMembers(change);
  }

  /**
   * Waits for an active voter. After each check-quorum round, all followers count as inactive until
   * their next heartbeat response.
   */
  async #untilSuccessor(): Promise<NodeId | undefined> {
    const { status, members, clock, isAlive } = this.#options;
    const untilMs = clock.monotonicMs() + SUCCESSOR_MS_MAX;
    const isAnyAlive = (): boolean =>
      members.configuration.voters.some((each) => each !== status.id && isAlive(each));
    let found = this.#bestSuccessor();
    while (found === undefined && isAnyAlive() && clock.monotonicMs() < untilMs) {
      await clock.sleep(2);
      found = this.#bestSuccessor();
    }
    return found;
  }

  /** The active voter with the highest match index, preferably one that is well and has the highest priority (E9). */
  #bestSuccessor(): NodeId | undefined {
    const { leadership, links, hasDiverged } = this.#options;
    const able = leadership.successors();
    const isWell = (id: NodeId): boolean => !hasDiverged(id) && links.reportOf(id)?.isFit !== false;
    const priorityOf = (id: NodeId): number => {
      const { priority = 0, passedIndex = 0 } = links.reportOf(id) ?? {};
      return passedIndex >= links.earlierAppliedIndex ? priority : 0;
    };
    return able.filter(isWell).sort((left, right) => priorityOf(right) - priorityOf(left))[0] ??
      able[0];
  }

  #find(matches: (row: MemberRow) => boolean): MemberRow | undefined {
    return this.table.members.find(matches);
  }

  /** Runs changes one at a time, with a bounded queue. */
  async #serialize<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#waiting >= MEMBER_CHANGES_WAITING_MAX) {
      throw new OperatingError("overloaded", "Cannot change members: too many changes are pending");
    }
    this.#waiting += 1;
    return await this.#changes.run(work).finally(() => this.#waiting -= 1);
  }
}

function rowMatches(row: MemberRow, request: JoinRequest): boolean {
  return row.name === request.name && row.raftAddress === request.raftAddress &&
    row.apiUrl === request.apiUrl && hasReplicaFlag(row) === request.isReadOnly;
}

/** Only for Dust 0.8, which knows neither the peer call nor `overridesFlag`. @throws {OperatingError} */
export function assertRolesCanChange(level: number): void {
  if (level >= FEATURE_LEVEL_ROLES) return;
  throw new OperatingError("internal", "Cannot promote or demote until all members run Dust 0.9");
}
