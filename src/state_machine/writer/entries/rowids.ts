/**
 * Chooses the rowids of new rows while concurrent transactions (F6) are in use. A log entry uses
 * the runs of rowids that it carries. On the leader, a statement of an interactive transaction gets
 * new rowids:
 *
 * - A concurrent transaction begins above the rowids that other transactions have reserved.
 * - A transaction with the write lock takes the rowids that SQLite chooses, but begins above those
 *   of concurrent transactions.
 *
 * Each transaction then continues from its own last rowid. In no serial order do the rowids of two
 * transactions alternate, so each reserves as many rowids in advance as recent transactions have
 * needed.
 *
 * A reservation only avoids conflicts, and is not stored. A rowid that is taken twice fails a
 * commit.
 */
import { FatalError } from "../../../base/errors/errors.ts";
import { NO_RUNS, type RowidRun } from "../../../command/rowid_runs.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { RowidHook } from "../../../sqlite/hooks/rowid_hook.ts";

/**
 * The initial and maximum number of rowids that a transaction reserves in a table, and the number
 * of transactions after which an unused part of the reservation is dropped.
 */
const SPAN = { initial: 8, max: 32, transactions: 100 } as const;
const SPAN_TABLES_MAX = 10_000;

interface Span {
  count: number;
  /**
   * The most rowids that one transaction has needed since `count` was last set. It becomes the next
   * `count`.
   */
  nextCount: number;
  usesLeft: number;
}

/**
 * For one table: the first rowid after those reserved by concurrent transactions, and by all
 * transactions.
 */
interface Sequence {
  readonly afterConcurrent: number;
  readonly afterAll: number;
}

const NO_SEQUENCE: Sequence = { afterConcurrent: 0, afterAll: 0 };

/** The rowids of one table in the running command. */
interface Progress {
  /**
   * The runs that the command carries, the position of the current run, and how many of its rowids
   * are used.
   */
  readonly given: RowidRun[];
  at: number;
  usedCount: number;
  /**
   * The rowids taken so far, as runs that give the transaction the same rowids when it runs again.
   */
  readonly taken: { -readonly [Key in keyof RowidRun]: RowidRun[Key] }[];
  takenCount: number;
  /** How many of the taken rowids are new in the running step. */
  newCount: number;
  first: number;
  last: number;
  highest: number;
}

/** An `overtaken` transaction is a concurrent one whose rowids may be below those of other rows. */
export type RowidTaker = "entry" | "locked" | "concurrent" | "overtaken";

/** One per writer. */
export class Rowids {
  /** Whether the running step has needed a rowid beyond its runs. */
  hasTakenNew = false;
  readonly #hook: RowidHook;
  readonly #sequences = new Map<number, Sequence>();
  /**
   * By table, how many rowids to reserve. It is learned from recent transactions that inserted in
   * several steps.
   */
  readonly #spans = new Map<number, Span>();
  #epoch = 0;
  #tables = new Map<number, Progress>();
  #taker: RowidTaker = "entry";

  constructor(connection: Connection) {
    this.#hook = new RowidHook(connection, (...values) => this.#choose(...values));
  }

  /** Whether the last step has needed a rowid that another write has taken. */
  get hasCollided(): boolean {
    return this.#hook.hasCollided;
  }

