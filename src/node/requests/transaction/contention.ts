/**
 * Finds the concurrent transactions (F6) that keep conflicting, so that they take the write lock. A
 * retry has no identity, and may have new values. Transactions whose first statement has the same
 * shape are hot if
 *
 * - most of them conflict, as over a few hot rows; or
 * - several conflict in a row, and none that is as slow commits between them. Such a streak is
 *   counted for the shape, and for each statement with its values, which tells a hot row from others.
 */
import type { Statement } from "../../../command/command.ts";
import { argumentOf } from "../../../command/hrana/peer_json.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { shapeOf } from "../../../base/sql_text/shape.ts";
import { hashShape } from "../../../base/telemetry/statement_costs.ts";

/** By how much conflicts must outnumber commits, and how long a streak must be. */
const SURPLUS_MIN = 5;
const STREAK_MIN = 3;

/** A transaction is as slow as another if its pauses are at least this share of the other's. */
const AS_SLOW = 0.75;

/** A transaction is no retry of one whose pauses were so much longer. */
const RETRY_FACTOR = 4;
const RETRY_SLACK_MS = 10;

/** How long transactions stay hot. It is longer for a client that waits before its retries. */
const HOT_MS = { min: 2_000, max: 10_000, perBackoffMs: 3 } as const;
const FORGET_MS = 30_000;
const SHAPES_MAX = 200;
const STREAKS_MAX = 500;
const CONFLICTS_MAX = 32;

/** How long a hot transaction may be idle with the lock. Only a streak can raise it past `max`. */
const PATIENCE_MS = { min: 100, max: 1_600 } as const;

/** The key of the streak that all transactions of a shape count for. */
const ANY_STATEMENT = -1;

/** One run of a transaction. */
export interface Attempt {
  /** The first ones, and at least one. */
  readonly statements: Statement[];
  readonly beganMs: number;
  /** How long it has waited for its client. */
  pausedMs: number;
  /** The shape of the first statement, once it was needed. */
  shape?: string;
}

interface Streak {
  readonly conflictMs: number;
  /** Those after which no transaction as slow has committed. `count` is the place in the streak. */
  conflicts: readonly Readonly<Record<"atMs" | "pausedMs" | "count", number>>[];
}

interface Heat {
  surplus: number;
  conflictMs: number;
  hotUntilMs: number;
  /** Whether the next transaction is hot however late it comes. */
  isOwed: boolean;
  patienceMs: number;
  /** The least recent first. */
  readonly streaks: Map<number, Streak>;
}

/** One per node. */
export class Contention {
  readonly #clock: Pick<Clock, "monotonicMs">;
  /** By shape, the least recent conflict first. */
  readonly #heats = new Map<string, Heat>();

  constructor(clock: Pick<Clock, "monotonicMs">) {
    this.#clock = clock;
  }

