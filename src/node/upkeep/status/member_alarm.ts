/**
 * Warns when a member has been unreachable for a while, and again when it returns. A cluster keeps
 * working without one member, so the loss could otherwise go unnoticed until the next one.
 */
import type { NodeObserver } from "../../member/node.ts";
import { EXPVAR } from "../../../base/telemetry/expvar.ts";

/** The interval between checks of the members. */
const CHECK_INTERVAL_MS = 1_000;

/** How long a member must be unreachable before the warning. */
export const MEMBER_ALARM_MS = 10_000;

/** Another member, as this node sees it. */
export interface MemberReachability {
  readonly name: string;
  readonly address: string;
  /** Why the member is unreachable; undefined if it is connected. */
  readonly reason: string | undefined;
}

/** One per node. */
export class MemberAlarm implements NodeObserver {
  readonly #members: () => readonly MemberReachability[];
  readonly #warn: (member: MemberReachability) => void;
  /** When each member became unreachable; Infinity once that has been reported. */
  #unreachableSinceMs: ReadonlyMap<string, number> = new Map();
  #nextMs = -Infinity;

  /** @param options `warn` is called with a reason, and without one when the member is back. */
  constructor(options: {
    readonly members: () => readonly MemberReachability[];
    readonly warn: (member: MemberReachability) => void;
  }) {
    this.#members = options.members;
    this.#warn = options.warn;
  }

  onTick(nowMs: number): void {
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + CHECK_INTERVAL_MS;
    const unreachableSinceMs = new Map<string, number>();
    for (const member of this.#members()) {
      const sinceMs = this.#unreachableSinceMs.get(member.name) ?? nowMs;
      const isReported = sinceMs === Infinity;
      const isLate = nowMs - sinceMs >= MEMBER_ALARM_MS;
      if (member.reason === undefined ? isReported : isLate) this.#warn(member);
      if (member.reason !== undefined) {
        EXPVAR.store.failed_heartbeat_observed += 1;
        unreachableSinceMs.set(member.name, isLate ? Infinity : sinceMs);
      }
    }
    this.#unreachableSinceMs = unreachableSinceMs;
  }
}
