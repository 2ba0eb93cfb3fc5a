/**
 * Chooses what each consistency check (V1) covers. A pass goes through the databases in bounded
 * ranges, each at its own log index; a small database is one range. Once per interval, a long pass
 * makes way for the newest rows of the tables that were just written. A range is repeated until a
 * majority has confirmed it and no member differs.
 *
 * comparison.ts decides when a check begins and ends.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import type { CheckPlan, RowCursor } from "../../../command/check_plan.ts";
import type { WrittenTables } from "../../ports/named_databases.ts";

/** About a tenth of a second of work, during which the WAL is held. */
export const RANGE_BYTES = 32 * 1024 * 1024;
const RECENT_BYTES = RANGE_BYTES / 4;

/** One per node. A follower copies the leader's plans. */
export class CheckPlanner {
  readonly #intervalMs: number;
  readonly #takeWritten: () => WrittenTables;
  readonly #takeDatabases: () => readonly number[];
  /** That of the last check, updated by its outcome. */
  #plan: CheckPlan = { verifiedMs: {} };
  #appliedMs = 0;
  #appliedIndex: number | undefined;
  #recentMs = -Infinity;

  constructor(
    intervalMs: number,
    takeWritten: () => WrittenTables,
    takeDatabases = (): readonly number[] => [],
  ) {
    this.#takeDatabases = takeDatabases;
    this.#intervalMs = intervalMs;
    this.#takeWritten = takeWritten;
  }

  /** Whether the last check names a range. */
  get isRanged(): boolean {
    return this.#plan.range !== undefined;
  }

  /** All of the member's rows have agreed with a majority at some time since this one (T1). */
  verifiedMs(member: NodeId): number | undefined {
    return this.#plan.verifiedMs[member];
  }

  next(nowMs: number, options: { readonly isWhole: boolean }): CheckPlan {
    const { confirmed } = this.#plan;
    return { ...this.#nextRange(nowMs, options), ...confirmed && { confirmed } };
  }

  #nextRange(nowMs: number, { isWhole }: { readonly isWhole: boolean }): CheckPlan {
    const { pass, verifiedMs } = this.#plan;
    if (isWhole) return { verifiedMs };
    // Never twice in a row, or the pass might not advance.
    if (pass && this.#plan.range?.kind === "next" && nowMs - this.#recentMs >= this.#intervalMs) {
      this.#recentMs = nowMs;
      const written = this.#takeWritten();
      const tables = written === "schema" ? undefined : written;
      const range = { kind: "recent", tables, sizeBytes: RECENT_BYTES } as const;
      const databases = this.#takeDatabases();
      if (databases.length > 0) return { range: { ...range, databases }, pass, verifiedMs };
      if (tables?.length !== 0) return { range, pass, verifiedMs };
    }
    return { range: { kind: "next", from: pass?.next, sizeBytes: RANGE_BYTES }, pass, verifiedMs };
  }

  onApplied(plan: CheckPlan | undefined, timeMs: number, index?: number): void {
    this.#appliedIndex = index;
    this.#plan = plan ?? { verifiedMs: this.#plan.verifiedMs };
    this.#appliedMs = timeMs;
  }

  /**
   * The last check has found a majority equal, and no difference.
   * @returns whether the next check should not wait for the interval: a pass goes on, or has confirmed copies.
   */
  onAgreed(agreed: readonly NodeId[], { next, all, confirms }: {
    readonly next: RowCursor | undefined;
    readonly all: readonly NodeId[];
    /** Whether there are copies that a pass with these members confirms (V4). */
    readonly confirms?: (members: readonly NodeId[]) => boolean;
  }): boolean {
    const { range, pass, verifiedMs: before } = this.#plan;
    if (range?.kind === "recent") return true;
    const beganMs = pass?.beganMs ?? this.#appliedMs;
    const members = agreed.filter((id) => pass?.members.includes(id) ?? true);
    const verifiedMs: Record<number, number> = {};
    for (const id of all) {
      const timeMs = next === undefined && members.includes(id) ? beganMs : before[id];
      if (timeMs !== undefined) verifiedMs[id] = timeMs;
    }
    const index = pass === undefined ? this.#appliedIndex : pass.beganIndex;
    const isConfirmed = next === undefined && index !== undefined && confirms?.(members) === true;
    this.#plan = {
      range,
      pass: next && { beganMs, ...index !== undefined && { beganIndex: index }, next, members },
      verifiedMs,
      ...isConfirmed && { confirmed: { members, index } },
    };
    return next !== undefined || isConfirmed;
  }
}
