/**
 * `last_insert_rowid()` of a request without a connection, which has no value until the request has
 * inserted a row (entry isolation, Q6). Also tells whether an INSERT has added one.
 */
import type { Connection } from "../../sqlite/connection.ts";
import { SqlFunctionError } from "../../sqlite/errors.ts";

const NO_ROWID_MESSAGE = "last_insert_rowid() has no value, because this request has inserted no " +
  "row: use last_insert_id from the result of the INSERT, or run both in one request or transaction";

/** SQLite's rowid during an INSERT, until that adds a row. */
const UNSET = -Number.MAX_SAFE_INTEGER;

/** One per session. */
export class RequestRowid {
  /** False after an INSERT that has added no row with a rowid. */
  hasAddedRow = true;
  readonly #connection: Connection;
  #isChecked = false;
  #isInserting = false;
  #rowid: number | bigint | undefined;

  constructor(connection: Connection) {
    this.#connection = connection;
  }

  /** Call for each request. If it is not checked, SQLite's value stands. */
  begin({ isChecked }: { readonly isChecked: boolean }): void {
    this.#isChecked = isChecked;
    this.#rowid = undefined;
    this.hasAddedRow = true;
  }

  /** Whether a checked request has inserted a row, whose rowid may be 0. */
  get hasValue(): boolean {
    return this.#rowid !== undefined;
  }

  /** @throws {SqlFunctionError} */
  read(): number | bigint {
    const rowid = this.#connection.lastInsertRowid;
    if (!this.#isChecked || rowid !== (this.#isInserting ? UNSET : 0)) return rowid;
    if (this.#rowid === undefined) throw new SqlFunctionError(NO_ROWID_MESSAGE);
    return this.#rowid;
  }

  /** Call `endInsert` as soon as the statement has ended, also by an error. */
  beginInsert(): void {
    if (!this.#isChecked) return;
    this.#rowid = this.#connection.lastInsertRowid || this.#rowid;
    this.#connection.setLastInsertRowid(UNSET);
    this.#isInserting = true;
  }

  endInsert(): void {
    if (!this.#isInserting) return;
    this.#isInserting = false;
    const rowid = this.#connection.lastInsertRowid;
    this.hasAddedRow = rowid !== UNSET;
    if (this.hasAddedRow) this.#rowid = rowid;
    else this.#connection.setLastInsertRowid(this.#rowid ?? 0);
  }
}
