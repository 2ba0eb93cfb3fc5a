/** A write lock (F2) for each database, so that an open transaction delays no other database. */
import type { Clock } from "../../../base/os/clock.ts";
import { CommitOrder } from "./commit_order.ts";
import { CommitTurns } from "./commit_turns.ts";
import { HeldRowids } from "./held_rowids.ts";
import { WriteLock, type WriteLockOptions } from "./write_lock.ts";

/** What the transactions and writes of one database share on the leader. */
export interface DatabaseLock {
  readonly lock: WriteLock;
  readonly commitTurns: CommitTurns;
  readonly commitOrder: CommitOrder;
  readonly heldRowids: HeldRowids;
}

interface DatabaseLocksOptions extends Pick<WriteLockOptions, "isLeading" | "isStalled"> {
  readonly isDrained: (database: number) => boolean;
  readonly clock: Clock;
}

/** One per node. */
export class DatabaseLocks {
  readonly #options: DatabaseLocksOptions;
  readonly #all = new Map<number, DatabaseLock>();
  /** Only these are polled, so an idle database costs no time. */
  readonly #inUse = new Set<WriteLock>();

  constructor(options: DatabaseLocksOptions) {
    this.#options = options;
  }

  /** @see WriteLock.waitingCount */
  get waitingCount(): number {
    return this.#inUse.values().reduce((count, lock) => count + lock.waitingCount, 0);
  }

  of(database: number): DatabaseLock {
    return this.#all.get(database) ?? this.#add(database);
  }

  /** For a dropped database. Those who hold or await its lock keep it until they end. */
  forget(database: number): void {
    this.#all.delete(database);
  }

  /** The databases that have a lock. */
  ids(): Iterable<number> {
    return this.#all.keys();
  }

  /** @see WriteLock.poll */
  poll(): void {
    for (const lock of this.#inUse) lock.poll();
  }

  tick(nowMs: number): void {
    for (const lock of this.#inUse) {
      lock.tick(nowMs);
      if (lock.isIdle) this.#inUse.delete(lock);
    }
  }

  #add(database: number): DatabaseLock {
    const { isLeading, isStalled, isDrained, clock } = this.#options;
    const onUse = (): void => {
      if (this.#inUse.has(lock)) return;
      // Its clock must not count the idle time against the first waiter.
      lock.tick(clock.monotonicMs());
      this.#inUse.add(lock);
    };
    const lock = new WriteLock({
      isLeading,
      isStalled,
      isDrained: () => isDrained(database),
      onUse,
    });
    const heldRowids = new HeldRowids();
    const added = {
      lock,
      commitTurns: new CommitTurns(lock),
      commitOrder: new CommitOrder(heldRowids, clock),
      heldRowids,
    };
    this.#all.set(database, added);
    return added;
  }
}
