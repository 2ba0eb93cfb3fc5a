/**
 * Stores change events for change data capture (CDC) in the replicated database, so that they
 * survive crashes, leader changes and snapshots (durable CDC, S5). Events are written in the
 * entry's own transaction. They are deleted once the log records their delivery to the CDC endpoint
 * (`keep_changes`), and that they are too old for subscribers (`retain_changes`, cdc_retention.ts).
 *
 * `sqlite_dust_change` maps an entry's index to its time and events
 * (sqlite/hooks/change_capture.ts). The difference between the first and last running totals is the
 * size of all stored events.
 *
 * Events are captured only while a leader keeps repeating one of these commands. At the size limit
 * the oldest are dropped, and a row in their place records the gap. If no leader requests them for
 * long, all are dropped; the gap row remains for a later consumer. All of this is determined by the
 * log alone.
 */
import type { Connection } from "../../sqlite/connection.ts";
import { ChangeCapture } from "../../sqlite/hooks/change_capture.ts";
import {
  CHANGES_BYTES_MAX,
  CHANGES_EXPIRED_AT_ONCE,
  CHANGES_KEPT_MS,
  CHANGES_OVERHEAD_BYTES,
  ENTRY_CHANGES_BYTES_MAX,
} from "../shared/determinism/replicated_limits.ts";
import type { InternalStatement, SqlSession } from "../sql/sql_session.ts";
import type { StoreContext } from "./store_context.ts";
import { RetentionRow, type SharedRetention } from "./cdc_retention.ts";
import { encodeReshaped } from "./reshaped_tables.ts";
import { levelRulesOf } from "../shared/determinism/apply_rules.ts";
import { readRecentIdBytes } from "./recent_ids.ts";

/** Row kinds. These values are stored on disk and must not change. */
export const CHANGE_KIND = {
  changes: 1,
  /** The entry's events exceeded the per-entry size limit. */
  tooMany: 2,
  /** Events up to this entry were dropped before they were delivered. */
  dropped: 3,
  /** Like `changes`, and the entry has also changed the schema. */
  schema: 4,
  load: 5,
  vacuum: 6,
  /** A new cluster begins here, with another's data. Earlier releases pass over it. */
  newCluster: 7,
  /** Like `schema`, and the content begins with the names of reshaped_tables.ts. */
  reshape: 8,
} as const;

/** One command deletes the events of at most this many entries for their age. */
const AGED_AT_ONCE = 50_000;

const NOTHING = new Uint8Array(0);

/** The row that a cluster has for good if it began with another's data. Earlier releases pass over it. */
export const SUCCESSOR_ROW = -1;

/** All rows but `SUCCESSOR_ROW` and that of cdc_retention.ts. */
const EVENTS = "sqlite_dust_change WHERE raft_index > 0";

/** The running totals of bytes before the first event, and after the last. */
const ENDS = `SELECT
      ifnull((SELECT total_bytes - size_bytes FROM ${EVENTS} ORDER BY raft_index LIMIT 1), 0),
      ifnull((SELECT total_bytes FROM ${EVENTS} ORDER BY raft_index DESC LIMIT 1), 0)`;

/** One per writer. */
export class CdcStore {
  readonly #context: StoreContext;
  readonly #capture: ChangeCapture;
  readonly #add: InternalStatement;
  readonly #ends: InternalStatement;
  readonly #first: InternalStatement;
  readonly #firstKept: InternalStatement;
  readonly #drop: InternalStatement;
  readonly #lastAged: InternalStatement;
  readonly #lastAgedAfterReset: InternalStatement;
  readonly #readSchemaVersion: InternalStatement;
  readonly #retention: RetentionRow;
  /** SQLite's count of schema changes, as of the last entry. Only its changes are deterministic. */
  #schemaVersion = 0;
  /** The running totals before the first and after the last row, read once per transaction. */
  #totals: { readonly before: number; last: number } | undefined;

