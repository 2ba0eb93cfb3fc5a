/**
 * Shares the writer's time among the databases (throttling, A7). Nothing can overtake an entry in the
 * log, so the leader holds back the work of a slow database before it is proposed.
 *
 * Costly work adds to its database's debt, which is paid by waiting. A database that passes its
 * allowance is slow for a while. As long as cheaper databases have work, it then gets one write or one
 * step of a transaction at a time: without a debt, or while those leave the writer idle. After a costly
 * turn or an aborted write, it must pay the debt first, or a client that writes rarely would nearly
 * always find a slow write running.
 */
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import type { CostlyWork } from "../../ports/apply.ts";
import { LOCK_WAIT_MS_MAX } from "../lock/write_lock.ts";

/** The debt for each millisecond of costly work. It leaves the other databases four fifths of the time. */
const DEBT_FACTOR = 4;

/** The debt for 100 ms of work, which needs no wait. */
const ALLOWANCE_MS = 400;

/** The next write is admitted within `LOCK_WAIT_MS_MAX`. Only repeated aborts cost more. */
const DEBT_MS_MAX = 20_000;

/** After its debt is paid, a database stays slow for a multiple of its work's time. */
const PROBATION = { factor: 8, msMax: 60_000 } as const;

/** Others have work if they have had some within the cost of a slow write, plus the time of a commit. */
const RECENT = { marginMs: 250, costMsMax: 5_000 } as const;

/**
 * After a write of this length, the next goes alone even if no other database has work: one may get
 * some, and the pause between two such writes costs next to nothing.
 */
const VERY_SLOW = { writeMs: 500, rememberedMs: 10 * 60_000 } as const;

/** For each database, far below the limits that all share: those of forwarded and of proposed writes. */
const WAITING_MAX = { count: 1_024, bytes: 64 * 1024 * 1024 } as const;

export interface WriteThrottleOptions {
  /** Whether this node is the leader and can propose. */
  readonly isLeading: () => boolean;
  /** Whether one write holds up all others. */
  readonly isStalled: () => boolean;
  /** Whether the database's proposed writes are applied. */
  readonly isDrained: (database: number) => boolean;
}

/** A write that must be admitted. */
export interface ThrottledWrite {
  readonly sizeBytes: number;
  /** Whether its node is stopping. It may be a queued write, which is acknowledged and would be lost. */
  readonly isUrgent: () => boolean;
}

interface Waiter {
  /** Undefined for a step of a transaction. */
  readonly write: ThrottledWrite | undefined;
  /** The value of its account's `heldMs` at which it is refused. */
  readonly untilMs: number;
  readonly proceed: (onEnd?: (end: { readonly hasRun: boolean }) => void) => void;
  readonly reject: (error: OperatingError) => void;
}

/** When a database last had work, on the throttle's clock, and whether that may still be in the log. */
interface Use {
  database: number;
  usedMs: number;
  isPending: boolean;
}

/** A database that has had costly work lately. */
class Account implements Use {
  readonly database: number;
  usedMs = -Infinity;
  isPending = false;
  /** Negative while some of the allowance is left. */
  debtMs = -ALLOWANCE_MS;
  /** Negative once it is over. */
  probationMs = 0;
  /** The time of its last costly write, and whether no cheap one has followed. */
  writeMs = 0;
  isCostly = false;
  /** Whether it has had costly work since its last turn began. */
  hasCostlyTurn = false;
  /** The time of its longest aborted write. */
  abortedMs = 0;
  /** Whether its last turn was costly too, or its last write was aborted. */
  isRepeating = false;
  /** How long cheaper databases have held up its waiters. */
  heldMs = 0;
  isRunning = false;
  waiters: Waiter[] = [];
  waitingBytes = 0;

  constructor(database: number) {
    this.database = database;
  }

  get isVerySlow(): boolean {
    return this.isCostly && this.writeMs >= VERY_SLOW.writeMs;
  }

  get isSlow(): boolean {
    return this.probationMs > 0 || this.isVerySlow;
  }

  take(count: number): readonly Waiter[] {
    return this.#release(this.waiters.splice(0, count));
  }

  takeUrgent(): readonly Waiter[] {
    const { urgent = [], others = [] } = Object.groupBy(
      this.waiters,
      ({ write }) => write?.isUrgent() ? "urgent" : "others",
    );
    this.waiters = others;
    return this.#release(urgent);
  }

  #release(taken: readonly Waiter[]): readonly Waiter[] {
    for (const { write } of taken) this.waitingBytes -= write?.sizeBytes ?? 0;
    return taken;
  }
}

