/**
 * Long writes (A4) in the model: what a write costs on one replica, and its run in simulated time.
 * Like the writer thread, a run reports when it is long, abortable and finished, and then holds its
 * transaction until it gets a signal.
 */
import type { LogIndex } from "../../src/base/ids.ts";
import type { LongWrite, Shortage } from "../../src/node/ports.ts";
import type { Weight } from "./model_state.ts";
import type { StateHost } from "./state_host.ts";

/** The simulated `--max-write-time`. About a third of the finite long writes exceed it. */
export const MAX_WRITE_MS = 1000;

const RUN_MS_MAX = 1500;
const DB_TIMEOUT_MS = 200;

/** The course of a long write on one replica. Times count from its start. */
export interface LongRun {
  readonly kind: "long";
  readonly takesMs: number;
  readonly abortableMs: number;
  /** Without a decision by `takesMs`, it is rolled back for this shortage. */
  readonly shortage: Shortage | undefined;
}

/** How one attempt at a write goes. */
export type Run =
  | LongRun
  | { readonly kind: "short" }
  | { readonly kind: "blocked"; readonly shortage: Shortage | undefined };

const SHORT: Run = { kind: "short" };

/** Chooses the course of one attempt. `isDecided`: the log says that the write runs. */
export function planRun(
  { chance, isOld, isCalm }: StateHost,
  write: { readonly weight: Weight; readonly applyVersion: number; readonly isDecided: boolean },
): Run {
  const { weight, applyVersion, isDecided } = write;
  if (weight === "light") return SHORT;
  const takesMs = chance.within(2, isCalm ? 50 : RUN_MS_MAX);
  const abortableMs = takesMs / chance.within(2, 8);
  const shortage = chance.happens(0.3) ? chance.pick(["memory", "disk"] as const) : undefined;
  const long = { kind: "long", takesMs, abortableMs: Infinity, shortage: undefined } as const;
  switch (weight) {
    case "borderline":
      return isOld || chance.happens(0.6) ? SHORT : long;
    case "heavy":
      if (isOld) return SHORT;
      return applyVersion === 1 ? long : { ...long, abortableMs };
    case "huge":
      return { ...long, abortableMs, shortage };
    case "endless":
      return { ...long, abortableMs, takesMs: Infinity };
    case "vacuum":
      return isDecided ? long : { kind: "blocked", shortage };
  }
}

/** Every third write has a `db_timeout`. */
export function timeoutMsOf(id: number): number {
  return id % 3 === 0 ? DB_TIMEOUT_MS : 0;
}

export interface ModelLongWriteOptions {
  readonly host: StateHost;
  readonly index: LogIndex;
  readonly run: LongRun;
  readonly timeoutMs: number;
  readonly isDecided: boolean;
  readonly onReport: (report: LongWrite) => void;
  /** Called once. Unless the write commits, it is rolled back. */
  readonly onEnd: (end: "commit" | "stopped" | Shortage) => void;
}

/** One attempt at a long write. */
export class ModelLongWrite {
  readonly #options: ModelLongWriteOptions;
  #report: LongWrite;
  #isDecided: boolean;
  #hasEnded = false;

  constructor(options: ModelLongWriteOptions) {
    const { host, index, run, timeoutMs, isDecided } = options;
    this.#options = options;
    this.#isDecided = isDecided;
    const startedMs = host.monotonicMs();
    this.#report = { index, state: "running", startedMs, timeoutMs, isAbortable: false };
    this.#after(0, () => this.#change({}));
    this.#after(run.abortableMs, () => {
      if (!this.#isDecided) this.#change({ isAbortable: true });
    });
    this.#after(run.takesMs, () => this.#finish());
  }

  /** The writer notices a signal only after a while, and may finish or run short meanwhile. */
  signal(signal: "run" | "stop"): void {
    this.#after(this.#options.host.chance.within(0, 20), () => {
      if (signal === "stop") return this.#end("stopped");
      this.#isDecided = true;
      if (this.#report.state === "finished") this.#end("commit");
    });
  }

  #finish(): void {
    const { host, index, run } = this.#options;
    if (this.#isDecided) return this.#end("commit");
    if (run.shortage !== undefined) return this.#end(run.shortage);
    host.onFinished(index);
    this.#change({ state: "finished" });
  }

  #change(change: Partial<LongWrite>): void {
    this.#report = { ...this.#report, ...change };
    this.#options.onReport(this.#report);
  }

  #end(end: "commit" | "stopped" | Shortage): void {
    this.#hasEnded = true;
    this.#options.onEnd(end);
  }

  #after(delayMs: number, work: () => void): void {
    if (delayMs === Infinity) return;
    this.#options.host.later(delayMs, () => {
      if (!this.#hasEnded) work();
    });
  }
}
