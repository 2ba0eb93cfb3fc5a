/**
 * The record that lets subscribers and the CDC endpoint share the stored change events. It is row 0
 * of `sqlite_dust_change`, as JSON, and exists only while a leader requests `retain_changes`.
 */
import type { InternalStatement, SqlSession } from "../sql/sql_session.ts";

/** The names are the keys on disk. Times are on the log clock (T1). */
export interface Retention {
  /** Events up to this index have been deleted for their age, or were never captured. */
  readonly keptAfter: number;
  /** When the record lapses, unless a leader renews it. */
  readonly untilMs: number;
  /** What the CDC endpoint has received; null if the cluster has had none. */
  readonly deliveredIndex: number | null;
  /** Until then, events that the endpoint has not received are kept whatever their age. */
  readonly deliveryUntilMs: number;
}

/** The last `retain_changes`, which a named database follows when it is next written (D9). */
export interface SharedRetention extends Pick<Retention, "untilMs"> {
  readonly sinceMs: number;
}

/** Its methods throw `SqliteError`. */
export class RetentionRow {
  readonly #read: InternalStatement;
  readonly #write: InternalStatement;
  readonly #delete: InternalStatement;

  constructor(session: SqlSession) {
    this.#read = session.ownLazily(
      "SELECT CAST(content AS TEXT) FROM sqlite_dust_change WHERE raft_index = 0",
    );
    this.#write = session.ownLazily(`INSERT INTO sqlite_dust_change
      VALUES(0, 0, 0, 0, 0, CAST(? AS BLOB)) ON CONFLICT DO UPDATE SET content = excluded.content`);
    this.#delete = session.ownLazily("DELETE FROM sqlite_dust_change WHERE raft_index = 0");
  }

  read(): Retention | undefined {
    const [[text] = []] = this.#read.rows();
    return typeof text === "string" ? JSON.parse(text) : undefined;
  }

  write({ keptAfter, untilMs, deliveredIndex, deliveryUntilMs }: Retention): void {
    this.#write.run(JSON.stringify({ keptAfter, untilMs, deliveredIndex, deliveryUntilMs }));
  }

  delete(): void {
    this.#delete.run();
  }
}
