/**
 * Chooses the rowids of new rows while concurrent transactions (F6) are in use. An entry follows the
 * runs that it carries. On the leader, a statement of an interactive transaction gets new ones:
 *
 * - A concurrent transaction takes the next numbers of the table's sequence, and keeps them however
 *   often it runs again.
 * - A transaction with the lock takes SQLite's own, except that it stays above those.
 *
 * The sequences only avoid conflicts, and are not stored. A rowid that is taken twice fails the commit.
 */
import { FatalError } from "../../base/errors.ts";
import { NO_RUNS, type RowidRun } from "../../command/rowid_runs.ts";
import type { Connection } from "../../sqlite/connection.ts";
import { RowidHook } from "../../sqlite/hooks/rowid_hook.ts";

/** Of one table: the first rowid after those of concurrent transactions, and of all transactions. */
interface Sequence {
  readonly afterExact: number;
  readonly afterAll: number;
}

/** Of one table, in the running command. */
interface Progress {
  readonly runs: { -readonly [Key in keyof RowidRun]: RowidRun[Key] }[];
  /** The current run, and how much of it is used. */
  at: number;
  usedCount: number;
  afterExact: number;
  afterAll: number;
}

/** One per writer. */
export class Rowids {
  /** Whether the running step has needed a rowid beyond its runs. */
  hasTakenNew = false;
  readonly #hook: RowidHook;
  readonly #sequences = new Map<number, Sequence>();
  #epoch = 0;
  #tables = new Map<number, Progress>();
  /** The kind of run that is added when those of a table are used up. */
  #adds: "none" | "exact" | "floor" = "none";

  constructor(connection: Connection) {
    this.#hook = new RowidHook(connection, (table, rowid) => this.#choose(table, rowid));
  }

  /** Runs an entry. */
  follow<Result>(runs: readonly RowidRun[], work: () => Result): Result {
    if (!this.#hook.isAvailable) {
      throw new FatalError(65, "Cannot apply a concurrent transaction without the pinned SQLite");
    }
    this.begin(runs, this.#epoch);
    this.#adds = "none";
    return this.#hook.during(work);
  }

  /** Begins a transaction, or begins it again. @see TransactionStep.rowidEpoch */
  begin(runs: readonly RowidRun[], epoch: number): void {
    if (epoch !== this.#epoch) this.#sequences.clear();
    this.#epoch = epoch;
    this.#tables = new Map();
    for (const run of runs) this.#progressOf(run.table).runs.push({ ...run });
  }

  /** Runs a step of that transaction. */
  record<Result>(adds: "exact" | "floor", work: () => Result): Result {
    this.#adds = adds;
    this.hasTakenNew = false;
    return this.#hook.during(work);
  }

  /** Drops the rowids that earlier statements no longer need, as when a trigger did not fire. */
  dropUnused(): void {
    for (const { runs, at, usedCount } of this.#tables.values()) {
      const run = runs[at];
      if (run !== undefined) run.count = usedCount;
      runs.length = usedCount === 0 ? at : at + 1;
    }
  }

  get runs(): readonly RowidRun[] {
    if (this.#tables.size === 0) return NO_RUNS;
    return [...this.#tables.values()].flatMap(({ runs }) => runs.map((run) => ({ ...run })));
  }

  /** Keeps the transaction's rowids from later ones. */
  reserve(): void {
    for (const [table, { afterExact, afterAll }] of this.#tables) {
      this.#sequences.set(table, { afterExact, afterAll });
    }
  }

  #progressOf(table: number): Progress {
    let progress = this.#tables.get(table);
    if (progress === undefined) {
      const { afterExact = 0, afterAll = 0 } = this.#sequences.get(table) ?? {};
      this.#tables.set(table, progress = { runs: [], at: 0, usedCount: 0, afterExact, afterAll });
    }
    return progress;
  }

  #choose(table: number, natural: number): number {
    const progress = this.#progressOf(table);
    const { runs } = progress;
    if (progress.at >= runs.length - 1 && progress.usedCount === (runs.at(-1)?.count ?? 0)) {
      if (this.#adds === "none") return natural;
      this.#add(progress, { table, natural });
    }
    if (progress.usedCount === runs[progress.at]?.count) {
      progress.at += 1;
      progress.usedCount = 0;
    }
    const { isExact, first } = runs[progress.at] as RowidRun;
    const rowid = isExact ? first + progress.usedCount : Math.max(first, natural);
    progress.usedCount += 1;
    progress.afterAll = Math.max(progress.afterAll, rowid + 1);
    if (isExact) progress.afterExact = Math.max(progress.afterExact, rowid + 1);
    return rowid;
  }

  /** Adds one rowid, to the last run if it continues that. */
  #add(
    { runs, afterExact, afterAll }: Progress,
    { table, natural }: { readonly table: number; readonly natural: number },
  ): void {
    this.hasTakenNew = true;
    const isExact = this.#adds === "exact";
    const first = isExact ? Math.max(natural, afterAll) : afterExact;
    const last = runs.at(-1);
    if (last?.isExact === isExact && last.first + (isExact ? last.count : 0) === first) {
      last.count += 1;
    } else runs.push({ table, isExact, first, count: 1 });
  }
}
