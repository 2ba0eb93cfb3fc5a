/**
 * The cluster's write lock (F2), which only the leader has. While an interactive transaction has it
 * or is next in line, other writes wait before they enter the log. It is granted once the log is
 * fully applied, so its holder sees the latest data, and nothing changes that data.
 *
 * Transactions get it in order of arrival. All waiting writes go between any two of them, so
 * neither kind starves the other. No safety property depends on the lock: a commit is verified when
 * it is applied.
 */
import { ReasonError } from "../../base/error_reasons.ts";
import { notLeader, OperatingError } from "../../base/errors.ts";

/**
 * How long a write or a transaction waits for the lock. It is less than the default
 * timeout of a forwarded write, so that its client learns that the write had no effect.
 */
export const LOCK_WAIT_MS_MAX = 25_000;

/** A place in line for the lock, and then the lock itself. */
export interface LockTicket {
  /** @throws {OperatingError} `not_leader`; `timeout`; `canceled` if released before. */
  readonly granted: Promise<void>;
  /** Gives up the lock or the place in line. Idempotent. */
  release(): void;
}

export interface WriteLockOptions {
  /** Whether this node is the leader and can propose. */
  readonly isLeading: () => boolean;
  /** Whether every write that was let through is applied. */
  readonly isDrained: () => boolean;
  /** Whether a long write (A4) is running. It has a time limit of its own, and waiters outwait it. */
  readonly isStalled: () => boolean;
}

interface Waiter {
  /** The value of `#clockMs` at which it gives up. */
  readonly untilMs: number;
  readonly proceed: () => void;
  readonly reject: (error: OperatingError) => void;
}

interface Contender extends Waiter {
  readonly onLost: () => void;
}

/** One per node. */
export class WriteLock {
  readonly #options: WriteLockOptions;
  /** The first one has the lock, or gets it next. */
  #line: Contender[] = [];
  #writes: Waiter[] = [];
  #isGranted = false;
  /** The waiters' clock, which stands still during a long write. */
  #clockMs = 0;
  #tickMs = 0;

  constructor(options: WriteLockOptions) {
    this.#options = options;
  }

  /** Whether new writes must wait. */
  get isClosed(): boolean {
    return this.#line.length > 0;
  }

  get isGranted(): boolean {
    return this.#isGranted;
  }

  /** The number of transactions and writes that wait. */
  get waitingCount(): number {
    return this.#line.length - (this.#isGranted ? 1 : 0) + this.#writes.length;
  }

  /** `onLost` is called if this node stops leading after the lock was granted. */
  acquire(onLost: () => void): LockTicket {
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const contender = { untilMs: this.#untilMs, proceed: resolve, reject, onLost };
    this.#line.push(contender);
    this.poll();
    return { granted: promise, release: () => this.#release(contender) };
  }

  /** Holds back a write while `isClosed`. `propose` must not throw. */
  defer(propose: () => void, reject: (error: OperatingError) => void): void {
    this.#writes.push({ untilMs: this.#untilMs, proceed: propose, reject });
  }

  /** Call when the role has changed or entries were applied. */
  poll(): void {
    const [first] = this.#line;
    if (first === undefined) return;
    if (!this.#options.isLeading()) return this.#abandon();
    if (this.#isGranted || !this.#options.isDrained()) return;
    this.#isGranted = true;
    first.proceed();
  }

  tick(nowMs: number): void {
    if (this.isClosed && !this.#options.isStalled()) this.#clockMs += nowMs - this.#tickMs;
    this.#tickMs = nowMs;
    this.poll();
    this.#expire(this.#writes, 0);
    this.#expire(this.#line, this.#isGranted ? 1 : 0);
    if (!this.isClosed) this.#letWritesThrough();
  }

  get #untilMs(): number {
    return this.#clockMs + LOCK_WAIT_MS_MAX;
  }

  #expire(waiters: Waiter[], from: number): void {
    let end = from;
    while ((waiters[end]?.untilMs ?? Infinity) <= this.#clockMs) end++;
    for (const { reject } of waiters.splice(from, end - from)) {
      reject(new ReasonError("locked"));
    }
  }

  #release(contender: Contender): void {
    const place = this.#line.indexOf(contender);
    if (place < 0) return;
    this.#line.splice(place, 1);
    contender.reject(new OperatingError("canceled", "the transaction has ended"));
    if (place > 0) return;
    this.#isGranted = false;
    this.#letWritesThrough();
    this.poll();
  }

  #abandon(): void {
    const line = this.#line;
    const holder = this.#isGranted ? line[0] : undefined;
    this.#line = [];
    this.#isGranted = false;
    holder?.onLost();
    for (const { reject } of line) reject(notLeader());
    this.#letWritesThrough();
  }

  #letWritesThrough(): void {
    if (this.#writes.length === 0) return;
    const writes = this.#writes;
    this.#writes = [];
    for (const { proceed } of writes) proceed();
  }
}
