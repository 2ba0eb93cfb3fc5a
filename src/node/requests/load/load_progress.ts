/** What this node is doing for the loads that it takes part in, for /status. */
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";

/**
 *   receiving     from the client
 *   checking      the uploaded file
 *   running       the uploaded SQL
 *   copying       from another node
 *   replicating   waiting for the other nodes to copy it
 *   switching     to the new database
 */
export type LoadStage =
  | "receiving"
  | "checking"
  | "running"
  | "copying"
  | "replicating"
  | "switching";

interface Step {
  readonly stage: LoadStage;
  readonly totalBytes: number;
  doneBytes: number;
}

/** One per node. */
export class LoadProgress {
  readonly #steps = new Set<Step>();

  /** Shows a stage while `work` runs. `totalBytes` is 0 if unknown. */
  async during<Result>(
    stage: LoadStage,
    totalBytes: number,
    work: (onProgress: (doneBytes: number) => void) => Promise<Result>,
  ): Promise<Result> {
    const step: Step = { stage, totalBytes, doneBytes: 0 };
    this.#steps.add(step);
    try {
      return await work((doneBytes) => step.doneBytes = doneBytes);
    } finally {
      this.#steps.delete(step);
    }
  }

  /** The stage that began last; undefined if there is none. */
  status(): StatusTree | undefined {
    const step = [...this.#steps].at(-1);
    return step && { stage: step.stage, done_bytes: step.doneBytes, total_bytes: step.totalBytes };
  }
}
