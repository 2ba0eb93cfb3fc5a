/**
 * Foreign keys in a loaded script that may fill a table before its parent exists, which SQLite refuses
 * even while keys are deferred. An export of Cloudflare D1 announces that by deferring them outside a
 * transaction. A dump by Python just creates the child table. From then on, inserts run without keys,
 * and the keys are checked at the end. Other statements keep their keys, so that they cascade.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { tokensOf } from "../../../base/sql_text/tokenizer.ts";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { type ConnectionSettings, isTrue } from "../../sql/connection_settings.ts";
import type { SqlSession } from "../../sql/sql_session.ts";
import { StatementError } from "../../sql/statement_error.ts";

const UNCHECKED_KEYWORDS: ReadonlySet<string> = new Set(["INSERT", "CREATE"]);

/** A table's number of rows without a parent, or the reason why its keys cannot be checked. */
type Violations = number | string;

/** One per script. */
export class ScriptKeys implements Disposable {
  readonly #session: SqlSession;
  readonly #settings: ConnectionSettings;
  readonly #transaction: { readonly isOpen: boolean };
  /**
   * The violations from before the script, which earlier loads may have left. Undefined until the
   * script defers its keys.
   */
  #before: ReadonlyMap<string, Violations> | undefined;
  /** Whether the script's own transactions run without keys too. */
  #createsChild = false;

  constructor(
    { session, settings }: { readonly session: SqlSession; readonly settings: ConnectionSettings },
    transaction: { readonly isOpen: boolean },
  ) {
    this.#session = session;
    this.#settings = settings;
    this.#transaction = transaction;
  }

  /** Runs one compiled statement of the script. */
  run<Result>(statement: Statement, run: () => Result): Result {
    const { keyword, pragma } = this.#session.info(statement);
    if (keyword === "CREATE" && this.#settings.foreignKeys && this.#declaresKey(statement)) {
      this.#before ??= this.#violations();
      this.#createsChild = true;
    }
    this.#suspendIf(UNCHECKED_KEYWORDS.has(keyword));
    const result = run();
    const defers = pragma?.name === "defer_foreign_keys" && isTrue(pragma.value ?? "");
    if (defers && this.#settings.foreignKeys && !this.#transaction.isOpen) {
      this.#before ??= this.#violations();
    }
    // The next statement must compile without its parent table.
    this.#suspendIf(true);
    return result;
  }

  /** Call after the last statement. @throws {StatementError} if the script has violated a key. */
  check(): void {
    if (this.#before === undefined) return;
    for (const [table, found] of this.#violations()) {
      const before = this.#before.get(table) ?? 0;
      if (typeof before === "string") continue;
      if (typeof found === "string") throw new StatementError(found);
      if (found <= before) continue;
      throw new StatementError(
        `FOREIGN KEY constraint failed: rows without a parent in table ${table}: ${found}` +
          (this.#createsChild ? "; to load them, begin with PRAGMA foreign_keys=OFF" : ""),
        { code: ResultCode.CONSTRAINT_FOREIGNKEY },
      );
    }
  }

  [Symbol.dispose](): void {
    this.#suspendIf(false);
  }

  #suspendIf(isUnchecked: boolean): void {
    if (this.#before === undefined) return;
    const isSuspended = isUnchecked && (this.#createsChild || !this.#transaction.isOpen);
    this.#settings.suspendForeignKeys({ isSuspended });
  }

  #declaresKey({ sql }: Statement): boolean {
    return this.#session.rules.hasRequestKeys === true &&
      tokensOf(sql).some(({ key }) => key === "REFERENCES");
  }

  #violations(): Map<string, Violations> {
    const session = this.#session;
    const sql = "SELECT name FROM sqlite_schema WHERE type='table' AND rootpage>0 ORDER BY name";
    return session.trusted(() =>
      new Map(session.connection.query(sql).map(([name]) => [`${name}`, this.#count(`${name}`)]))
    );
  }

  #count(table: string): Violations {
    try {
      const sql = `PRAGMA main.foreign_key_check(${quoteName(table)})`;
      using statement = this.#session.connection.prepare(sql);
      let count = 0;
      while (statement.step()) count += 1;
      return count;
    } catch (error) {
      if (error instanceof SqliteError && error.class === "result") return error.message;
      throw error;
    }
  }
}
