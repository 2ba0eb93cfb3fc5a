/**
 * Keeps what entries change, for change data capture, in the replicated state: so neither a crash nor a new leader nor
 * a snapshot loses any of it (rule S5). Written in the entry's own transaction; gone once the log says that it has arrived.
 *
 *   sqlite_dust_change   index of the entry -> its time and changes (sqlite/hooks/change_capture.ts). Of the running totals
 *                        the difference is the size of all
 *
 * Changes are kept only while a leader wants them, and says so again and again (`keep_changes`). There is a bound: the
 * oldest go, and a row in their place says so. When nobody has wanted any for long all go; that row stays, for whoever
 * wants them again. All of that follows from the log alone.
 */
import { ChangeCapture } from "../../sqlite/hooks/change_capture.ts";
import {
  CHANGES_BYTES_MAX,
  CHANGES_EXPIRED_AT_ONCE,
  CHANGES_KEPT_MS,
  CHANGES_OVERHEAD_BYTES,
  ENTRY_CHANGES_BYTES_MAX,
} from "../determinism/replicated_limits.ts";
import type { OwnStatement } from "../sql/sql_session.ts";
import type { WriterContext } from "../writer/writer_context.ts";

/** What a row stands for; on disks, so it stays. */
export const CHANGE_KIND = {
  changes: 1,
  /** The entry has changed more than is kept of one. */
  tooMany: 2,
  /** What entries up to this one have changed was not fetched in time. */
  dropped: 3,
} as const;

const NOTHING = new Uint8Array(0);

/** See the file's header. One per writer. */
export class ChangeKeeper {
  readonly #context: WriterContext;
  readonly #capture: ChangeCapture;
  readonly #add: OwnStatement;
  readonly #ends: OwnStatement;
  readonly #first: OwnStatement;
  readonly #firstKept: OwnStatement;
  readonly #drop: OwnStatement;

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

  /** Does as the record says, which may be another one than before. */
  follow(): void {
    this.#capture.set({ isOn: this.#context.record.changesUntilMs > 0 });
  }

  /** A leader wants the changes of later entries, and has delivered those up to `deliveredIndex`. */
  keep(deliveredIndex: number): void {
    const { record } = this.#context;
    const wasEnded = record.changesUntilMs === 0 && this.#firstIndex() !== undefined;
    if (wasEnded) this.#forget(record.appliedIndex + 1);
    else this.#drop.run(deliveredIndex);
    record.changesUntilMs = record.logClockMs + CHANGES_KEPT_MS;
    this.#switch();
  }

  /** Ends it when no leader has wanted any for long: some with each entry, since all at once would hold up writes. */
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

  /** A client's entry begins. */
  begin(): void {
    if (this.#capture.isOn) this.#capture.begin();
  }

  /** Writes what it has changed. @throws {SqliteError} as any write. @throws {Interruption} when it is too long. */
  end(index: number): void {
    if (!this.#capture.isOn) return;
    const content = this.#capture.take();
    if (content?.length === 0) return;
    const kind = content === undefined ? CHANGE_KIND.tooMany : CHANGE_KIND.changes;
    const sizeBytes = CHANGES_OVERHEAD_BYTES + (content?.length ?? 0);
    this.#context.budget.spend(Math.floor(sizeBytes / 128));
    const [[before, last] = []] = this.#ends.rows();
    const totalBytes = Number(last) + sizeBytes;
    const { lastTimeMs } = this.#context.record;
    this.#add.run(index, kind, lastTimeMs, sizeBytes, totalBytes, content ?? NOTHING);
    if (totalBytes - Number(before) <= CHANGES_BYTES_MAX) return;
    const [[first] = []] = this.#firstKept.rows(totalBytes - CHANGES_BYTES_MAX);
    this.#forget(Number(first) - 1);
  }

  /** Undefined when none are kept. */
  #firstIndex(): number | undefined {
    const [[first = null] = []] = this.#first.rows();
    return first === null ? undefined : Number(first);
  }

  /** Drops what entries up to `lastDropped` have changed, and says so in its place. */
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
