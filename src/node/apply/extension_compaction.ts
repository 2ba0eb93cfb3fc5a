/**
 * Once a database has replaced extensions of SQLite, or refused others, its log begins anew behind that: whoever joins gets
 * the state, since the log needs files that may be nowhere any more. Then old copies of such files can go as well.
 */
import { runInBackground } from "../../base/background.ts";
import type { Node, NodeObserver } from "../node.ts";

/** How long after a try the next one is made: the disk may have been full. */
const PAUSE_MS = 1_000;

/** See the file's header. One per node. */
export class PastExtensions implements NodeObserver {
  readonly #options: ConstructorParameters<typeof PastExtensions>[0];
  #nextMs = 0;
  /** Whether old copies have gone since the log needed one. */
  #isTidy = false;

  constructor(options: {
    readonly node: Pick<Node, "needsPastExtensions" | "isReady">;
    /** Lets go of the log that the state holds. */
    readonly dropLog: () => Promise<void>;
    /** Removes copies that neither the flags nor the database have named for long. */
    readonly removeOld: () => void;
    readonly onFatal: (error: unknown) => void;
  }) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    const { node, dropLog, removeOld, onFatal } = this.#options;
    if (nowMs < this.#nextMs) return;
    if (!node.needsPastExtensions) {
      // Before it is ready, entries are still to come that an earlier process had applied.
      if (this.#isTidy || !node.isReady) return;
      this.#isTidy = true;
      return removeOld();
    }
    this.#isTidy = false;
    this.#nextMs = Infinity;
    const dropping = dropLog().then(() => {
      this.#nextMs = nowMs + PAUSE_MS;
    });
    runInBackground(dropping, onFatal);
  }
}
