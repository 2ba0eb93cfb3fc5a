/**
 * With `--cdc-config`, a new leader turns on the recording of change events before it accepts its
 * first write, whose events would otherwise be lost. If that fails, the CDC sender retries it.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { Node, NodeObserver } from "../node.ts";

/** One per node. */
export class CdcActivation implements NodeObserver {
  readonly #node: Pick<Node, "isLeader" | "writeCommand">;
  readonly #onFatal: (error: unknown) => void;
  #wasLeader = false;

  constructor(options: {
    readonly node: Pick<Node, "isLeader" | "writeCommand">;
    readonly onFatal: (error: unknown) => void;
  }) {
    this.#node = options.node;
    this.#onFatal = options.onFatal;
  }

  onRoleChanged(): void {
    const { isLeader } = this.#node;
    const isNew = isLeader && !this.#wasLeader;
    this.#wasLeader = isLeader;
    if (!isNew) return;
    runInBackground(
      this.#node.writeCommand({ kind: "keep_changes", deliveredIndex: 0 }),
      (error) => {
        if (!(error instanceof OperatingError)) this.#onFatal(error);
      },
    );
  }
}
