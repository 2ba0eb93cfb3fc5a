/**
 * The main thread's record of the long write on the writer, and of the last decision until its entry
 * is applied (long writes, A4). The writer holds a decision only in memory, so it is sent again to
 * the writer that replaces it after a spill.
 */
import { logIndex } from "../../../base/names/ids.ts";
import type {
  CostlyWork,
  Decision,
  LongWrite,
  LongWriteLimits,
  PendingWritePort,
} from "../../../node/ports/apply.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { CommitHold } from "../../channels/commit_hold.ts";
import type { AppliedReply } from "../../channels/writer_messages.ts";
import type { WriterPort } from "./writer_thread.ts";
import { type LongWriteReport, SharedSignal } from "../../channels/supervisor.ts";

/** One per state machine. */
export class PendingWrite implements PendingWritePort {
  readonly signal = new SharedSignal();
  readonly hold = new CommitHold();
  /** How long a write without a `db_timeout` may run. */
  timeLimitMs = 0;
  reportCostlyWork: (work: CostlyWork) => void = () => {};
  #listener: () => void = () => {};
  readonly #clock: Clock;
  #long: LongWrite | undefined;
  #decision: Decision | undefined;
  #isClosed = false;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get longWrite(): LongWrite | undefined {
    return this.#long;
  }

  onLongWrite(listener: () => void): void {
    this.#listener = listener;
  }

  onCostlyWork(listener: (work: CostlyWork) => void): void {
    this.reportCostlyWork = listener;
  }

  setLongWriteLimits({ othersMemoryBytes, timeMs }: LongWriteLimits): void {
    this.signal.othersMemoryBytes = othersMemoryBytes;
    this.timeLimitMs = timeMs;
  }

  holdCommit(): void {
    this.hold.close();
  }

  releaseCommit(): string | undefined {
    return this.hold.open();
  }

  /** Whether the writer has nothing to do until the decision arrives. */
  get awaitsDecision(): boolean {
    return this.#long?.state === "finished" && this.#decision?.index !== this.#long.index;
  }

  onReport({ index, elapsedMs, ...report }: LongWriteReport): void {
    // The writer may have started it again, for example with more memory.
    const startedMs = this.#long?.index === index
      ? this.#long.startedMs
      : this.#clock.monotonicMs() - elapsedMs;
    this.#long = { ...report, index: logIndex(index), startedMs };
    this.#listener();
    if (this.#isClosed) this.interruptLongWrite();
  }

  onReply({ wasLong, state, answers }: AppliedReply): void {
    // A report on the next batch's write can overtake this reply (writer_thread.ts).
    const isOvertaken = answers.lengths.length > 0 && (this.#long?.index ?? 0) > state.index;
    if (wasLong && !isOvertaken) {
      this.#long = undefined;
      this.signal.send(0, "none");
    }
    if (this.#decision !== undefined && this.#decision.index <= state.index) this.clear();
  }

  onDecision(decision: Decision): void {
    this.#decision = decision;
    if (this.#long?.index !== decision.index) return;
    this.signal.send(decision.index, decision.decision === "run" ? "run" : "stop");
  }

  interruptLongWrite(): void {
    if (this.#long !== undefined) this.signal.send(this.#long.index, "stop");
  }

  /** Rolls back the long write and any later one, which would keep the writer from closing. */
  close(): void {
    this.#isClosed = true;
    this.interruptLongWrite();
  }

  clear(): void {
    this.#decision = undefined;
  }

  /** Sends the decision, if there is one, to the writer. */
  notify(writer: WriterPort): void {
    if (this.#decision !== undefined) writer.notify({ kind: "decision", decision: this.#decision });
  }
}
