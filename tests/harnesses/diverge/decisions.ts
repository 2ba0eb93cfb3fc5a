/**
 * Supplies a replica with the decisions on long writes (A4). The first replica leads: it decides by
 * the product's rule. The others get its decisions before, during or after their own run of a write,
 * and `run` for a write that was long only for them.
 */
import { logIndex } from "../../../src/base/names/ids.ts";
import type { Blocked, Decision } from "../../../src/node/ports/apply.ts";
import { decide, runOf } from "../../../src/node/loop/apply/decision_rule.ts";
import type {
  LongWriteReport,
  Signal,
  Supervisor,
} from "../../../src/state_machine/channels/supervisor.ts";
import type { LongWrites } from "./job.ts";

/** When a follower learns a decision, relative to its own run of the write. */
export type Arrival = "before" | "during" | "after";

/** Time counts from the last report: a millisecond whenever the writer asks for a signal. */
const MAX_WRITE_MS = 10;
/** Long enough for a follower to finish a finite write that the leader has aborted. */
const LATE_ABORT_MS = 40;

export interface DecisionsOptions {
  /** The leader's decisions; undefined on the leader. */
  readonly told: readonly Decision[] | undefined;
  readonly arrivalOf: (index: number) => Arrival;
  /** Called when a finished write waits for its decision. */
  readonly onWaiting: (index: number) => void;
}

/** Ends an interactive transaction with an endless statement, as its time limit would. */
const TRANSACTION_POLLS_MAX = 1_000;

/** One per replica. It outlives the writer, as the log does. */
export class Decisions implements Supervisor {
  readonly #options: DecisionsOptions;
  readonly #log: Map<number, Decision>;
  readonly #abortable = new Set<number>();
  /** The decisions that the writer was given, and when. */
  readonly #given = new Map<number, { readonly decision: Decision; readonly arrival: Arrival }>();
  #report: LongWriteReport | undefined;
  #nowMs = 0;
  #transactionPolls = 0;

  constructor(options: DecisionsOptions) {
    this.#options = options;
    this.#log = new Map(options.told?.map((decision) => [decision.index, decision]));
  }

  get summary(): LongWrites {
    return {
      decisions: [...this.#given.values()].map(({ decision }) => decision),
      abortable: [...this.#abortable],
    };
  }

  /** One line per decision, for the coverage counts. */
  get deeds(): string[] {
    return [...this.#given].map(([index, { decision, arrival }]) => {
      const what = this.#log.has(index)
        ? `${decision.decision} ${arrival} the run`
        : "long only here";
      return `${what} behind index ${index - 1}`;
    });
  }

  report(report: LongWriteReport): void {
    this.#report = report;
    this.#nowMs = 0;
    // The CPU clock stands still, so this is by steps or bytes.
    if (report.isAbortable) this.#abortable.add(report.index);
    if (report.state === "finished") this.#options.onWaiting(report.index);
  }

  signal(index: number): Signal {
    this.#nowMs++;
    const decision = this.#given.get(index)?.decision ?? this.#arrived(index);
    return decision === undefined ? "none" : decision.decision === "run" ? "run" : "stop";
  }

  /** Call before an interactive transaction. */
  onTransaction(): void {
    this.#transactionPolls = 0;
  }

  transactionSignal(): Signal {
    return ++this.#transactionPolls > TRANSACTION_POLLS_MAX ? "stop" : "none";
  }

  memoryBytes(): number {
    return 0;
  }

  cpuMs(): number {
    return 0;
  }

  /** The decision that the writer knows before it gets the entries at `indexes`, if any. */
  known(indexes: readonly number[]): Decision | undefined {
    const index = indexes.find((index) => this.#given.has(index) || this.#log.has(index));
    if (index === undefined) return undefined;
    if (this.#given.has(index)) return this.#given.get(index)?.decision;
    const isEarly = this.#options.arrivalOf(index) === "before";
    return isEarly ? this.#give(this.#log.get(index), "before") : undefined;
  }

  onBlocked(blocked: Blocked): void {
    if (this.#options.told === undefined) this.#lead(blocked);
    this.#give(this.#log.get(blocked.index) ?? runOf(blocked.index), "before");
  }

  /** The writer was killed, and with it what it was given for entries after `appliedIndex`. */
  onKilled(appliedIndex: number): void {
    for (const index of this.#given.keys()) if (index > appliedIndex) this.#given.delete(index);
  }

  #arrived(index: number): Decision | undefined {
    const report = this.#report;
    if (report?.index !== index) throw new Error(`Entry ${index} waits, but was not reported`);
    const { told, arrivalOf } = this.#options;
    if (told === undefined) this.#lead({ ...report, index: logIndex(index), startedMs: 0 });
    const decision = this.#log.get(index);
    if (report.state === "finished") return this.#give(decision ?? runOf(index), "after");
    // An endless write cannot wait for its end.
    const isOverdue = report.isAbortable && this.#nowMs > LATE_ABORT_MS &&
      decision?.decision === "abort";
    const isDue = arrivalOf(index) !== "after" || isOverdue;
    return isDue ? this.#give(decision, "during") : undefined;
  }

  #lead(entry: Parameters<typeof decide>[0]): void {
    const inputs = { nowMs: this.#nowMs, maxWriteMs: MAX_WRITE_MS, isCanceled: false };
    const decision = this.#log.get(entry.index) ?? decide(entry, inputs);
    if (decision !== undefined) this.#log.set(entry.index, decision);
  }

  #give(decision: Decision | undefined, arrival: Arrival): Decision | undefined {
    if (decision !== undefined) this.#given.set(decision.index, { decision, arrival });
    return decision;
  }
}
