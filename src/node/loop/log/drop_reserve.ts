/**
 * Reserves disk space for the entry that drops a named database. On a full disk (A3), an entry that
 * cannot be stored or applied blocks all later ones, including the drop that would free the disk.
 * The writer's ballast does not help, because a checkpoint or another program may have used up its
 * space before the operator acts.
 */
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import type { Entry } from "../../../raft/types.ts";
import type { LogPort } from "../../ports/log.ts";

export function isDrop({ payload }: Pick<Entry, "payload">): boolean {
  return payload !== undefined && kindByteOf(payload) === KIND.dropDatabase;
}

export class DropReserve {
  readonly #log: Pick<LogPort, "spare">;
  #lastDropIndex = 0;

  constructor(log: Pick<LogPort, "spare">) {
    this.#log = log;
  }

  /** Call with the entries that are on their way into the log. */
  onAppend(entries: readonly Entry[]): void {
    const drop = entries.findLast((entry) => entry.kind === "normal" && isDrop(entry));
    if (drop !== undefined) this.#lastDropIndex = drop.index;
  }

  /**
   * Creates the reserve. Call regularly while the node has named databases and enough space for
   * writes.
   */
  fill(): void {
    this.#log.spare?.start();
  }

  /**
   * Frees the reserve if a drop is queued or not yet applied. Call regularly while an entry waits
   * for space.
   */
  releaseForDrop(
    { appliedIndex, isQueued }: { readonly appliedIndex: number; readonly isQueued: boolean },
  ): void {
    if (isQueued || this.#lastDropIndex > appliedIndex) this.#log.spare?.discard();
  }
}
