/** What the node needs of the history, which src/services/history implements. */
import type { LogIndex } from "../../base/names/ids.ts";

/** The history (history/history_service.ts), which needs applied entries until it has stored them. */
export interface HistoryPort {
  /**
   * Entries after this index should stay in the log; undefined once keeping them costs too much
   * disk space.
   */
  readonly heldIndex: LogIndex | undefined;
  /** Resolves once the entries up to `index` are stored, or after `timeoutMs`. */
  untilStored(index: LogIndex, timeoutMs: number): Promise<void>;
  /** A load (S6) has replaced the database. Apply waits until this resolves, for five seconds at most. */
  onLoaded(): Promise<void>;
  /**
   * Backpressure for loads and forks, each of which adds a copy to store. Waits while the history's
   * storage is working but is behind with the copies of named databases.
   * @param sizeBytes the size of the new file; Infinity if unknown.
   * @throws the reason of `signal`.
   */
  admitLoad(sizeBytes: number, signal: AbortSignal): Promise<void>;
}
