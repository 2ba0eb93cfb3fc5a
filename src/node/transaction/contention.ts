/**
 * Finds the concurrent transactions (F6) that keep conflicting, so that they take the write lock. A
 * retry has no identity, so transactions are told apart by their first statement. They are hot if
 *
 * - most with the same shape conflict, as over a few hot rows; or
 * - those with the same values conflict again and again at one statement, as a slow one does among
 *   faster ones.
 */
import type { Statement } from "../../command/command.ts";
import { argumentOf } from "../../command/hrana/released_forms.ts";
import type { Clock } from "../../os/clock.ts";
import { shapeOf } from "../../sql_text/shape.ts";
import { hashShape } from "../../telemetry/statement_costs.ts";

/** By how much conflicts must outnumber commits, and how often the same conflict must occur. */
const SURPLUS_MIN = 5;
const REPEATS_MIN = 3;

/** How long transactions stay hot before they are tried without the lock again. */
const HOT_MS = 2_000;
const FORGET_MS = 30_000;
const KEYS_MAX = 1_000;

/** How long a hot transaction may be idle with the lock. It doubles whenever that was too short. */
const PATIENCE_MS = { first: 100, max: 1_600 } as const;

interface Heat {
  count: number;
  culprit: number;
  conflictMs: number;
  hotUntilMs: number;
  /** Whether the next transaction is hot however late it comes, as after a client's backoff. */
  isOwed: boolean;
  patienceMs: number;
}

/** One per node. */
export class Contention {
  readonly #clock: Clock;
  /** The least recent conflict first. */
  readonly #heats = new Map<number | string, Heat>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** @returns how long the transaction may be idle with the lock; 0 if it should take none. */
  onBegin(first: Statement): number {
    const nowMs = this.#clock.monotonicMs();
    for (const [key, { conflictMs }] of this.#heats) {
      if (nowMs - conflictMs < FORGET_MS && this.#heats.size <= KEYS_MAX) break;
      this.#heats.delete(key);
    }
    if (this.#heats.size === 0) return 0;
    let patienceMs = 0;
    for (const heat of [this.#heats.get(shapeOf(first.sql)), this.#heats.get(hashOf(first))]) {
      if (heat === undefined || !heat.isOwed && nowMs >= heat.hotUntilMs) continue;
      heat.isOwed = false;
      patienceMs = Math.max(patienceMs, heat.patienceMs);
    }
    return patienceMs;
  }

  /** Call for a commit without the lock. */
  onCommit(first: Statement): void {
    const heat = this.#heats.size === 0 ? undefined : this.#heats.get(shapeOf(first.sql));
    if (heat !== undefined && heat.count > 0) heat.count -= 1;
  }

  /** `patienceMs` is what `onBegin` has returned for it. */
  onConflict(
    first: Statement,
    { culprit, patienceMs }: { readonly culprit: Statement; readonly patienceMs: number },
  ): void {
    this.#add(shapeOf(first.sql), { culprit: 0, countMin: SURPLUS_MIN, patienceMs });
    this.#add(hashOf(first), { culprit: hashOf(culprit), countMin: REPEATS_MIN, patienceMs });
  }

  #add(
    key: number | string,
    { culprit, countMin, patienceMs }: Pick<Heat, "culprit" | "patienceMs"> & {
      readonly countMin: number;
    },
  ): void {
    const conflictMs = this.#clock.monotonicMs();
    const known = this.#heats.get(key);
    const count = Math.min(countMin, known?.culprit === culprit ? known.count + 1 : 1);
    const isOwed = count === countMin;
    this.#heats.delete(key);
    this.#heats.set(key, {
      ...{ count, culprit, conflictMs, isOwed },
      hotUntilMs: isOwed ? conflictMs + HOT_MS : known?.hotUntilMs ?? 0,
      patienceMs: Math.min(
        Math.max(known?.patienceMs ?? PATIENCE_MS.first, 2 * patienceMs),
        PATIENCE_MS.max,
      ),
    });
  }
}

function hashOf({ sql, positional, named }: Statement): number {
  const values = [...positional, ...named.map(({ value }) => value)];
  return hashShape(sql + JSON.stringify(values.map(argumentOf))).key;
}
