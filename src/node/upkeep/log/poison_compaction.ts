/**
 * Removes poison entries from the log once the database is past them (crash-loop breaker, A4b). A
 * replay, a node that joins and a node that was down then start from a snapshot, and never run the
 * entry. Only then is the record of the entry dropped.
 */
import { runInBackground } from "../../../base/async/background.ts";
import type { LogIndex } from "../../../base/names/ids.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { CrashRecordsPort } from "../../ports/crash_records.ts";
import type { LogPort } from "../../ports/log.ts";

/** Time between attempts: the disk may be full. */
const RETRY_MS = 1_000;

export interface PoisonCompactionOptions {
  readonly crashes: CrashRecordsPort;
  readonly log: Pick<LogPort, "firstIndex">;
  readonly appliedIndex: () => LogIndex;
  /** Takes a snapshot and deletes the log before it. */
  readonly dropLog: () => Promise<void>;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class PoisonCompaction implements NodeObserver {
  readonly #options: PoisonCompactionOptions;
  #nextMs = 0;

  constructor(options: PoisonCompactionOptions) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    if (nowMs < this.#nextMs) return;
    const { crashes, log, appliedIndex, dropLog, onFatal } = this.#options;
    const index = crashes.poisonIndexes.find((poison) => poison <= appliedIndex());
    if (index === undefined) return;
    this.#nextMs = Infinity;
    const step = index < log.firstIndex ? crashes.forget(index) : dropLog();
    runInBackground(step.then(() => void (this.#nextMs = nowMs + RETRY_MS)), onFatal);
  }
}
