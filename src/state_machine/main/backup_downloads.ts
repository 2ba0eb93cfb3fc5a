/**
 * Tracks the backups that clients are downloading. Each download occupies one of a few slots, and
 * its client may pause for many minutes (proxies do) or disappear without closing the connection. A
 * stalled download is therefore canceled when another backup needs its slot.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import type { Clock } from "../../base/os/clock.ts";
import { pulledStream } from "../../base/async/pulled_stream.ts";
import { BACKUP_IDLE_EVICTION_MS } from "../shared/limits.ts";

export class BackupDownloads {
  readonly #clock: Clock;
  /**
   * When each download began to wait for its client, keyed by its cancel function; oldest first.
   */
  readonly #waitingSinceMs = new Map<() => Promise<void>, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Takes ownership of `content` and returns a tracked stream of it. After the download has been
   * canceled as stalled, the next read fails with `overloaded`.
   */
  watch(content: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
    const reader = content.getReader();
    let isCanceled = false;
    const end = (): Promise<void> => {
      isCanceled = true;
      this.#waitingSinceMs.delete(end);
      return reader.cancel();
    };
    this.#waitingSinceMs.set(end, this.#clock.monotonicMs());
    return pulledStream(async () => {
      this.#waitingSinceMs.delete(end);
      const { done, value } = await reader.read();
      if (isCanceled) {
        throw new OperatingError(
          "overloaded",
          "Backup aborted: the download stalled and another backup needed its slot",
        );
      }
      if (!done) this.#waitingSinceMs.set(end, this.#clock.monotonicMs());
      return value;
    }, end);
  }

  /** Cancels the longest-waiting download, if it has waited at least BACKUP_IDLE_EVICTION_MS. */
  async cancelStalled(): Promise<void> {
    const [longest] = this.#waitingSinceMs;
    if (longest === undefined) return;
    const [end, sinceMs] = longest;
    if (this.#clock.monotonicMs() - sinceMs >= BACKUP_IDLE_EVICTION_MS) await end();
  }
}
