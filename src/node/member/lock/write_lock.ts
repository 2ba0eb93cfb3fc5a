/**
 * A database's write lock (F2), which only the leader has. While an interactive transaction has it
 * or is next in line, other writes wait before they enter the log. It is granted once the database's
 * entries are applied, so its holder sees the latest data, and nothing changes that data.
 *
 * Transactions get it in order of arrival. All waiting writes go between any two of them, so
 * neither kind starves the other. A commit is verified when it is applied, so only the place of an
 * overtaken transaction (commit_turns.ts) depends on the lock.
 *
 * Concurrent transactions (F6) share a weaker form while a statement takes rowids. It holds back only
 * plain writes, whose rowids are not known before they are applied. The two take turns as well.
 *
 * While the lock is reserved for interrupted transactions (F7), all others wait.
 */
import { ReasonError } from "../../../base/errors/error_reasons.ts";
import { InterruptedError, notLeader, OperatingError } from "../../../base/errors/errors.ts";

/**
 * How long a write or a transaction waits for the lock, unless its client has chosen a time. It is less
 * than the default timeout of a forwarded write, so that its client learns that the write had no effect.
 */
export const LOCK_WAIT_MS_MAX = 25_000;

/** How long the lock is kept free for an interrupted transaction. */
export const RESERVATION_MS = 300;

/** A place in line for the lock, and then the lock itself. */
export interface LockTicket {
  /** @throws {OperatingError} `not_leader`; `timeout`; `canceled` if released before. */
  readonly granted: Promise<void>;
  /** Gives up the lock or the place in line. Idempotent. */
  release(): void;
  /** Whether the lock is granted, and neither released nor lost. */
  isHeld(): boolean;
  /** The holder costs too much to be run again, so concurrent transactions wait for it too. */
  makeExclusive(): void;
}

export interface WriteLockOptions {
  /** Whether this node is the leader and can propose. */
  readonly isLeading: () => boolean;
  /** Whether every write that was let through is applied. */
  readonly isDrained: () => boolean;
  /** Whether a long write (A4) is running. It has a time limit of its own, and waiters outwait it. */
  readonly isStalled: () => boolean;
  /** Called before it stops being idle. It needs `poll` and `tick` from then on. */
  readonly onUse?: () => void;
}

interface DeferOptions {
  /** @see WaitingWrite.isBackground */
  readonly isBackground?: boolean;
  readonly waitMs?: number | undefined;
  /** The command, by which `withdraw` finds the write. */
  readonly payload?: Uint8Array;
}

interface Waiter {
  /** The value of `#clockMs` at which it gives up. */
  readonly untilMs: number;
  readonly proceed: () => void;
  readonly reject: (error: OperatingError) => void;
}

interface WaitingWrite extends Waiter {
  /** No client waits for it: it is the leader's own, such as a consistency check. */
  readonly isBackground: boolean;
  readonly payload: Uint8Array | undefined;
}

interface Contender extends Waiter {
  readonly onLost: () => void;
}

/** One per database. */
export class WriteLock {
  /** The latest plain write that was proposed, unless the log has been drained since. */
  #lastWrite: Promise<unknown> | undefined;
  readonly #options: WriteLockOptions;
  /** The first one has the lock, or gets it next. */
  #line: Contender[] = [];
  #writes: WaitingWrite[] = [];
  #isGranted = false;
  #exclusive: Contender | undefined;
  /** Whether the waiting writes go before the first in line. */
  #isWritesTurn = false;
  #sharerCount = 0;
  readonly #nextSharers: (() => void)[] = [];
  /** The waiters' clock, which stands still during a long write and a reservation. */
  #clockMs = 0;
  #tickMs = 0;
  #reservedUntilMs: number | undefined;

  constructor(options: WriteLockOptions) {
    this.#options = options;
  }

  /** Whether a transaction has or awaits the lock, or it is reserved. */
  get isClosed(): boolean {
    return this.#line.length > 0 || this.isReserved;
  }

  get isReserved(): boolean {
    return this.#reservedUntilMs !== undefined;
  }

  /** Whether a plain write must wait. */
  get holdsWrites(): boolean {
    return this.isClosed || this.#sharerCount > 0;
  }

  get isIdle(): boolean {
    return !this.holdsWrites && this.#writes.length === 0 && this.#lastWrite === undefined;
  }

  get isExclusive(): boolean {
    return this.#isGranted && this.#exclusive === this.#line[0];
  }

  get isLeading(): boolean {
    return this.#options.isLeading();
  }

  get isGranted(): boolean {
    return this.#isGranted;
  }

  /** The number of clients' transactions and writes that wait. */
  get waitingCount(): number {
    const writes = this.#writes.filter(({ isBackground }) => !isBackground);
    return this.#line.length - (this.#isGranted ? 1 : 0) + writes.length;
  }

  /** Keeps everyone waiting until `untilMs` on the monotonic clock, or until a transaction takes the lock back. */
  reserve(untilMs: number): void {
    this.#options.onUse?.();
    this.#reservedUntilMs = untilMs;
  }

