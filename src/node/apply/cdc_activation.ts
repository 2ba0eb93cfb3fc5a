/**
 * Where changes are wanted (`--cdc-config`), a new leader has them kept before it takes the first write: what that changed
 * would be missing otherwise. Should it fail, whoever sends the changes tries again.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import type { Node, NodeObserver } from "../node.ts";

/** See the file's header. One per node. */
export class WantedChanges implements NodeObserver {
  readonly #node: Pick<Node, "isLeader" | "keepChanges">;
  readonly #onFatal: (error: unknown) => void;
  #wasLeader = false;

  constructor(options: {
    readonly node: Pick<Node, "isLeader" | "keepChanges">;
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
    runInBackground(this.#node.keepChanges(0), (error) => {
      if (!(error instanceof OperatingError)) this.#onFatal(error);
    });
  }
}
