/**
 * The cluster as one member sees it: the members, the leader, and what each reports about itself.
 * Used for status endpoints and to route requests to the leader; it makes no decisions.
 */
import { unreachable } from "../../../base/errors/assert.ts";
import { ReasonError } from "../../../base/errors/error_reasons.ts";
import { isCode, notLeader, OperatingError } from "../../../base/errors/errors.ts";
import { type NodeId, nodeId } from "../../../base/names/ids.ts";
import type { MemberRow } from "../../../command/member_table.ts";
import type { AdminRequestOptions, Cancellation } from "../../../command/request.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { allVoters } from "../../../raft/membership/configuration.ts";
import { callLeader } from "../../requests/forwarding/leader_call.ts";
import type { Decisions } from "../runaway/decisions.ts";
import { assertRolesCanChange, type Membership } from "../membership/membership.ts";
import type { Node } from "../../member/node.ts";
import type { MemberHealth } from "./member_health.ts";

/** What another node reports about itself. */
export interface MemberInfo {
  /** Without a path: `http://host:port`. */
  readonly apiUrl: string;
  readonly version: string;
  readonly leader: boolean;
  /** Absent for a node that is not open. */
  readonly health?: MemberHealth | undefined;
  /** Of this node's last ping. Unlike a call, that needs no new connection. */
  readonly roundTripMs?: number | undefined;
}

/** A member and the result of contacting it. `durationMs` is above 0 even for this node. */
export interface MemberReport {
  /** The member's name. */
  readonly id: string;
  /** Its Raft address, host:port. */
  readonly address: string;
  readonly voter: boolean;
  readonly contact:
    | (MemberInfo & { readonly reachable: true; readonly durationMs: number })
    | { readonly reachable: false; readonly error: string };
}

export interface ClusterViewOptions extends Pick<Node, "status" | "writes" | "members"> {
  readonly membership: Membership;
  readonly decisions: Pick<Decisions, "cancel">;
  readonly clock: Clock;
  readonly version: string;
  /**
   * This node is incomplete until the cluster has had this many voters. It is 1 unless this node
   * has started a cluster that others are to join.
   */
  readonly votersMin: number;
  /** Queries another member. @throws {OperatingError} if it does not respond. */
  readonly ask: (
    row: MemberRow,
    options: { readonly timeoutMs: number },
  ) => Promise<MemberInfo>;
  /**
   * Sends an operation to the leader.
   * @throws {OperatingError} `not_ready` if it did not reach the leader.
   */
  readonly order: (
    leader: MemberRow,
    order: LeaderOperation,
    options: LeaderCallOptions,
  ) => Promise<void>;
  /** Sends a cancellation to the leader. @throws {OperatingError} as `order`. */
  readonly cancelWrite: (
    leader: MemberRow,
    index: number | undefined,
    options: LeaderCallOptions,
  ) => Promise<Cancellation>;
}

type LeaderCallOptions = AdminRequestOptions & { readonly signal: AbortSignal };

/** A cluster operation that only the leader can perform. */
export type LeaderOperation =
  | { readonly kind: "remove"; readonly name: string }
  | { readonly kind: "promote"; readonly name: string }
  | { readonly kind: "demote"; readonly name: string }
  | { readonly kind: "transfer_leader"; readonly to: NodeId | undefined }
  | { readonly kind: "set_time" };

/**
 * How long an otherwise complete node waits for its SQLite extensions to be adopted. They may have
 * been rejected before this process started, which only the leader knows.
 */
export const EXTENSIONS_MS_MAX = 5_000;

/** One per node. */
export class ClusterView {
  readonly #options: ClusterViewOptions;
  #hadVoters = false;
  #hadExtensions = false;
  #extensionsUntilMs: number | undefined;

  constructor(options: ClusterViewOptions) {
    this.#options = options;
  }

