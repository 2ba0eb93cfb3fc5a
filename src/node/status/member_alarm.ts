/**
 * Warns when a member has been unreachable for a while, and again when it returns. A cluster keeps
 * working without one member, so the loss could otherwise go unnoticed until the next one.
 */
import type { NodeObserver } from "../node.ts";

/** The interval between checks of the members. */
const LOOK_MS = 1_000;

/** How long a member must be unreachable before the warning. */
export const MEMBER_ALARM_MS = 10_000;

/** Another member, as this node sees it. */
export interface SeenMember {
  readonly name: string;
  readonly address: string;
  /** Why the member is unreachable; undefined if it is connected. */
  readonly reason: string | undefined;
}

/** One per node. */
export class MemberAlarm implements NodeObserver {
  readonly #members: () => readonly SeenMember[];
  readonly #warn: (member: SeenMember) => void;
  /** When each member became unreachable; Infinity once that has been reported. */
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