/** One per node. A follower keeps the accounts too, so a new leader knows the slow databases. */
export class WriteThrottle {
  readonly #options: WriteThrottleOptions;
  readonly #accounts = new Map<number, Account>();
  /** The accounts that have waiters. The first is served next. */
  readonly #waiting = new Map<number, Account>();
  /** The last two databases that were not slow and had work. */
  #last: Use = { database: NaN, usedMs: -Infinity, isPending: false };
  #beforeLast = { ...this.#last };
  /** Costly databases share one turn, or the others would wait for a write of each. */
  #isTurnTaken = false;
  /** Repeating databases share the pause after a costly turn, or five of them could fill the writer. */
  #pausedUntilMs = 0;
  /** Stands still while the writer is stalled: clients that wait for it send nothing new. */
  #clockMs = 0;
  #tickMs: number | undefined;
  #refusedCount = 0;

  constructor(options: WriteThrottleOptions) {
    this.#options = options;
  }

  /**
   * Notes that the database has work.
   * @returns whether that work must go through `admit`.
   */
  onWork(database: number): boolean {
    const account = this.#accounts.get(database);
    const slow = account?.isSlow ? account : undefined;
    if (slow === undefined && this.#last.database !== database) {
      [this.#last, this.#beforeLast] = [this.#beforeLast, this.#last];
      this.#last.database = database;
    }
    const use = slow ?? this.#last;
    use.usedMs = this.#clockMs;
    use.isPending = true;
    return slow !== undefined;
  }

  /**
   * Runs `work` in its turn.
   * @param write undefined for a step of a transaction.
   * @throws {OperatingError} `overloaded` or `not_leader` if it has not run.
   */
  admit<Result>(
    database: number,
    write: ThrottledWrite | undefined,
    work: () => Promise<Result>,
  ): Promise<Result> {
    const account = this.#accounts.get(database);
    if (account === undefined || write?.isUrgent()) return work();
    const isFull = account.waiters.length >= WAITING_MAX.count ||
      account.waitingBytes >= WAITING_MAX.bytes;
    if (isFull && this.#hasRivals(database, account)) {
      return Promise.reject(this.#refusal(`${account.waiters.length} of them are waiting`));
    }
    if (isFull) this.#admitAll(database, account);
    return new Promise((resolve, reject) => {
      const proceed: Waiter["proceed"] = (onEnd) => {
        const result = Promise.try(work);
        resolve(result);
        result.then(() => onEnd?.({ hasRun: true }), () => onEnd?.({ hasRun: false }));
      };
      const untilMs = account.heldMs + LOCK_WAIT_MS_MAX;
      account.waiters.push({ write, untilMs, proceed, reject });
      account.waitingBytes += write?.sizeBytes ?? 0;
      this.#waiting.set(database, account);
      if (account.waiters.length === 1) this.poll();
    });
  }

  /** Whether a write of the database waits here. */
  holdsWritesOf(database: number): boolean {
    return this.#waiting.get(database)?.waiters.some(({ write }) => write !== undefined) ===
      true;
  }

  onCostlyWork({ database, count, timeMs }: CostlyWork): void {
    const account = this.#accounts.getOrInsertComputed(database, () => new Account(database));
    account.writeMs = timeMs / Math.max(count, 1);
    account.isCostly = account.hasCostlyTurn = true;
    const repeatedMs = count === 0 ? Math.min(account.abortedMs, timeMs) : 0;
    if (count === 0) account.abortedMs = Math.max(account.abortedMs, timeMs);
    const debtMsMax = Math.max(DEBT_MS_MAX, DEBT_FACTOR * repeatedMs, account.debtMs);
    account.debtMs = Math.min(account.debtMs + DEBT_FACTOR * timeMs, debtMsMax);
    account.isRepeating ||= account.isRunning || count === 0;
    if (account.isRunning) {
      this.#pausedUntilMs = this.#clockMs + Math.min(DEBT_FACTOR * timeMs, debtMsMax);
    }
    if (account.debtMs <= 0) return;
    const probationMs = Math.min(PROBATION.factor * timeMs, PROBATION.msMax);
    account.probationMs = Math.max(account.probationMs, probationMs);
    if (!this.#hasRivals(database, account)) account.debtMs = 0;
  }

  /** The database's next writes wait for this one, whose cost is not known yet. */
  onLongWrite(database: number): void {
    const account = this.#accounts.getOrInsertComputed(database, () => new Account(database));
    account.writeMs = Math.max(account.writeMs, VERY_SLOW.writeMs);
    account.isCostly = true;
  }

  /** For a dropped database. Its waiters go on, and find that out. */
  forget(database: number): void {
    const account = this.#accounts.get(database);
    this.#accounts.delete(database);
    if (account !== undefined) this.#admitAll(database, account);
  }

  /** Call when the role has changed or entries were applied. */
  poll(): void {
    if (this.#waiting.size === 0) return;
    const isLeading = this.#options.isLeading();
    for (const [database, account] of [...this.#waiting]) {
      if (!isLeading) {
        for (const { reject } of account.take(Infinity)) reject(notLeader());
      } else if (account.isSlow && this.#hasRivals(database, account)) {
        if (this.#isDue(account)) this.#admitOne(database, account);
      } else if (account.isVerySlow) this.#admitOne(database, account);
      else this.#admitAll(database, account);
      if (account.waiters.length === 0) this.#waiting.delete(database);
    }
  }

  tick(nowMs: number): void {
    const elapsedMs = nowMs - (this.#tickMs ?? nowMs);
    this.#tickMs = nowMs;
    if (!this.#options.isStalled()) this.#advance(elapsedMs);
    for (const [database, account] of this.#waiting) {
      for (const { proceed } of account.takeUrgent()) proceed();
      // Without other work its writes only wait for each other, as they would in the log.
      if (this.#hasRivals(database, account)) account.heldMs += elapsedMs;
      const firstInTime = account.waiters.findIndex(({ untilMs }) => untilMs > account.heldMs);
      for (const { reject } of account.take(firstInTime < 0 ? Infinity : firstInTime)) {
        reject(this.#refusal(`this one got no turn within ${LOCK_WAIT_MS_MAX / 1000}s`));
      }
    }
    this.poll();
  }

  /** The writes that are waiting for a turn, in all databases. */
  get waitingCount(): number {
    return this.#waiting.values().reduce((sum, each) => sum + each.waiters.length, 0);
  }

  get refusedCount(): number {
    return this.#refusedCount;
  }

  #advance(elapsedMs: number): void {
    this.#clockMs += elapsedMs;
    for (const each of [this.#last, this.#beforeLast, ...this.#accounts.values()]) {
      if (each.isPending) each.usedMs = this.#clockMs;
      each.isPending &&= this.#options.isLeading() && !this.#options.isDrained(each.database);
    }
    for (const [database, account] of this.#accounts) {
      if (account.debtMs > 0) {
        account.debtMs -= elapsedMs;
        continue;
      }
      // Waiting for a shared turn earns no allowance, which would let all its waiters in at once.
      if (account.isCostly && account.waiters.length > 0) continue;
      account.debtMs = Math.max(account.debtMs - elapsedMs, -ALLOWANCE_MS);
      account.probationMs -= elapsedMs;
      if (account.probationMs < -VERY_SLOW.rememberedMs) account.isCostly = false;
      const isIdle = !account.isSlow && !account.isRunning && !this.#waiting.has(database);
      if (isIdle && account.debtMs === -ALLOWANCE_MS) this.#accounts.delete(database);
    }
  }

  /** Whether a slow database that has rivals may have its next turn. */
  #isDue(account: Account): boolean {
    const isPaid = account.debtMs <= 0;
    const isIdle = (): boolean => !this.#hasRivals(account.database, account, this.#clockMs);
    if (!account.isRepeating) return isPaid || isIdle();
    return isPaid && (this.#clockMs >= this.#pausedUntilMs || isIdle());
  }

  /** Whether a database whose writes are much cheaper has had work since `sinceMs`. */
  #hasRivals(
    database: number,
    { writeMs }: Account,
    sinceMs = this.#clockMs - Math.min(writeMs, RECENT.costMsMax) - RECENT.marginMs,
  ): boolean {
    const other = this.#last.database === database ? this.#beforeLast : this.#last;
    return other.usedMs >= sinceMs ||
      this.#accounts.entries().some(([id, each]) =>
        id !== database && each.usedMs >= sinceMs &&
        (!each.isCostly || DEBT_FACTOR * each.writeMs < writeMs)
      );
  }

  #admitOne(database: number, account: Account): void {
    const takesTurn = account.isCostly;
    if (account.isRunning || takesTurn && this.#isTurnTaken) return;
    if (!this.#options.isDrained(database)) return;
    const [waiter] = account.take(1);
    if (waiter === undefined) return;
    this.#waiting.delete(database);
    this.#waiting.set(database, account);
    account.isRunning = true;
    this.#isTurnTaken ||= takesTurn;
    account.hasCostlyTurn = false;
    waiter.proceed(({ hasRun }) => {
      account.isRunning = false;
      if (takesTurn) this.#isTurnTaken = false;
      if (hasRun && !account.hasCostlyTurn) account.isCostly = account.isRepeating = false;
      this.poll();
    });
  }

  #admitAll(database: number, account: Account): void {
    this.#waiting.delete(database);
    account.debtMs = Math.min(account.debtMs, 0);
    for (const { proceed } of account.take(Infinity)) proceed();
  }

  #refusal(cause: string): OperatingError {
    this.#refusedCount += 1;
    return new OperatingError(
      "overloaded",
      `Cannot accept write: this database is throttled because its writes are slow, and ${cause}`,
    );
  }
}