  /** All members, sorted by name. */
  get members(): readonly MemberRow[] {
    const rows = [...this.#options.membership.table.members];
    return rows.sort((left, right) => left.name < right.name ? -1 : 1);
  }

  /** The leader's row; undefined while no leader is known or this node is not ready. */
  get leader(): MemberRow | undefined {
    return this.#options.status.isReady ? this.#options.membership.leader : undefined;
  }

  isVoter({ nodeId: id }: MemberRow): boolean {
    return allVoters(this.#options.members.configuration).includes(nodeId(id));
  }

  /**
   * Whether this node has finished joining. It must be a voter unless it is read-only (ready after
   * promotion, M5), and the cluster must have had `votersMin` voters. If all members are configured
   * with new SQLite extensions, it also waits a limited time for those.
   */
  get isComplete(): boolean {
    const { members, membership: { own }, votersMin } = this.#options;
    // Stays true even if there are fewer voters later.
    this.#hadVoters ||= allVoters(members.configuration).length >= votersMin;
    const isWhole = this.#hadVoters && own !== undefined && (own.isReadOnly || this.isVoter(own));
    if (isWhole) this.#hadExtensions ||= this.#areExtensionsSettled();
    return isWhole && this.#hadExtensions;
  }

  #areExtensionsSettled(): boolean {
    const { membership, clock } = this.#options;
    const nowMs = clock.monotonicMs();
    this.#extensionsUntilMs ??= nowMs + EXTENSIONS_MS_MAX;
    return !membership.areExtensionsWanted || nowMs >= this.#extensionsUntilMs;
  }

  /** Queries all members. Those that do not respond in time are included as unreachable. */
  reports(options: { readonly timeoutMs: number }): Promise<readonly MemberReport[]> {
    return Promise.all(this.members.map((row) => this.#report(row, options)));
  }

  /** Queries the known leader, even if this follower is not ready yet. */
  async leaderReport(options: { readonly timeoutMs: number }): Promise<MemberReport | undefined> {
    const { status, membership } = this.#options;
    const leader = status.isLeader ? this.leader : membership.leader;
    return leader === undefined ? undefined : await this.#report(leader, options);
  }

  async #report(
    row: MemberRow,
    options: { readonly timeoutMs: number },
  ): Promise<MemberReport> {
    const { clock, status, version, ask } = this.#options;
    const startedMs = clock.monotonicMs();
    const member = { id: row.name, address: row.raftAddress, voter: this.isVoter(row) };
    try {
      const answer = row.nodeId === status.id
        ? { apiUrl: row.apiUrl, version, leader: status.isLeader }
        : await ask(row, options);
      const durationMs = Math.max(clock.monotonicMs() - startedMs, 0.001);
      return { ...member, contact: { reachable: true, ...answer, durationMs } };
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return { ...member, contact: { reachable: false, error: error.message } };
    }
  }

  /** Asks the leader to remove a member by name. @throws {OperatingError} */
  async remove(name: string, options: AdminRequestOptions): Promise<void> {
    await this.#order({ kind: "remove", name }, options);
    await this.#untilApplied(() => this.members.every((row) => row.name !== name), options);
  }

  /** Asks the leader to make a member a voter or a read replica. @throws {OperatingError} */
  async setRole(
    { kind, name }: { readonly kind: "promote" | "demote"; readonly name: string },
    options: AdminRequestOptions,
  ): Promise<void> {
    assertRolesCanChange(this.#options.status.featureLevel);
    await this.#order({ kind, name }, options);
    const hasRole = (row: MemberRow): boolean => this.isVoter(row) === (kind === "promote");
    await this.#untilApplied(
      () => this.members.some((row) => row.name === name && hasRole(row)),
      options,
    );
  }

  /** Waits until a change of the members is applied here, so that the client's next request sees it. */
  async #untilApplied(isApplied: () => boolean, { timeoutMs }: AdminRequestOptions): Promise<void> {
    const { clock } = this.#options;
    const untilMs = clock.monotonicMs() + timeoutMs;
    while (!isApplied() && clock.monotonicMs() < untilMs) await clock.sleep(5);
  }

  /**
   * Asks the leader to transfer leadership to the named member, or to any voter.
   * @throws {OperatingError}
   */
  async transfer(name: string | undefined, options: AdminRequestOptions): Promise<void> {
    const row = this.members.find((each) => each.name === name);
    if (name !== undefined && row === undefined) throw new ReasonError("unknown_member");
    const to = row === undefined ? undefined : nodeId(row.nodeId);
    await this.#order({ kind: "transfer_leader", to }, options);
  }

  /**
   * Asks the leader to set the replicated time (T1) to the voters' clocks, even backward.
   * @throws {OperatingError}
   */
  async setTime(options: AdminRequestOptions): Promise<void> {
    await this.#order({ kind: "set_time" }, options);
  }

  /**
   * Asks the leader to abort the long write (A4) at `index`, or whichever is running.
   * @throws {OperatingError}
   */
  cancelWrite(index: number | undefined, options: AdminRequestOptions): Promise<Cancellation> {
    const { decisions, cancelWrite } = this.#options;
    return this.#onLeader(options, {
      local: () => decisions.cancel(index),
      remote: (leader, call) => cancelWrite(leader, index, call),
    });
  }

  #order(order: LeaderOperation, options: AdminRequestOptions): Promise<void> {
    return this.#onLeader(options, {
      local: () => this.#executeLocally(order),
      remote: (leader, call) => this.#options.order(leader, order, call),
    });
  }

  #onLeader<Result>({ timeoutMs, credentials }: AdminRequestOptions, { local, remote }: {
    readonly local: () => Promise<Result>;
    readonly remote: (leader: MemberRow, options: LeaderCallOptions) => Promise<Result>;
  }): Promise<Result> {
    const { clock, status, membership } = this.#options;
    return callLeader(status, {
      deadlineMs: clock.monotonicMs() + timeoutMs,
      isRepeatable: false,
      local,
      remote: async (_, { timeoutMs, signal }) => {
        const { leader } = membership;
        if (leader === undefined) throw notLeader();
        try {
          return await remote(leader, { timeoutMs, credentials, signal });
        } catch (error) {
          // The leader was not reached, and may have just died.
          throw isCode(error, "not_ready") ? notLeader({ cause: error }) : error;
        }
      },
    });
  }

  async #executeLocally(order: LeaderOperation): Promise<void> {
    const { writes, membership } = this.#options;
    switch (order.kind) {
      case "remove":
        return await membership.remove(order.name);
      case "promote":
      case "demote":
        return await membership.setRole(order.name, { isReadOnly: order.kind === "demote" });
      case "transfer_leader":
        return await membership.transfer(order.to, { isChosen: true });
      case "set_time":
        return await writes.writeCommand({ kind: "set_time", nowMs: 0 });
      default:
        unreachable(order);
    }
  }
}
