/**
 * Foreign keys in a loaded script that defers them outside a transaction, as an export of Cloudflare
 * D1 does. Such a script may fill a table before its parent exists, which SQLite refuses even while
 * keys are deferred. Its inserts therefore run without keys, and the keys are checked at its end.
 * Other statements keep their keys, so that they cascade.
 */
import { quoteName } from "../../base/quote_name.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import { type ConnectionSettings, isTrue } from "./connection_settings.ts";
import type { SqlSession, StatementInfo } from "./sql_session.ts";
import { StatementError } from "./statement_error.ts";

const UNCHECKED_KEYWORDS: ReadonlySet<string> = new Set(["INSERT", "CREATE"]);

/** A table's number of rows without a parent, or the reason why its keys cannot be checked. */
type Violations = number | string;

/** One per script. */
export class ScriptKeys implements Disposable {
  readonly #session: SqlSession;
  readonly #settings: ConnectionSettings;
  readonly #transaction: { readonly isOpen: boolean };
  /** Earlier loads may have left violations. Undefined until the script defers its keys. */
  #before: ReadonlyMap<string, Violations> | undefined;

  constructor(
    { session, settings }: { readonly session: SqlSession; readonly settings: ConnectionSettings },
    transaction: { readonly isOpen: boolean },
  ) {
    this.#session = session;
    this.#settings = settings;
    this.#transaction = transaction;
  }

  /** Runs one compiled statement of the script. */
  run<Result>({ keyword, pragma }: StatementInfo, run: () => Result): Result {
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
        `FOREIGN KEY constraint failed: rows without a parent in table ${table}: ${found}`,
        { code: ResultCode.CONSTRAINT_FOREIGNKEY },
      );
    }
  }

  [Symbol.dispose](): void {
    this.#suspendIf(false);
  }

  #suspendIf(isUnchecked: boolean): void {
    if (this.#before === undefined) return;
    this.#settings.suspendForeignKeys({ isSuspended: isUnchecked && !this.#transaction.isOpen });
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
