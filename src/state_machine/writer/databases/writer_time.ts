/** Measures the writer's time for each database, for the usage figures and for throttling (A7). */
import { COSTLY_WRITE_MS_MIN } from "../../../base/limits.ts";
import type { CostlyWork } from "../../../node/ports/apply.ts";
import { databaseActivity } from "../../../base/telemetry/statement_counters.ts";

/** A stalled disk or a paused process is not the database's fault, so at most this multiple of the CPU time counts. */
const CPU_TIME_FACTOR = 4;

export interface WriterClocks {
  readonly nowMs: () => number;
  /** The thread's CPU time; always 0 on a system that has no such clock. */
  readonly cpuMs: () => number;
}

export class WriterTime {
  readonly #clocks: WriterClocks;
  #startedMs = 0;
  #startedCpuMs = 0;
  #costly: CostlyWork[] | undefined;

  constructor(clocks: WriterClocks) {
    this.#clocks = clocks;
  }

  start(): void {
    this.#startedMs = this.#clocks.nowMs();
    this.#startedCpuMs = this.#clocks.cpuMs();
  }

  /** @see CostlyWork */
  end(database: number, count: number, requestCount = count): void {
    const elapsedMs = this.#clocks.nowMs() - this.#startedMs;
    databaseActivity().add(database, requestCount, elapsedMs);
    const costlyMs = COSTLY_WRITE_MS_MIN * Math.max(count, 1);
    if (elapsedMs < costlyMs) return;
    const cpuMs = this.#clocks.cpuMs() - this.#startedCpuMs;
    const timeMs = cpuMs > 0 ? Math.min(elapsedMs, CPU_TIME_FACTOR * cpuMs) : elapsedMs;
    if (timeMs >= costlyMs) (this.#costly ??= []).push({ database, count, timeMs });
  }

  /** Returns the costly work since the last call, if there was any. */
  takeCostly(): readonly CostlyWork[] | undefined {
    const costly = this.#costly;
    this.#costly = undefined;
    return costly;
  }
}