  /** @returns how long the transaction may be idle with the lock; 0 if it should take none. */
  onBegin(attempt: Attempt): number {
    const nowMs = this.#clock.monotonicMs();
    forgetOld(this.#heats, { nowMs, countMax: SHAPES_MAX });
    const heat = this.#heatOf(attempt);
    if (heat === undefined || !heat.isOwed && nowMs >= heat.hotUntilMs) return 0;
    heat.isOwed = false;
    return heat.patienceMs;
  }

  get hasConflicts(): boolean {
    return this.#heats.size > 0;
  }

  /** Whether a transaction like it has had a conflict lately. */
  knows(attempt: Attempt): boolean {
    return this.#heatOf(attempt) !== undefined;
  }

  onCommit(attempt: Attempt, { hasLock }: { readonly hasLock: boolean }): void {
    const heat = this.#heatOf(attempt);
    if (heat === undefined) return;
    if (!hasLock && heat.surplus > 0) heat.surplus -= 1;
    for (const key of keysOf(attempt)) {
      const streak = heat.streaks.get(key);
      if (streak === undefined) continue;
      streak.conflicts = streak.conflicts.filter((each) =>
        attempt.pausedMs < AS_SLOW * each.pausedMs
      );
    }
  }

  onConflict(attempt: Attempt): void {
    const nowMs = this.#clock.monotonicMs();
    const heat = this.#heatOf(attempt) ??
      {
        surplus: 0,
        conflictMs: 0,
        hotUntilMs: 0,
        isOwed: false,
        patienceMs: 0,
        streaks: new Map(),
      };
    setLast(this.#heats, shapeOfFirst(attempt), heat);
    heat.conflictMs = nowMs;
    heat.surplus = Math.min(heat.surplus + 1, SURPLUS_MIN);
    const backoffMs = addToStreaks(heat.streaks, attempt, nowMs);
    if (backoffMs === undefined && heat.surplus < SURPLUS_MIN) return;
    const patienceMs = Math.min(
      2 * attempt.pausedMs,
      backoffMs === undefined ? PATIENCE_MS.max : Infinity,
    );
    heat.patienceMs = Math.max(
      patienceMs,
      nowMs < heat.hotUntilMs ? heat.patienceMs : PATIENCE_MS.min,
    );
    const hotMs = Math.min(HOT_MS.min + HOT_MS.perBackoffMs * (backoffMs ?? 0), HOT_MS.max);
    heat.hotUntilMs = Math.max(heat.hotUntilMs, nowMs + hotMs);
    heat.isOwed = true;
  }

  #heatOf(attempt: Attempt): Heat | undefined {
    return this.#heats.size === 0 ? undefined : this.#heats.get(shapeOfFirst(attempt));
  }
}

/** @returns if the attempt completes a streak, how long after the previous conflict it began. */
function addToStreaks(
  streaks: Map<number, Streak>,
  attempt: Attempt,
  nowMs: number,
): number | undefined {
  const { beganMs, pausedMs } = attempt;
  let backoffMs: number | undefined;
  forgetOld(streaks, { nowMs, countMax: STREAKS_MAX });
  for (const key of keysOf(attempt)) {
    const conflicts = streaks.get(key)?.conflicts.filter(({ atMs }) => nowMs - atMs < FORGET_MS) ??
      [];
    const earlier = conflicts.filter((each) =>
      each.atMs <= beganMs && each.pausedMs <= RETRY_FACTOR * pausedMs + RETRY_SLACK_MS
    );
    const count = 1 + Math.max(0, ...earlier.map((each) => each.count));
    if (count >= STREAK_MIN) backoffMs = beganMs - (earlier.at(-1)?.atMs ?? beganMs);
    conflicts.push({ atMs: nowMs, pausedMs, count });
    setLast(streaks, key, { conflictMs: nowMs, conflicts: conflicts.slice(-CONFLICTS_MAX) });
  }
  return backoffMs;
}

function forgetOld<Key>(
  map: Map<Key, { readonly conflictMs: number }>,
  { nowMs, countMax }: { readonly nowMs: number; readonly countMax: number },
): void {
  for (const [key, { conflictMs }] of map) {
    if (nowMs - conflictMs < FORGET_MS && map.size <= countMax) return;
    map.delete(key);
  }
}

function setLast<Key, Value>(map: Map<Key, Value>, key: Key, value: Value): void {
  map.delete(key);
  map.set(key, value);
}

function shapeOfFirst(attempt: Attempt): string {
  return attempt.shape ??= shapeOf(attempt.statements[0]?.sql ?? "");
}

function keysOf({ statements }: Attempt): ReadonlySet<number> {
  return new Set([ANY_STATEMENT, ...statements.map(hashOf)]);
}

function hashOf({ sql, positional, named }: Statement): number {
  const values = [...positional, ...named.map(({ value }) => value)];
  return hashShape(sql + JSON.stringify(values.map(argumentOf))).key;
}
