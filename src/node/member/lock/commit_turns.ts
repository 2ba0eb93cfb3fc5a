/**
 * Commits the concurrent transactions (F6) that may have been overtaken. The writer can place those
 * in the serial order only while it knows all earlier entries, so they wait for the write lock. All
 * that are waiting then share one turn with it.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { leaderChanged, type LockTicket, type WriteLock } from "./write_lock.ts";

export interface TurnMember<Result> {
  /** Lower ones go first, so that members do not overtake each other. */
  readonly rank: number;
  /** `placed` if it has a place before earlier entries, and `last` if it follows them all. */
  prepare(turn: number): Promise<"placed" | "last" | "needs_turn">;
  /** Must queue the entry before it returns, and must not throw. */
  propose(): Promise<Result>;
}

interface Waiter extends Omit<TurnMember<void>, "propose"> {
  propose(): void;
  reject(error: unknown): void;
}

/** One per database. */
export class CommitTurns {
  readonly #lock: Pick<WriteLock, "acquire">;
  /** Those that have a ticket for the next turn. */
  #waiters: Waiter[] = [];
  #turn = 0;
  #openCount = 0;

  constructor(lock: Pick<WriteLock, "acquire">) {
    this.#lock = lock;
  }

  /** Whether a turn has or awaits the lock. */
  get isBusy(): boolean {
    return this.#openCount > 0;
  }

  /** @param ticket its own, if it has the lock. It is released. */
  commit<Result>(member: TurnMember<Result>, ticket: LockTicket | undefined): Promise<Result> {
    return new Promise((resolve, reject) => {
      const waiter = { ...member, propose: () => resolve(member.propose()), reject };
      if (ticket === undefined) this.#wait(waiter);
      else this.#start([waiter], ticket);
    });
  }

  #wait(waiter: Waiter): void {
    if (this.#waiters.push(waiter) === 1) this.#start(this.#waiters, this.#lock.acquire(() => {}));
  }

  #start(waiters: Waiter[], ticket: LockTicket): void {
    this.#openCount += 1;
    const done = this.#run(waiters, ticket).finally(() => {
      this.#openCount -= 1;
      ticket.release();
    });
    runInBackground(done, (error) => waiters.forEach((waiter) => waiter.reject(error)));
  }

  async #run(waiters: Waiter[], ticket: LockTicket): Promise<void> {
    try {
      await ticket.granted;
    } finally {
      if (waiters === this.#waiters) this.#waiters = [];
    }
    const turn = ++this.#turn;
    waiters.sort((one, other) => one.rank - other.rank);
    const states = await Promise.all(waiters.map((each) => each.prepare(turn).catch(each.reject)));
    if (!ticket.isHeld()) throw leaderChanged();
    const inState = (state: string): Waiter[] => waiters.filter((_, at) => states[at] === state);
    for (const waiter of [...inState("placed"), ...inState("last")]) waiter.propose();
    for (const waiter of inState("needs_turn")) this.#wait(waiter);
  }
}