  /**
   * `onLost` is called if this node stops leading after the lock was granted. A transaction that
   * `hadLock` before it was interrupted is next in line.
   */
  acquire(onLost: () => void, waitMs = LOCK_WAIT_MS_MAX, { hadLock = false } = {}): LockTicket {
    this.#options.onUse?.();
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const contender = { untilMs: this.#clockMs + waitMs, proceed: resolve, reject, onLost };
    if (hadLock) {
      this.#line.splice(this.#isGranted ? 1 : 0, 0, contender);
      this.#reservedUntilMs = undefined;
      this.#isWritesTurn = false;
    } else this.#line.push(contender);
    this.poll();
    return {
      granted: promise,
      release: () => this.#release(contender),
      isHeld: () => this.#isGranted && this.#line[0] === contender,
      makeExclusive: () => this.#exclusive = contender,
    };
  }

  /** Runs `work` while no plain write is on its way into the database. */
  async share<Result>(work: () => Promise<Result>): Promise<Result> {
    this.#options.onUse?.();
    if (this.#sharerCount > 0 && this.#areWritesNext) {
      await new Promise<void>((resolve) => this.#nextSharers.push(resolve));
    } else this.#sharerCount += 1;
    try {
      if (this.#lastWrite !== undefined) await Promise.allSettled([this.#lastWrite]);
      return await work();
    } finally {
      this.#sharerCount -= 1;
      this.poll();
    }
  }

  onPlainWrite(outcome: Promise<unknown>): void {
    this.#options.onUse?.();
    this.#lastWrite = outcome;
  }

  /** Holds back a write while `holdsWrites`. `propose` must not throw. */
  defer(
    propose: () => void,
    reject: (error: OperatingError) => void,
    { isBackground = false, waitMs = LOCK_WAIT_MS_MAX, payload }: DeferOptions = {},
  ): void {
    const untilMs = this.#clockMs + waitMs;
    this.#writes.push({ untilMs, proceed: propose, reject, isBackground, payload });
  }

  /** Rejects the first waiting write whose command matches. */
  withdraw(matches: (payload: Uint8Array) => boolean): void {
    const at = this.#writes.findIndex(({ payload }) => payload !== undefined && matches(payload));
    if (at >= 0) this.#writes.splice(at, 1)[0]?.reject(new ReasonError("canceled_by_operator"));
  }

  /** Call when the role has changed or entries were applied. */
  poll(): void {
    if (this.isClosed && !this.isLeading) this.#abandon();
    if (this.#sharerCount === 0) {
      if (this.#areWritesNext) this.#letWritesThrough();
      this.#isWritesTurn = false;
      this.#sharerCount = this.#nextSharers.length;
      if (this.#sharerCount > 0) { for (const proceed of this.#nextSharers.splice(0)) proceed(); }
    }
    const first = this.#line[0];
    if (first === undefined || this.#isGranted || this.#areWritesNext) return;
    if (this.isReserved || !this.#options.isDrained()) return;
    this.#isGranted = true;
    this.#isWritesTurn = false;
    first.proceed();
  }

  tick(nowMs: number): void {
    const isCounted = this.isClosed && !this.isReserved && !this.#options.isStalled();
    if (isCounted) this.#clockMs += nowMs - this.#tickMs;
    this.#tickMs = nowMs;
    if (nowMs >= (this.#reservedUntilMs ?? Infinity)) this.#reservedUntilMs = undefined;
    this.poll();
    if (this.isReserved) return;
    this.#writes = this.#expire(this.#writes, 0);
    this.#line = this.#expire(this.#line, this.#isGranted ? 1 : 0);
    this.poll();
    if (this.#options.isDrained()) this.#lastWrite = undefined;
  }

  get #areWritesNext(): boolean {
    return this.#writes.length > 0 && !this.isReserved && (this.#isWritesTurn || !this.isClosed);
  }

  /** Rejects the waiters from index `from` on whose time is up. @returns the others. */
  #expire<Kind extends Waiter>(waiters: readonly Kind[], from: number): Kind[] {
    return waiters.filter(({ untilMs, reject }, at) => {
      const isExpired = at >= from && untilMs <= this.#clockMs;
      if (isExpired) reject(new ReasonError("locked"));
      return !isExpired;
    });
  }

  #release(contender: Contender): void {
    const place = this.#line.indexOf(contender);
    if (place < 0) return;
    this.#line.splice(place, 1);
    if (place > 0 || !this.#isGranted) {
      contender.reject(new OperatingError("canceled", "the transaction has ended"));
    }
    if (place > 0) return;
    this.#isGranted = false;
    this.#exclusive = undefined;
    this.#isWritesTurn = true;
    this.poll();
  }

  #abandon(): void {
    const line = this.#line;
    const holder = this.#isGranted ? line[0] : undefined;
    this.#line = [];
    this.#reservedUntilMs = undefined;
    this.#isGranted = false;
    holder?.onLost();
    for (const { reject } of line) reject(notLeader());
  }

  #letWritesThrough(): void {
    const writes = this.#writes;
    this.#writes = [];
    for (const { proceed } of writes) proceed();
  }
}

export function leaderChanged(): OperatingError {
  return new InterruptedError("the leader has changed: begin it again");
}
