/**
 * Compacts the log after the database has replaced its SQLite extensions or rejected new ones.
 * Replaying the old entries needs extension files that may no longer exist, so a new member must
 * get a snapshot instead. Afterwards old copies of those files can be deleted.
 */
import { runInBackground } from "../../../base/async/background.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";

/** The delay between attempts; the disk may have been full. */
const PAUSE_MS = 1_000;

/** One per node. */
export class ExtensionCompaction implements NodeObserver {
  readonly #options: ConstructorParameters<typeof ExtensionCompaction>[0];
  #nextMs = 0;
  /** Whether old copies were deleted since the log last needed one. */
  #hasRemovedOld = false;

  constructor(options: {
    readonly status: Pick<NodeStatus, "needsOldExtensions" | "isReady">;
    /** Takes a snapshot and deletes the log before it. */
    readonly dropLog: () => Promise<void>;
    /** Deletes copies that neither the flags nor the database have referenced for a long time. */
    readonly removeOld: () => void;
    readonly onFatal: (error: unknown) => void;
  }) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    const { status, dropLog, removeOld, onFatal } = this.#options;
    if (nowMs < this.#nextMs) return;
    if (!status.needsOldExtensions) {
      // Until the node is ready, it may still replay entries that an earlier process had applied.
      if (this.#hasRemovedOld || !status.isReady) return;
      this.#hasRemovedOld = true;
      return removeOld();
    }
    this.#hasRemovedOld = false;
    this.#nextMs = Infinity;
    const dropping = dropLog().then(() => {
      this.#nextMs = nowMs + PAUSE_MS;
    });
    runInBackground(dropping, onFatal);
  }
}
