/**
 * Stores change events for change data capture (CDC) in the replicated database, so that they
 * survive crashes, leader changes and snapshots (durable CDC, S5). Events are written in the
 * entry's own transaction and deleted once the log records their delivery.
 *
 * `sqlite_dust_change` maps an entry's index to its time and events
 * (sqlite/hooks/change_capture.ts). The difference between the first and last running totals is the
 * size of all stored events.
 *
 * Events are captured only while a leader keeps requesting them (`keep_changes`). At the size limit
 * the oldest are dropped, and a row in their place records the gap. If no leader requests them for
 * long, all are dropped; the gap row remains for a later consumer. All of this is determined by the
 * log alone.
 */
import { ChangeCapture } from "../../sqlite/hooks/change_capture.ts";
import {
  CHANGES_BYTES_MAX,
  CHANGES_EXPIRED_AT_ONCE,
  CHANGES_KEPT_MS,
  CHANGES_OVERHEAD_BYTES,
  ENTRY_CHANGES_BYTES_MAX,
} from "../determinism/replicated_limits.ts";
import type { InternalStatement } from "../sql/sql_session.ts";
import type { WriterContext } from "../writer/writer_context.ts";

/** Row kinds. These values are stored on disk and must not change. */
export const CHANGE_KIND = {
  changes: 1,
  /** The entry's events exceeded the per-entry size limit. */
  tooMany: 2,
  /** Events up to this entry were dropped before they were delivered. */
  dropped: 3,
} as const;

const NOTHING = new Uint8Array(0);

/** One per writer. */
export class CdcStore {
  readonly #context: WriterContext;
  readonly #capture: ChangeCapture;
  readonly #add: InternalStatement;
  readonly #ends: InternalStatement;
  readonly #first: InternalStatement;
  readonly #firstKept: InternalStatement;
  readonly #drop: InternalStatement;

  constructor(context: WriterContext) {
    this.#context = context;
    const { session } = context;
    this.#capture = new ChangeCapture(session.connection, {
      sizeBytesMax: ENTRY_CHANGES_BYTES_MAX,
    });
    this.#add = session.own("INSERT INTO sqlite_dust_change VALUES(?, ?, ?, ?, ?, ?)");
    this.#ends = session.own(`SELECT
      ifnull((SELECT total_bytes - size_bytes FROM sqlite_dust_change ORDER BY raft_index LIMIT 1), 0),
      ifnull((SELECT total_bytes FROM sqlite_dust_change ORDER BY raft_index DESC LIMIT 1), 0)`);
    this.#first = session.own("SELECT min(raft_index) FROM sqlite_dust_change");
    this.#firstKept = session.own(`SELECT raft_index FROM sqlite_dust_change
      WHERE total_bytes - size_bytes >= ? ORDER BY raft_index LIMIT 1`);
    this.#drop = session.own("DELETE FROM sqlite_dust_change WHERE raft_index <= ?");
    this.follow();
  }

  /** Turns capture on or off to match the state record, which may have been replaced. */
  follow(): void {
    this.#capture.set({ isOn: this.#context.record.changesUntilMs > 0 });
  }

  /**
   * Handles a leader's request to keep capturing. It has delivered events up to `deliveredIndex`.
   */
  keep(deliveredIndex: number): void {
    const { record } = this.#context;
    const wasFinished = record.changesUntilMs === 0 && this.#firstIndex() !== undefined;
    if (wasFinished) this.#forget(record.appliedIndex + 1);
    else this.#drop.run(deliveredIndex);
    record.changesUntilMs = record.logClockMs + CHANGES_KEPT_MS;
    this.#switch();
  }

  /**
   * Stops capture if no leader has requested it for long. Each entry deletes only some of the
   * events, because deleting all at once would stall writes.
   */
  expire(): void {
    const { record } = this.#context;
    if (record.changesUntilMs === 0 || record.logClockMs < record.changesUntilMs) return;
    const index = record.appliedIndex + 1;
    const lastDropped = Math.min((this.#firstIndex() ?? index) + CHANGES_EXPIRED_AT_ONCE, index);
    this.#forget(lastDropped);
    if (lastDropped < index) return;
    record.changesUntilMs = 0;
    this.#switch();
  }

  /** Call at the start of a client's entry. */
  begin(): void {
    if (this.#capture.isOn) this.#capture.begin();
  }

  /**
   * Stores the entry's events.
   * @throws {SqliteError} like any write.
   */
  end(index: number): void {
    if (!this.#capture.isOn) return;
    const content = this.#capture.take();
    if (content?.length !== 0) this.#store(index, content);
  }

  /** Records that the entry has changed more than events can tell. @throws {SqliteError} */
  recordGap(index: number): void {
    if (this.#capture.isOn) this.#store(index, undefined);
  }

  #store(index: number, content: Uint8Array | undefined): void {
    const kind = content === undefined ? CHANGE_KIND.tooMany : CHANGE_KIND.changes;
    const sizeBytes = CHANGES_OVERHEAD_BYTES + (content?.length ?? 0);
    const [[before, last] = []] = this.#ends.rows();
    const totalBytes = Number(last) + sizeBytes;
    const { lastTimeMs } = this.#context.record;
    this.#add.run(index, kind, lastTimeMs, sizeBytes, totalBytes, content ?? NOTHING);
    if (totalBytes - Number(before) <= CHANGES_BYTES_MAX) return;
    const [[first] = []] = this.#firstKept.rows(totalBytes - CHANGES_BYTES_MAX);
    this.#forget(Number(first) - 1);
  }

  /** Undefined when the table is empty. */
  #firstIndex(): number | undefined {
    const [[first = null] = []] = this.#first.rows();
    return first === null ? undefined : Number(first);
  }

  /** Drops the events up to `lastDropped` and inserts a row that records the gap. */
  #forget(lastDropped: number): void {
    this.#drop.run(lastDropped);
    const [[before] = []] = this.#ends.rows();
    const { lastTimeMs } = this.#context.record;
    this.#add.run(lastDropped, CHANGE_KIND.dropped, lastTimeMs, 0, Number(before), NOTHING);
  }

  #switch(): void {
    if (this.#capture.isOn === this.#context.record.changesUntilMs > 0) return;
    this.follow();
    this.#context.session.reloadSchema();
  }
}