  constructor(context: StoreContext) {
    this.#context = context;
    const { session } = context;
    this.#capture = new ChangeCapture(session.connection, {
      sizeBytesMax: ENTRY_CHANGES_BYTES_MAX,
    });
    this.#add = session.ownLazily("INSERT INTO sqlite_dust_change VALUES(?, ?, ?, ?, ?, ?)");
    this.#ends = session.ownLazily(ENDS);
    this.#first = session.ownLazily(`SELECT min(raft_index) FROM ${EVENTS}`);
    this.#firstKept = session.ownLazily(
      `SELECT raft_index FROM ${EVENTS} AND total_bytes - size_bytes >= ? ORDER BY raft_index LIMIT 1`,
    );
    this.#drop = session.ownLazily(`DELETE FROM ${EVENTS} AND raft_index <= ?`);
    const events = `${EVENTS} AND kind <> ${CHANGE_KIND.dropped}`;
    this.#lastAged = session.ownLazily(
      `SELECT max(raft_index) FROM ${events} AND raft_index < ifnull(
      (SELECT raft_index FROM ${events} AND raft_index <= ?1 AND time_ms >= ?2
        ORDER BY raft_index LIMIT 1), ?1 + 1)`,
    );
    // It reads all younger events, so only if the next event has a later time than the newest.
    this.#lastAgedAfterReset = session.ownLazily(
      `SELECT CASE WHEN (SELECT time_ms FROM ${events} AND raft_index > ?1 ORDER BY raft_index LIMIT 1)
        > (SELECT time_ms FROM ${events} ORDER BY raft_index DESC LIMIT 1)
      THEN (SELECT raft_index FROM ${events} AND time_ms < ?2 ORDER BY raft_index DESC LIMIT 1) END`,
    );
    this.#readSchemaVersion = session.ownLazily("PRAGMA main.schema_version");
    this.#retention = new RetentionRow(session);
    this.follow();
  }

  /** Turns capture on or off to match the state record, which may have been replaced. */
  follow(): void {
    this.#capture.set({ isOn: this.#context.record.changesUntilMs > 0 });
  }

  /** Call at the start of a transaction. VACUUM, which runs outside one, counts as a schema change. */
  onTransaction(): void {
    this.#totals = undefined;
    if (this.#capture.isOn) this.#hasSchemaChanged();
  }

  /**
   * Handles a leader's request to keep capturing. It has delivered events up to `deliveredIndex`.
   */
  keep(deliveredIndex: number): void {
    const { record } = this.#context;
    const retention = this.#retention.read();
    const known = retention === undefined ? 0 : retention.deliveredIndex ?? record.appliedIndex;
    const delivered = Math.max(known, deliveredIndex);
    const deliveryUntilMs = record.logClockMs + CHANGES_KEPT_MS;
    if (retention !== undefined && record.logClockMs < retention.untilMs) {
      this.#retention.write({ ...retention, deliveredIndex: delivered, deliveryUntilMs });
    } else {
      if (retention !== undefined) this.#retention.delete();
      if (this.#hasExpired()) this.#forget(record.appliedIndex + 1);
      else this.#dropUpTo(delivered);
    }
    this.#renew();
  }

  /** Handles a leader's request to keep the events since `sinceMs` for subscribers. */
  retain(sinceMs: number): void {
    const { record } = this.#context;
    const index = record.appliedIndex + 1;
    const hadEndpoint = record.changesUntilMs > 0 || this.#hasExpired();
    if (this.#hasExpired()) this.#forget(index);
    const { keptAfter, deliveredIndex, deliveryUntilMs } = this.#retention.read() ?? {
      keptAfter: index,
      deliveredIndex: hadEndpoint ? 0 : null,
      deliveryUntilMs: record.changesUntilMs,
    };
    const heldAfter = record.logClockMs < deliveryUntilMs ? deliveredIndex ?? index : index;
    const lastMax = Math.min(heldAfter, (this.#firstIndex() ?? index) + AGED_AT_ONCE);
    const last = this.#findAged(lastMax, sinceMs);
    if (last > (deliveredIndex ?? last)) this.#forget(last);
    else this.#dropUpTo(last);
    const untilMs = record.logClockMs + CHANGES_KEPT_MS;
    const kept = { keptAfter: Math.max(keptAfter, last), untilMs };
    this.#retention.write({ ...kept, deliveredIndex, deliveryUntilMs });
    this.#renew();
  }

  /** About what the stored events take. */
  get sizeBytes(): number {
    if (!this.#capture.isOn) return 0;
    const { before, last } = this.#readTotals();
    return last - before;
  }

  /** What named databases must follow, as far as this database knows it. */
  sharedRetention(): SharedRetention | undefined {
    const untilMs = this.#retention.read()?.untilMs;
    return untilMs === undefined ? undefined : { sinceMs: 0, untilMs };
  }

  /** Like `retain`, for a named database whose last entry is `lastIndex`. Idempotent. */
  adopt({ sinceMs, untilMs }: SharedRetention, lastIndex: number): void {
    const { record } = this.#context;
    if (untilMs === record.changesUntilMs || untilMs <= record.logClockMs) return;
    const last = this.#findAged(lastIndex, sinceMs);
    const keptAfter = Math.max(this.#retention.read()?.keptAfter ?? lastIndex, last);
    this.#dropUpTo(last);
    this.#retention.write({ keptAfter, untilMs, deliveredIndex: null, deliveryUntilMs: 0 });
    record.changesUntilMs = untilMs;
    this.#switch();
  }

  /**
   * The last index up to `lastMax` that is older than `sinceMs`, or 0. After the operator has set the
   * time back (T1), an event with a future time is as old as the later ones.
   */
  #findAged(lastMax: number, sinceMs: number): number {
    const last = Number(this.#lastAged.rows(lastMax, sinceMs)[0]?.[0] ?? 0);
    if (!levelRulesOf(this.#context.record.featureLevel).expiresFutureEvents) return last;
    return Math.min(lastMax, Number(this.#lastAgedAfterReset.rows(last, sinceMs)[0]?.[0] ?? last));
  }

  /** Whether capture has been on, and only the row that records the gap is left. */
  #hasExpired(): boolean {
    return this.#context.record.changesUntilMs === 0 && this.#firstIndex() !== undefined;
  }

  #renew(): void {
    const { record } = this.#context;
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
    this.#retention.delete();
    this.#forget(lastDropped);
    if (lastDropped < index) return;
    record.changesUntilMs = 0;
    this.#switch();
  }

  /** Call at the start of a client's entry. */
  begin(): void {
    const [{ reshaped, rules }, { isOn }] = [this.#context, this.#capture];
    reshaped.begin({ isOn: isOn && rules.marksReshapes === true });
    if (isOn) this.#capture.begin();
  }

  /**
   * Stores the entry's events.
   * @throws {SqliteError} like any write.
   */
  end(index: number): void {
    if (!this.#capture.isOn) return;
    const content = this.#capture.take();
    const isSchema = this.#hasSchemaChanged() && this.#context.rules.marksChangeKinds === true;
    if (content === undefined) this.#store(index, CHANGE_KIND.tooMany, NOTHING);
    else if (isSchema) this.#storeSchemaChange(index, content);
    else if (content.length > 0) this.#store(index, CHANGE_KIND.changes, content);
  }

  #storeSchemaChange(index: number, content: Uint8Array): void {
    const { names } = this.#context.reshaped;
    if (names.length === 0) this.#store(index, CHANGE_KIND.schema, content);
    else this.#store(index, CHANGE_KIND.reshape, encodeReshaped(names, content));
  }

  /** Records that the entry has replaced the database. @throws {SqliteError} */
  recordLoad(index: number): void {
    const kind = this.#context.rules.marksChangeKinds ? CHANGE_KIND.load : CHANGE_KIND.tooMany;
    if (this.#capture.isOn) this.#store(index, kind, NOTHING);
  }

  /** Consumers must read again, as after a load. @throws {SqliteError} */
  recordVacuum(index: number): void {
    if (this.#capture.isOn) this.#store(index, CHANGE_KIND.vacuum, NOTHING);
  }

  #hasSchemaChanged(): boolean {
    const before = this.#schemaVersion;
    this.#schemaVersion = this.#readSchemaVersion.number();
    return this.#schemaVersion !== before;
  }

  #store(index: number, kind: number, content: Uint8Array): void {
    const sizeBytes = CHANGES_OVERHEAD_BYTES + content.length;
    const totals = this.#totals ??= this.#readTotals();
    totals.last += sizeBytes;
    this.#add.run(index, kind, this.#context.record.lastTimeMs, sizeBytes, totals.last, content);
    if (totals.last - totals.before <= CHANGES_BYTES_MAX) return;
    const [[first] = []] = this.#firstKept.rows(totals.last - CHANGES_BYTES_MAX);
    this.#forget(Number(first) - 1);
  }

  #readTotals(): { readonly before: number; last: number } {
    const [[before, last] = []] = this.#ends.rows();
    return { before: Number(before), last: Number(last) };
  }

  #dropUpTo(index: number): void {
    this.#totals = undefined;
    this.#drop.run(index);
  }

  /** Undefined when the table is empty. */
  #firstIndex(): number | undefined {
    const [[first = null] = []] = this.#first.rows();
    return first === null ? undefined : Number(first);
  }

  /** Drops the events up to `lastDropped` and inserts a row that records the gap. */
  #forget(lastDropped: number): void {
    this.#dropUpTo(lastDropped);
    const { before } = this.#readTotals();
    const { lastTimeMs } = this.#context.record;
    this.#add.run(lastDropped, CHANGE_KIND.dropped, lastTimeMs, 0, before, NOTHING);
  }

  #switch(): void {
    if (this.#capture.isOn === this.#context.record.changesUntilMs > 0) return;
    this.follow();
    this.#context.session.reloadSchema();
    this.onTransaction();
  }
}

/**
 * Records that the data was another cluster's, which may have sent events with the indexes that follow.
 * The event has the index of the first leader's first entry, which is empty.
 */
export function recordNewCluster(connection: Connection): void {
  connection.exec(`WITH ends(before, last) AS (${ENDS})
    INSERT OR REPLACE INTO sqlite_dust_change
    SELECT applied_index + 1, ${CHANGE_KIND.newCluster}, last_time_ms, 0, last, x''
    FROM sqlite_dust_state, ends;
    INSERT OR REPLACE INTO sqlite_dust_change
    VALUES(${SUCCESSOR_ROW}, ${CHANGE_KIND.newCluster}, 0, 0, 0, x'')`);
}

/** Reads what `FileWriter.quotaBytes` gives, on any connection. */
export function readQuotaBytes(session: SqlSession): number {
  const row = (sql: string): number[] =>
    session.trusted(() => session.connection.query(sql)).flat().map(Number);
  const [total = 0, free = 0, pageBytes = 0] = ["page_count", "freelist_count", "page_size"]
    .flatMap((name) => row(`PRAGMA main.${name}`));
  const [untilMs = 0] = row("SELECT changes_until_ms FROM sqlite_dust_state");
  const [before = 0, last = 0] = untilMs > 0 ? row(ENDS) : [];
  return Math.max(0, (total - free) * pageBytes - (last - before) - readRecentIdBytes(session));
}
