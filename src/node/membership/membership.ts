/**
 * Who belongs to the cluster, as its leader changes it: members come as learners, get a vote when they have
 * caught up, and go. One change at a time (M9); what is asked again changes nothing.
 *
 * A member is its number and its incarnation (rule M1). Whoever comes under a known name with another
 * incarnation is somebody else: refused while the old one is alive, in its place otherwise, in
 * one joint change (rule D5). The cluster's feature level follows what all of them announce (rule F1).
 * Not here: how a node asks for it (server/bootstrap/join.ts).
 */
import { runInBackground } from "../../base/background.ts";
import { type ErrorCode, notLeader, OperatingError } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { FEATURE_LEVEL, levelRefusal } from "../../command/feature_level.ts";
import {
  encodeMemberTable,
  isSameIdentity,
  type MemberRow,
  type MemberTable,
} from "../../command/member_table.ts";
import type { Clock } from "../../os/clock.ts";
import type { ConfChange, ConfChangeSingle } from "../../raft/membership/conf_change.ts";
import { isVoter } from "../../raft/membership/configuration.ts";
import { NOBODY } from "../../raft/types.ts";
import { MEMBERS_MAX } from "../limits.ts";
import type { Node, NodeObserver } from "../node.ts";

/** Changes of the members that wait for their turn; past it the next is refused. */
const MEMBER_CHANGES_WAITING_MAX = 64;

/** How often the leader looks for learners to promote and members to reap. */
export const LOOK_MS = 100;

/** A look that comes later than this tells of this node, which stood still, and not of the others. */
const LATE_LOOK_MS = 1_000;

/** The longest pause of a member before it asks again for a new name or address that was refused. */
const WISH_PAUSE_MS_MAX = 5_000;

/** How long a newcomer waits for the old owner of its name to count as gone: one without power does after three seconds. */
export const PREDECESSOR_WAIT_MS = 4_000;

/** How long a new member may take to be connected: until then it is no dead one, whose name another may have. */
const NEWCOMER_MS = 2_000;

/** How long the removal of a voter waits for others that seem to be gone: a connection may just have broken. */
const VOTER_WAIT_MS = 1_000;

/** A learner gets its vote once it lacks no more entries than this: they take less time than a heartbeat. */
const PROMOTION_LAG_ENTRIES_MAX = 1024;

/** How long a hand-over may take; the engine itself gives up after an election timeout. */
const TRANSFER_MS_MAX = 1_500;

/** How long a leader that goes waits for somebody to hand over to: three heartbeats. */
const SUCCESSOR_MS_MAX = 300;

/** How the refusal of a removed member begins. */
const REMOVED_TEXT = "Removed from the cluster";

/** How long others who want to change members wait for a change of extensions that has begun, at a time. */
const EXTENSIONS_WAIT_MS = 2_000;

/** Answers to a member's wish for its own row that may stay as they are. */
const OWN_REFUSALS: ReadonlySet<ErrorCode> = new Set(["conflict", "internal", "unauthorized"]);

/** Who asks to be a member. */
export type JoinWish = Omit<MemberRow, "nodeId">;

/** What the cluster's upkeep needs. */
export interface MembershipOptions {
  readonly node: Node;
  /** This member as it is configured now. */
  readonly self: JoinWish;
  readonly clock: Clock;
  /** Whether this node has a connection with a member's process. */
  readonly isAlive: (member: NodeId) => boolean;
  /** A member's name and address by its own word, where it is connected; else those of its row. */
  readonly labelsOf: (member: MemberRow) => Pick<MemberRow, "name" | "raftAddress">;
  /** The feature level that a member's process announced when it was last connected (rule F1). */
  readonly levelOf: (member: NodeId) => number | undefined;
  /** The extensions of SQLite that this node's flags name (command/extension_list.ts), and a member's, as it last said. */
  readonly extensions: string;
  readonly extensionsOf: (member: NodeId) => string | undefined;
  /** The database keeps those that it has. */
  readonly onExtensionsRefused: (reason: string) => void;
  /** After how long without a connection members are removed; 0 for never. Milliseconds. */
  readonly reapAfterMs: { readonly voters: number; readonly readOnly: number };
  /** This follower's row is not what it is configured to be: tell the leader, or a member who may pass it on. */
  readonly announce: (member: MemberRow) => Promise<void>;
  /** Its row stays what it is, since that is refused again and again. */
  readonly onOwnRefused: (reason: string) => void;
  /** This node was a member and is none any more. */
  readonly onRemoved: () => void;
  readonly onFatal: (error: unknown) => void;
}

