/**
 * Tells the operator of members that this node has not reached for a while, why, and when they are back. A cluster goes on
 * without one of them, so that nobody might notice until the next is lost.
 */
import type { NodeObserver } from "../node.ts";

/** How often members are looked at. */
const LOOK_MS = 1_000;

/** How long one may be away until it is told. */
export const MEMBER_ALARM_MS = 10_000;

/** Another member, as this node sees it. */
export interface SeenMember {
  readonly name: string;
  readonly address: string;
  /** Why it is not reached; undefined when it is. */
  readonly reason: string | undefined;
}

/** See the file's header. One per node. */
export class MemberAlarm implements NodeObserver {
  readonly #members: () => readonly SeenMember[];
  readonly #warn: (member: SeenMember) => void;
  /** Since when each is away; Infinity once that was told. */
  #awayMs: ReadonlyMap<string, number> = new Map();
  #nextMs = -Infinity;

  /** @param options `warn` is called with a reason, and without one when the member is back. */
  constructor(options: {
    readonly members: () => readonly SeenMember[];
    readonly warn: (member: SeenMember) => void;
  }) {
    this.#members = options.members;
    this.#warn = options.warn;
  }

  onTick(nowMs: number): void {
    if (nowMs < this.#nextMs) return;
    this.#nextMs = nowMs + LOOK_MS;
    const awayMs = new Map<string, number>();
    for (const member of this.#members()) {
      const sinceMs = this.#awayMs.get(member.name) ?? nowMs;
      const isTold = sinceMs === Infinity;
      const isLate = nowMs - sinceMs >= MEMBER_ALARM_MS;
      if (member.reason === undefined ? isTold : isLate) this.#warn(member);
      if (member.reason !== undefined) awayMs.set(member.name, isLate ? Infinity : sinceMs);
    }
    this.#awayMs = awayMs;
  }
}
