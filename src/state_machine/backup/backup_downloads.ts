/**
 * Backups on their way to whoever asked for them. Each holds one of few places, and its client may pause for many minutes, as
 * proxies do, or have gone without a word. So one that has stalled gives way when another needs its place.
 */
import { OperatingError } from "../../base/errors.ts";
import type { Clock } from "../../os/clock.ts";
import { BACKUP_GIVES_WAY_MS } from "../limits.ts";

/** See the file's header. */
export class BackupDownloads {
  readonly #clock: Clock;
  /** Since when each has waited for its client, by what ends it; the longest comes first. */
  readonly #waitingSinceMs = new Map<() => Promise<void>, number>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** `content`, which belongs to the result from now on. Once it has given way, the next read fails with `overloaded`. */
  watch(content: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
    const reader = content.getReader();
    let isEnded = false;
    const end = (): Promise<void> => {
      isEnded = true;
      this.#waitingSinceMs.delete(end);
      return reader.cancel();
    };
    this.#waitingSinceMs.set(end, this.#clock.monotonicMs());
    return new ReadableStream({
      pull: async (controller) => {
        this.#waitingSinceMs.delete(end);
        const { done, value } = await reader.read();
        if (isEnded) {
          throw new OperatingError(
            "overloaded",
            "Cannot go on with the backup: it stalled, and another needed its place",
          );
        }
        if (done) return controller.close();
        this.#waitingSinceMs.set(end, this.#clock.monotonicMs());
        controller.enqueue(value);
      },
      cancel: end,
    }, { highWaterMark: 0 });
  }

  /** Cancels the content of the one that has waited longest, if that is BACKUP_GIVES_WAY_MS or more. */
  async endStalled(): Promise<void> {
    const [longest] = this.#waitingSinceMs;
    if (longest === undefined) return;
    const [end, sinceMs] = longest;
    if (this.#clock.monotonicMs() - sinceMs >= BACKUP_GIVES_WAY_MS) await end();
  }
}