/** See the file's header. One per node; does its upkeep only where it leads. */
export class Membership implements NodeObserver {
  readonly #options: MembershipOptions;
  readonly #seenMs = new Map<number, number>();
  /** When members came that were none when this process started. */
  readonly #cameMs = new Map<number, number>();
  #last: Promise<unknown> = Promise.resolve();
  #waiting = 0;
  #nextLookMs = 0;
  #isLooking = false;
  /** When this node asks again for its own row, and how long it waits after the next refusal. */
  #nextWishMs = 0;
  #wishPauseMs = LOOK_MS;
  /** What was proposed, whether or not it is known to be in the log. */
  #levelAsked = 0;
  #refusalTold: string | undefined;
  #wasMember: boolean;

  constructor(options: MembershipOptions) {
    this.#options = options;
    this.#wasMember = this.own !== undefined;
    for (const row of this.table.members) this.#cameMs.set(row.nodeId, -Infinity);
    this.#tellRefusal();
  }

  /** All members, as of what is applied here. */
  get table(): MemberTable {
    return this.#options.node.loop.members;
  }

  /** This node's row; undefined while it is no member. */
  get own(): MemberRow | undefined {
    return this.#options.node.loop.members.members.find(({ nodeId }) =>
      nodeId === this.#options.node.id
    );
  }

  /** The row of the known leader. */
  get leader(): MemberRow | undefined {
    const { leaderId } = this.#options.node;
    return this.table.members.find(({ nodeId }) => nodeId === leaderId);
  }

  /**
   * A member that was removed must not come back by its old directory, which may hold votes and entries of
   * a time that went on without it. @throws {OperatingError} `conflict`.
   */
  assertNotRemoved(caller: NodeId, incarnation: Uint8Array): void {
    if (caller === NOBODY) return;
    const row = this.#find(({ nodeId }) => nodeId === caller);
    if (row !== undefined && isSameIdentity(row.incarnation, incarnation)) return;
    throw new OperatingError("conflict", `${REMOVED_TEXT} as node ${caller}`);
  }

  /**
   * Takes somebody in as a learner, or changes the row of a member. `assertFit` throws for a newcomer who may not come, by
   * what the cluster is once changes before this one have ended. @returns its number.
   * @throws {OperatingError} `not_leader`; `conflict` when the name or address belongs to somebody alive, or
   * its build does not know the cluster's feature level.
   */
  async join(
    wish: JoinWish,
    featureLevel: number,
    assertFit?: () => void,
  ): Promise<NodeId> {
    await this.#untilPredecessorIsGone(wish);
    return await this.#inTurn(async () => {
      // Among the changes before may be this very one, which an earlier leader has proposed.
      if (assertFit !== undefined && this.#rowOf(wish) === undefined) await this.#untilSettled();
      const known = this.#rowOf(wish);
      if (known !== undefined) return await this.#update(known, wish);
      this.#assertLevel(featureLevel);
      assertFit?.();
      return await this.#admit(wish);
    });
  }

  /**
   * Takes a member out, by name; does nothing where there is none of that name. A leader hands over before it goes
   * itself.
   * @throws {OperatingError} `not_leader`; `internal` for the last voter, or one without whom nothing could be
   * written.
   */
  remove(name: string): Promise<void> {
    return this.#inTurn(async () => {
      const row = this.#find((each) => each.name === name);
      if (row === undefined) {
        if (!this.#options.node.isLeader) throw notLeader();
        return;
      }
      await this.#removeMember(row);
    });
  }

  /**
   * Hands leadership over, to the member named or whoever is most up to date; resolves once somebody else
   * leads. @throws {OperatingError} with rqlite's words when that cannot be.
   */
  async transfer(to: NodeId | undefined): Promise<void> {
    const { node, clock } = this.#options;
    if (!node.isLeader) throw notLeader();
    const target = to ?? await this.#untilSuccessor();
    if (target === undefined) throw new OperatingError("internal", "cannot find peer");
    if (target === node.id) {
      throw new OperatingError("internal", "cannot step down to the current Leader");
    }
    const outcome = node.loop.transferLeadership(target);
    if (outcome === "not_a_voter") {
      throw new OperatingError("internal", "node not found in cluster");
    }
    const untilMs = clock.monotonicMs() + TRANSFER_MS_MAX;
    while (node.isLeader && clock.monotonicMs() < untilMs) await clock.sleep(2);
    if (node.isLeader) throw new OperatingError("timeout", "leadership transfer timeout");
  }

  onTick(nowMs: number): void {
    if (nowMs < this.#nextLookMs || this.#isLooking) return;
    // Connections broke meanwhile: whoever had one would count as gone for all that time, and be removed.
    if (nowMs > this.#nextLookMs + LATE_LOOK_MS) this.#seenMs.clear();
    this.#nextLookMs = nowMs + LOOK_MS;
    this.#isLooking = true;
    const look = this.#look(nowMs).finally(() => {
      this.#isLooking = false;
    });
    runInBackground(look, this.#options.onFatal);
  }

  onRoleChanged(): void {
    // A new leader has seen nobody yet, and must not blame anybody for that.
    this.#seenMs.clear();
  }

  onMembersChanged(): void {
    const isMember = this.own !== undefined;
    if (this.#wasMember && !isMember) this.#options.onRemoved();
    this.#wasMember ||= isMember;
    const nowMs = this.#options.clock.monotonicMs();
    const ids = new Set(this.table.members.map((row) => row.nodeId));
    for (const id of this.#cameMs.keys()) if (!ids.has(id)) this.#cameMs.delete(id);
    for (const id of ids) if (!this.#cameMs.has(id)) this.#cameMs.set(id, nowMs);
  }

  /** None of it waits for the rest: a leader that cannot have what it wants for itself still promotes others. */
  async #look(nowMs: number): Promise<void> {
    const { node } = this.#options;
    const { own } = this;
    this.#tellRefusal();
    if (own !== undefined && !isAsWished(own, this.#options.self) && nowMs >= this.#nextWishMs) {
      await ifPossible(this.#wishOwn(nowMs));
    }
    if (node.isReady && node.isLeader) await ifPossible(this.#promote());
    if (node.isReady && node.isLeader) await ifPossible(this.#reap(nowMs));
    if (node.isReady && node.isLeader && node.featureLevel < FEATURE_LEVEL) {
      await ifPossible(this.#inTurn(() => this.#raiseLevel()));
    }
    if (node.isReady && node.isLeader && this.areExtensionsWanted) {
      await ifPossible(this.#inTurn(() => this.#useExtensions()));
    }
  }

  /** Who is refused asks ever more seldom: what is in the way may go, or never. */
  async #wishOwn(nowMs: number): Promise<void> {
    try {
      await this.#tellOwn();
      this.#wishPauseMs = LOOK_MS;
    } catch (error) {
      const isRefused = error instanceof OperatingError &&
        OWN_REFUSALS.has(error.code);
      if (!isRefused) throw error;
      this.#nextWishMs = nowMs + this.#wishPauseMs;
      if (this.#wishPauseMs === WISH_PAUSE_MS_MAX) return;
      this.#wishPauseMs = Math.min(2 * this.#wishPauseMs, WISH_PAUSE_MS_MAX);
      if (this.#wishPauseMs === WISH_PAUSE_MS_MAX) this.#options.onOwnRefused(error.message);
    }
  }

  /** A leader that looks for this node at its old address cannot be heard: any other member knows where it is. */
  async #tellOwn(): Promise<void> {
    const { node, self, isAlive, announce } = this.#options;
    if (node.isLeader) {
      if (node.isReady) await this.join(self, FEATURE_LEVEL);
      return;
    }
    const member = this.leader ?? this.table.members.find((row) => isAlive(nodeId(row.nodeId)));
    if (member !== undefined) await announce(member);
  }

  /** Learners that have caught up get their vote, one after the other. */
  async #promote(): Promise<void> {
    const { node } = this.#options;
    for (const member of node.loop.raft.status().members) {
      if (!member.isLearner || !this.#mayVote(member.id)) continue;
      const lag = node.loop.raft.hardState.commit - member.match;
      const isCaughtUp = member.isActive && member.state === "replicate" &&
        lag <= PROMOTION_LAG_ENTRIES_MAX;
      if (!isCaughtUp) continue;
      await this.#inTurn(async () => {
        // It may have been removed in the turn before: then it would vote without a row, and nobody could
        // take it out again.
        if (!this.#mayVote(member.id)) return;
        await this.#change([{ type: "add_voter", nodeId: member.id }], []);
      });
    }
  }

  #mayVote(id: NodeId): boolean {
    return this.#find((row) => row.nodeId === id)?.isReadOnly === false;
  }

  /** Removes who has been away for longer than `--raft-reap-*` allows. */
  async #reap(nowMs: number): Promise<void> {
    const { node, isAlive, reapAfterMs } = this.#options;
    for (const row of this.table.members) {
      const id = nodeId(row.nodeId);
      const limitMs = isVoter(node.loop.configuration, id)
        ? reapAfterMs.voters
        : reapAfterMs.readOnly;
      const goneMs = this.#goneMs(id, nowMs);
      if (limitMs === 0 || goneMs < limitMs) continue;
      await this.#inTurn(async () => {
        // It may be back by now, or somebody else have its name.
        const isMember = this.#find((each) => each.nodeId === id) !== undefined;
        if (isMember && !isAlive(id)) await this.#removeMember(row);
      });
    }
  }

  /** How long this leader has not seen a member; 0 when it looks for it the first time. */
  #goneMs(id: NodeId, nowMs: number): number {
    const { node, isAlive } = this.#options;
    const seenMs = this.#seenMs.get(id);
    if (seenMs !== undefined && id !== node.id && !isAlive(id)) return nowMs - seenMs;
    this.#seenMs.set(id, nowMs);
    return 0;
  }

  /**
   * In turn with those who join: what all members know does not change meanwhile. One of another build that is added
   * by a change which this leader has not applied yet stops at the entry, and harms nothing.
   */
  async #raiseLevel(): Promise<void> {
    const { node, levelOf } = this.#options;
    const levels = this.table.members.map((row) =>
      row.nodeId === node.id ? FEATURE_LEVEL : levelOf(nodeId(row.nodeId)) ?? 0
    );
    const common = Math.min(...levels);
    if (levels.length === 0 || common <= node.featureLevel) return;
    this.#levelAsked = common;
    await node.raiseLevel(common);
  }

  /** Whether the flags of all members name the same extensions, and the database uses others. */
  get areExtensionsWanted(): boolean {
    const { node, extensions, extensionsOf } = this.#options;
    if (node.extensions === extensions) return false;
    // It would be the same again, and takes long where there are many rows.
    if (node.extensionsRefusal !== undefined) return false;
    return this.table.members.every(({ nodeId: id }) =>
      id === node.id || extensionsOf(nodeId(id)) === extensions
    );
  }

  /** In turn with those who join: all members have the files. */
  async #useExtensions(): Promise<void> {
    const { node, extensions } = this.#options;
    await this.#untilSettled();
    if (!this.areExtensionsWanted) return;
    await node.useExtensions(extensions);
    this.#tellRefusal();
  }

  /**
   * A change of extensions may take longer than anybody waits for a write: another one behind it would do all of it again.
   * @throws {OperatingError} while one goes on.
   */
  #untilSettled(): Promise<void> {
    return this.#options.node.confirmRead(EXTENSIONS_WAIT_MS);
  }

  /** Once: also of a change that nobody has waited for. */
  #tellRefusal(): void {
    const { node: { extensionsRefusal: refusal }, onExtensionsRefused } = this.#options;
    if (refusal !== undefined && refusal !== this.#refusalTold) onExtensionsRefused(refusal);
    this.#refusalTold = refusal;
  }

  #assertLevel(level: number): void {
    const needed = Math.max(this.#options.node.featureLevel, this.#levelAsked);
    if (level >= needed) return;
    throw new OperatingError("conflict", `Cannot join: ${levelRefusal(needed, level)}`);
  }

  /** Who comes back without its directory right after a power cut finds that its old process still counts as alive. */
  async #untilPredecessorIsGone(wish: JoinWish): Promise<void> {
    const { node, clock } = this.#options;
    const isKnown = (): boolean => this.#rowOf(wish) !== undefined;
    const isThere = (): boolean =>
      this.#inTheWayOf(wish).some(({ nodeId: id }) => id !== node.id && this.#isThere(nodeId(id)));
    const untilMs = clock.monotonicMs() + PREDECESSOR_WAIT_MS;
    while (node.isLeader && !isKnown() && isThere() && clock.monotonicMs() < untilMs) {
      await clock.sleep(LOOK_MS);
    }
  }

  /** Whether a member is alive, as far as this leader can know by now. */
  #isThere(id: NodeId): boolean {
    const { clock, isAlive } = this.#options;
    return isAlive(id) || clock.monotonicMs() - (this.#cameMs.get(id) ?? -Infinity) < NEWCOMER_MS;
  }

  #rowOf({ incarnation }: JoinWish): MemberRow | undefined {
    return this.#find((row) => isSameIdentity(row.incarnation, incarnation));
  }

  #inTheWayOf(wish: JoinWish): readonly MemberRow[] {
    return this.table.members.filter((row) =>
      row.name === wish.name || row.raftAddress === wish.raftAddress
    );
  }

  async #admit(wish: JoinWish): Promise<NodeId> {
    const { node } = this.#options;
    if (!node.isLeader) throw notLeader();
    const { nextNodeId, members } = this.table;
    const inTheWay = this.#inTheWayOf(wish);
    for (const row of inTheWay) {
      if (row.nodeId !== node.id && !this.#isThere(nodeId(row.nodeId))) continue;
      const label = row.name === wish.name ? `name ${row.name}` : `address ${row.raftAddress}`;
      throw new OperatingError(
        "conflict",
        `Cannot join: the ${label} belongs to member ${row.nodeId}, which is alive; ` +
          "remove that one first, or choose another",
      );
    }
    if (members.length - inTheWay.length >= MEMBERS_MAX) {
      throw new OperatingError("conflict", `Cannot join: there are ${MEMBERS_MAX} members already`);
    }
    const id = nodeId(nextNodeId);
    const changes: ConfChangeSingle[] = [{ type: "add_learner", nodeId: id }];
    for (const row of inTheWay) changes.push({ type: "remove", nodeId: nodeId(row.nodeId) });
    await this.#change(changes, [{ ...wish, nodeId: id }]);
    return id;
  }

  async #update(known: MemberRow, wish: JoinWish): Promise<NodeId> {
    const { node } = this.#options;
    if (!node.isLeader) throw notLeader();
    const id = nodeId(known.nodeId);
    const other = this.#find((row) => row.nodeId !== id && this.#hasLabelOf(row, wish));
    if (other !== undefined) {
      throw new OperatingError(
        "conflict",
        `Cannot change member ${id}: its name or address belongs to member ${other.nodeId}`,
      );
    }
    if (isAsWished(known, wish)) return id;
    const isDemoted = wish.isReadOnly && isVoter(node.loop.configuration, id);
    if (isDemoted) await this.#untilQuorumWithout(id);
    const type = isDemoted ? "add_learner" : "update";
    await this.#change([{ type, nodeId: id }], [{ ...wish, nodeId: id }]);
    return id;
  }

  /**
   * Whether a member has the name or the address of a wish. Not by the table alone: where nodes get new addresses, one may
   * have that of another, who has not told its own yet.
   */
  #hasLabelOf(row: MemberRow, wish: JoinWish): boolean {
    const { node, self, isAlive, labelsOf } = this.#options;
    const isSelf = row.nodeId === node.id;
    if (!isSelf && !isAlive(nodeId(row.nodeId))) return row.name === wish.name;
    const { name, raftAddress } = isSelf ? self : labelsOf(row);
    return name === wish.name || raftAddress === wish.raftAddress;
  }

  async #removeMember(row: MemberRow): Promise<void> {
    const { node } = this.#options;
    if (!node.isLeader) throw notLeader();
    const id = nodeId(row.nodeId);
    await this.#untilQuorumWithout(id);
    if (id === node.id) {
      await this.transfer(undefined);
      throw notLeader();
    }
    await this.#change([{ type: "remove", nodeId: id }], []);
  }

  /**
   * Without this voter a majority of the others must be alive: else nothing could be written any more, not even the
   * removal of the dead. A connection that broke a moment ago is waited for. @throws {OperatingError} `internal`.
   */
  async #untilQuorumWithout(id: NodeId): Promise<void> {
    const { node, clock, isAlive } = this.#options;
    const { voters } = node.loop.configuration;
    const others = voters.filter((each) => each !== id);
    if (others.length === 0) {
      throw new OperatingError("internal", "Cannot remove the last voter of the cluster");
    }
    const findGone = (): readonly NodeId[] =>
      others.filter((each) => each !== node.id && !isAlive(each));
    let gone = findGone();
    const untilMs = clock.monotonicMs() + VOTER_WAIT_MS;
    while (voters.includes(id) && gone.length * 2 >= others.length) {
      if (clock.monotonicMs() >= untilMs) throw this.#neededVoter(id, gone);
      await clock.sleep(LOOK_MS);
      gone = findGone();
    }
  }

  #neededVoter(id: NodeId, gone: readonly NodeId[]): OperatingError {
    const names = this.table.members.filter((row) => gone.includes(nodeId(row.nodeId)));
    return new OperatingError(
      "internal",
      `Cannot take the vote of member ${id}: the others would be no majority without ` +
        `${names.map(({ name }) => name).join(", ")}; remove first who is gone`,
    );
  }

  async #change(changes: readonly ConfChangeSingle[], put: readonly MemberRow[]): Promise<void> {
    const context = put.length === 0
      ? new Uint8Array(0)
      : encodeMemberTable({ nextNodeId: 0, members: put });
    const change: ConfChange = { form: "joint", transition: "auto", changes, context };
    await this.#options.node.changeMembers(change);
  }

  /** Whenever a leader has looked for its quorum, all others count as silent until their next heartbeat. */
  async #untilSuccessor(): Promise<NodeId | undefined> {
    const { node, clock, isAlive } = this.#options;
    const untilMs = clock.monotonicMs() + SUCCESSOR_MS_MAX;
    const isAnyThere = (): boolean =>
      node.loop.configuration.voters.some((each) => each !== node.id && isAlive(each));
    let found = this.#bestSuccessor();
    while (found === undefined && isAnyThere() && clock.monotonicMs() < untilMs) {
      await clock.sleep(2);
      found = this.#bestSuccessor();
    }
    return found;
  }

  /** The voter that has most of the log, among those heard from. */
  #bestSuccessor(): NodeId | undefined {
    const { node } = this.#options;
    const { members } = node.loop.raft.status();
    const able = members.filter((each) => each.id !== node.id && each.isActive && !each.isLearner);
    return able.sort((left, right) => right.match - left.match)[0]?.id;
  }

  #find(isMeant: (row: MemberRow) => boolean): MemberRow | undefined {
    return this.table.members.find(isMeant);
  }

  /** One change after the other; bounded. */
  async #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    if (this.#waiting >= MEMBER_CHANGES_WAITING_MAX) {
      throw new OperatingError("overloaded", "Cannot change members: too many changes wait");
    }
    this.#waiting += 1;
    const before = this.#last;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#last = promise;
    await before;
    try {
      return await work();
    } finally {
      this.#waiting -= 1;
      resolve();
    }
  }
}

/** Leadership was lost, another change is under way, or it cannot be: looked at again. */
async function ifPossible(work: Promise<void>): Promise<void> {
  try {
    await work;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
  }
}

function isAsWished(row: MemberRow, wish: JoinWish): boolean {
  return row.name === wish.name && row.raftAddress === wish.raftAddress &&
    row.apiUrl === wish.apiUrl && row.isReadOnly === wish.isReadOnly;
}
