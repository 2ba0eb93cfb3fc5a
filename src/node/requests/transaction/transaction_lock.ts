/** One interactive transaction's use of the write lock (F2): its wait, and its time limits. */
import { formatDuration } from "../../../base/formats/duration.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { Clock, Timer } from "../../../base/os/clock.ts";
import type { MemberWrites } from "../../member/write/member_writes.ts";
import { leaderChanged, type LockTicket, type WriteLock } from "../../member/lock/write_lock.ts";

export class TransactionLock {
  readonly #writes: Pick<MemberWrites, "maxWriteMs" | "transactionCounts">;
  readonly #lock: WriteLock;
  readonly #clock: Clock;
  readonly #abort: (cause: OperatingError) => void;
  #ticket: LockTicket | undefined;
  #grantedMs: number | undefined;
  #deadline: Timer | undefined;
  /** How long it could still hold the lock at `#resumedMs`. */
  #leftMs = 0;
  #resumedMs = 0;
  #patience: Timer | undefined;

  /** `abort` must end the transaction. */
  constructor(
    { writes, clock }: { readonly writes: MemberWrites; readonly clock: Clock },
    lock: WriteLock,
    abort: (cause: OperatingError) => void,
  ) {
    this.#lock = lock;
    this.#writes = writes;
    this.#clock = clock;
    this.#abort = abort;
  }

  /** Undefined unless it has the lock. */
  get heldMs(): number | undefined {
    return this.#grantedMs === undefined ? undefined : this.#clock.monotonicMs() - this.#grantedMs;
  }

  get isAwaited(): boolean {
    return this.#ticket !== undefined && this.#grantedMs === undefined;
  }

  /** Does nothing if it has the lock. @throws as `LockTicket.granted`. */
  async acquire(waitMs: number | undefined, earlier: { readonly hadLock: boolean }): Promise<void> {
    if (this.#ticket !== undefined) return;
    const { transactionCounts } = this.#writes;
    const startedMs = this.#clock.monotonicMs();
    this.#ticket = this.#lock.acquire(() => this.#abort(leaderChanged()), waitMs, earlier);
    try {
      await this.#ticket.granted;
    } finally {
      transactionCounts.lockWaitMs += this.#clock.monotonicMs() - startedMs;
    }
    if (this.#ticket === undefined) return;
    this.#grantedMs = this.#clock.monotonicMs();
    this.#leftMs = this.#writes.maxWriteMs;
    this.resumeLimit();
  }

  /** The time until `resumeLimit` does not count toward the limit on holding the lock. */
  pauseLimit(): void {
    this.#deadline?.cancel();
    this.#leftMs -= this.#clock.monotonicMs() - this.#resumedMs;
  }

  resumeLimit(): void {
    if (this.#grantedMs === undefined) return;
    const { maxWriteMs } = this.#writes;
    this.#resumedMs = this.#clock.monotonicMs();
    this.#deadline = this.#clock.startTimer(Math.max(this.#leftMs, 0), () => {
      const limit = `${formatDuration(maxWriteMs)} (--max-write-time)`;
      this.#abort(new OperatingError("timeout", `it held the write lock for over ${limit}`));
    });
  }

  /** @see LockTicket.makeExclusive */
  makeExclusive(): void {
    this.#ticket?.makeExclusive();
  }

  /** Releases the lock unless `onRequest` comes in time. */
  releaseIfIdle(patienceMs: number): void {
    if (this.#ticket !== undefined) {
      this.#patience = this.#clock.startTimer(patienceMs, () => this.take()?.release());
    }
  }

  onRequest(): void {
    this.#patience?.cancel();
  }

  /** Ends the time limits. The caller must release the ticket. */
  take(): LockTicket | undefined {
    const ticket = this.#ticket;
    this.#deadline?.cancel();
    this.#patience?.cancel();
    this.#ticket = this.#grantedMs = undefined;
    return ticket;
  }
}
