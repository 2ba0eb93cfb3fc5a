/**
 * Long writes (A4) in the model: what a write costs on one replica, and its run in simulated time.
 * Like the writer thread, a run reports when it is long, abortable and finished, and then holds its
 * transaction until it gets a signal.
 */
import type { LogIndex } from "../../../src/base/names/ids.ts";
import type { Shortage } from "../../../src/node/ports/apply.ts";
import type { PendingWrite } from "../../../src/state_machine/main/writes/pending_write.ts";
import type { Weight } from "./model_state.ts";
import type { StateHost } from "./state_host.ts";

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
  { chance, isCalm }: StateHost,
  write: { readonly weight: Weight; readonly isDecided: boolean },
): Run {
  const { weight, isDecided } = write;
  if (weight === "light") return SHORT;
  const takesMs = chance.within(2, isCalm ? 50 : RUN_MS_MAX);
  const abortableMs = takesMs / chance.within(2, 8);
  const shortage = chance.happens(0.3) ? chance.pick(["memory", "disk"] as const) : undefined;
  const long = { kind: "long", takesMs, abortableMs: Infinity, shortage: undefined } as const;
  switch (weight) {
    case "borderline":
      return chance.happens(0.6) ? SHORT : long;
    case "heavy":
      return { ...long, abortableMs };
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

/** One attempt at a long write. Unless it commits, it is rolled back. */
export async function runLongWrite({ host, pending, index, run, timeoutMs, isDecided }: {
  readonly host: StateHost;
  readonly pending: PendingWrite;
  readonly index: LogIndex;
  readonly run: LongRun;
  readonly timeoutMs: number;
  readonly isDecided: boolean;
}): Promise<"commit" | "stopped" | Shortage> {
  host.count("longWrites");
  const startedMs = host.clock.monotonicMs();
  let [elapsedMs, isAbortable, isFinished] = [0, false, false];
  const report = () =>
    pending.onReport({
      index,
      timeoutMs,
      elapsedMs,
      isAbortable,
      state: isFinished ? "finished" : "running",
    });
  report();
  while (true) {
    // The writer notices a signal only after a while, and may finish or run short meanwhile.
    await new Promise<void>((resolve) => host.later(host.chance.within(1, 30), resolve));
    elapsedMs = host.clock.monotonicMs() - startedMs;
    if (!isDecided && !isAbortable && elapsedMs >= run.abortableMs) {
      isAbortable = true;
      report();
    }
    if (!isDecided && !isFinished && elapsedMs >= run.takesMs) {
      if (run.shortage !== undefined) return run.shortage;
      host.onFinished(index);
      isFinished = true;
      report();
    }
    const signal = pending.signal.receive(index, { waitMs: 0 });
    if (signal === "stop") return "stopped";
    isDecided ||= signal === "run";
    if (isDecided && elapsedMs >= run.takesMs) return "commit";
  }
}
