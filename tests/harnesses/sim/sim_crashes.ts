/** The records of the crash-loop breaker (A4b), for writes in which a planted bug of SQLite raises an error. */
import { type LogIndex, logIndex } from "../../../src/base/names/ids.ts";
import type { PoisonState } from "../../../src/node/ports/crash_records.ts";
import type { StateHost } from "./state_host.ts";

/** What outlives a process. */
export class CrashFiles {
  /** The ids of the writes that fail on this machine. */
  readonly failingIds = new Set<number>();
  readonly poison = new Map<number, PoisonState>();
  readonly ledTerms: number[] = [];
  appliedMax = 0;
}

/** Mirrors main/writes/crash_records.ts. One per process. */
export class SimCrashes {
  readonly #host: StateHost;
  readonly #files: CrashFiles;
  readonly #failures = new Map<number, string>();

  constructor(host: StateHost) {
    this.#host = host;
    this.#files = host.crashFiles;
  }

  get poisonIndexes(): readonly LogIndex[] {
    return [...this.#files.poison.keys()].map(logIndex);
  }

  get ledTerms(): readonly number[] {
    return this.#files.ledTerms;
  }

  poisonState(index: number): PoisonState | undefined {
    return this.#files.poison.get(index);
  }

  failureOf(index: number): string | undefined {
    return this.#failures.get(index);
  }

  async onFailed(index: number, failure: string): Promise<void> {
    const { clock, chance } = this.#host;
    await clock.sleep(chance.within(1, 20));
    this.#files.poison.set(index, index > this.#files.appliedMax ? "unapplied" : "uncertain");
    this.#failures.set(index, failure);
  }

  onApplied(index: number): void {
    this.#files.appliedMax = Math.max(this.#files.appliedMax, index);
  }

  onLeading(term: number): Promise<void> {
    return Promise.resolve(void this.#files.ledTerms.push(term));
  }

  forget(index: number): Promise<void> {
    return Promise.resolve(void this.#files.poison.delete(index));
  }

  readonly isSuspect = (): boolean => false;
  readonly isAbortForced = (): boolean => false;
  readonly mayAbort = (): boolean => false;
  onBlocked(): void {}
  onAborted(): void {}
  onUndecided(): void {}
  [Symbol.dispose](): void {}
}