  /** Runs a log entry's `work` with the rowids that the entry carries. */
  follow<Result>(runs: readonly RowidRun[], work: () => Result): Result {
    if (!this.#hook.isAvailable) {
      throw new FatalError(65, "Cannot apply a concurrent transaction without the pinned SQLite");
    }
    this.begin(runs, this.#epoch);
    return this.record("entry", work);
  }

  /** Begins or restarts a transaction. @see TransactionStep.rowidEpoch */
  begin(runs: readonly RowidRun[], epoch: number): void {
    if (epoch !== this.#epoch) this.#sequences.clear();
    this.#epoch = epoch;
    this.#tables = new Map();
    for (const run of runs) this.#progressOf(run.table).given.push(run);
  }

  /** Runs a step of the transaction that `begin` started, and records the rowids that it takes. */
  record<Result>(taker: RowidTaker, work: () => Result): Result {
    this.#taker = taker;
    this.hasTakenNew = false;
    return this.#hook.during(work);
  }

  /** Drops the rowids that earlier statements no longer need, as when a trigger did not fire. */
  dropUnused(): void {
    for (const { given } of this.#tables.values()) given.length = 0;
  }

  get runs(): readonly RowidRun[] {
    if (this.#tables.size === 0) return NO_RUNS;
    return [...this.#tables.values()].flatMap(({ taken }) => taken.map((run) => ({ ...run })));
  }

  /**
   * Reserves the transaction's rowids, so that later transactions do not take them.
   * @returns the rowids that plain writes must avoid.
   */
  reserve(): readonly RowidRun[] {
    const held: RowidRun[] = [];
    for (const [table, { first, highest }] of this.#tables) {
      if (first === 0) continue;
      let { afterConcurrent, afterAll } = this.#sequences.get(table) ?? NO_SEQUENCE;
      const after = Math.max(highest + 1, first + this.#spanOf(table).count);
      if (this.#taker !== "locked") {
        afterConcurrent = Math.max(afterConcurrent, after);
        held.push({ table, isExact: true, first, count: after - first });
      }
      afterAll = Math.max(afterAll, after);
      this.#sequences.set(table, { afterConcurrent, afterAll });
    }
    return held;
  }

  #spanOf(table: number): Span {
    let span = this.#spans.get(table);
    if (span === undefined) {
      if (this.#spans.size === SPAN_TABLES_MAX) this.#spans.clear();
      span = { count: SPAN.initial, nextCount: 1, usesLeft: SPAN.transactions };
      this.#spans.set(table, span);
    }
    return span;
  }

  /**
   * Adapts the table's reservation to what transactions need. Call before a concurrent transaction
   * takes a new rowid.
   */
  #learnSpan(table: number, { takenCount, newCount }: Progress): void {
    const span = this.#spanOf(table);
    if (takenCount === 0) span.usesLeft -= 1;
    if (takenCount > newCount) {
      span.nextCount = Math.max(span.nextCount, Math.min(takenCount + 1, SPAN.max));
    }
    if (span.usesLeft > 0 && span.nextCount < span.count) return;
    Object.assign(span, { count: span.nextCount, nextCount: 1, usesLeft: SPAN.transactions });
  }

  #progressOf(table: number): Progress {
    let progress = this.#tables.get(table);
    if (progress === undefined) {
      progress = {
        given: [],
        at: 0,
        usedCount: 0,
        taken: [],
        takenCount: 0,
        newCount: 0,
        first: 0,
        last: 0,
        highest: 0,
      };
      this.#tables.set(table, progress);
    }
    return progress;
  }

  #choose(table: number, natural: number, writtenMax: number): number {
    const progress = this.#progressOf(table);
    if (progress.usedCount === progress.given[progress.at]?.count) {
      progress.at += 1;
      progress.usedCount = 0;
    }
    const given = progress.given[progress.at];
    if (given === undefined && this.#taker === "entry") return natural;
    const { isExact, first } = given ??
      this.#newRun(progress, { table, afterOwn: Math.min(natural, writtenMax + 1) });
    const offset = given === undefined ? 0 : progress.usedCount++;
    const rowid = isExact ? first + offset : Math.max(first, natural);
    if (this.#taker !== "entry") this.#keep(progress, { table, rowid, natural, floor: first });
    return rowid;
  }

  /**
   * Chooses where the rowids beyond the command's runs begin. The last rowid is offered again,
   * because an ignored row has not used it.
   */
  #newRun(
    progress: Progress,
    { table, afterOwn }: { readonly table: number; readonly afterOwn: number },
  ): Pick<RowidRun, "isExact" | "first"> {
    this.hasTakenNew = true;
    if (this.#taker !== "locked") this.#learnSpan(table, progress);
    progress.newCount += 1;
    const { afterConcurrent, afterAll } = this.#sequences.get(table) ?? NO_SEQUENCE;
    if (this.#taker === "locked") {
      return { isExact: false, first: progress.taken.at(-1)?.first ?? afterConcurrent };
    }
    if (progress.takenCount === 0) return { isExact: false, first: afterAll };
    if (this.#taker === "concurrent") return { isExact: false, first: progress.last };
    return { isExact: true, first: Math.max(progress.last, afterOwn) };
  }

  /**
   * Records a taken rowid. It extends the last run only if it would still follow that run when the
   * run is used as a lower limit.
   */
  #keep(
    progress: Progress,
    { table, rowid, natural, floor }: Record<"table" | "rowid" | "natural" | "floor", number>,
  ): void {
    const isExact = this.#taker !== "locked";
    const run = progress.taken.at(-1);
    const continues = isExact
      ? rowid === progress.last + 1 && rowid <= natural
      : floor === run?.first;
    if (run !== undefined && continues) run.count += 1;
    else progress.taken.push({ table, isExact, first: isExact ? rowid : floor, count: 1 });
    progress.takenCount += 1;
    progress.first ||= rowid;
    progress.last = rowid;
    progress.highest = Math.max(progress.highest, rowid);
  }
}
