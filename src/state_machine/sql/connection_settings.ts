/**
 * Gives a SQLite connection, for the time of one request, the pragmas and counters of the client's
 * connection (connections, F4). A request without a connection begins with the defaults, and its
 * changes end with it (entry isolation, Q6).
 *
 * SQLite applies these pragmas when it compiles them, which a cached statement skips. The
 * authorizer therefore turns them into no-ops, and the runners call `set`.
 */
import { quoteName } from "../../base/names/quote_name.ts";
import {
  type ConnectionState,
  FOREIGN_KEYS_CHOSEN,
  QUOTED_VALUES,
  SWITCH,
} from "../../command/connection_state.ts";
import { createFunction } from "../../sqlite/hooks/functions.ts";
import {
  type QuoteRule,
  setCaseSensitiveLike,
  setQuoteRule,
  setSwitches,
  setZone,
} from "../../sqlite/settings.ts";
import { RequestRowid } from "./request_rowid.ts";
import type { Pragma } from "./sql_authorizer.ts";
import { DEFAULT_KEYS_PRAGMA } from "../shared/determinism/sql_policy.ts";
import type { SqlSession, StatementInfo } from "./sql_session.ts";
import { StatementError } from "./statement_error.ts";

/** The switches that SQLite itself implements, apart from those for foreign keys. */
const FLAG_PRAGMAS = [
  "recursive_triggers",
  "legacy_alter_table",
  "ignore_check_constraints",
] as const;

/** The bits that change how a statement is compiled. */
const COMPILED = FLAG_PRAGMAS.reduce<number>(
  (all, name) => all | SWITCH[name],
  SWITCH.case_sensitive_like,
);

const QUOTES = SWITCH.strict_quotes | QUOTED_VALUES;

const NO_CHANGES_MESSAGE = "changes() has no value, because this request has written nothing: " +
  "use rows_affected from the result of the write, or run both in one request or transaction";

/** The replicated settings for foreign keys (system_tables/state_record.ts). */
export interface ForeignKeyDefaults {
  /** Whether requests without a connection begin with them on. */
  readonly foreignKeys: boolean;
  /** Whether connections begin with them on even while the shared setting is off. */
  readonly connectionForeignKeys: boolean;
}

/** One per session. Call `begin` for each request. */
export class ConnectionSettings {
  readonly rowid: RequestRowid;
  readonly #session: SqlSession;
  /** Undefined for a request without a connection. */
  #initial: ConnectionState | undefined;
  #switches = 0;
  #analysisLimit = 0;
  /** The result of the request's last INSERT, UPDATE or DELETE; undefined before the first. */
  #changes: number | undefined;
  #totalChangesBefore = 0;
  /** Whether the request has foreign keys on, even if they are suspended. */
  #hasForeignKeys = false;
  /** Whether the request's last `PRAGMA foreign_keys` was one that SQLite would have ignored. */
  #choseKeysInTransaction = false;
  /** What SQLite has. Each change recompiles all statements, so none is made needlessly. */
  readonly #applied: { switches: number; analysisLimit: number; foreignKeys?: boolean } = {
    switches: 0,
    analysisLimit: 0,
  };
  #quoteRule: QuoteRule = "sqlite_lax";
  #isZoneUtc: boolean | undefined;
  /** Whether the request is a load, whose constraints and indexes have been stored before. */
  #isLoad = false;
  /** Stays set if `#apply` is interrupted, which leaves SQLite with some of the new settings. */
  #isApplying = false;

  /** Overrides the functions for the counters, most of which SQLite has no call to set. */
  constructor(session: SqlSession) {
    this.#session = session;
    const { connection } = session;
    const options = { argumentCount: 0, innocuous: true, deterministic: false };
    createFunction(connection, { name: "total_changes", ...options }, () => this.#totalChanges);
    createFunction(connection, { name: "changes", ...options }, () => {
      const isFirst = this.#changes === undefined && this.#ownChanges === 0;
      return isFirst && this.#initial !== undefined ? this.#initial.changes : connection.changes;
    });
    this.rowid = new RequestRowid(connection);
    createFunction(connection, { name: "last_insert_rowid", ...options }, () => this.rowid.read());
    this.#onApplied();
  }

  get #checksCounters(): boolean {
    return !this.hasConnection && this.#session.rules.checksCounters === true;
  }

  /** Call before a statement runs. @throws {StatementError} if it asks about an earlier request. */
  checkCounters({ readsChanges }: StatementInfo): void {
    if (readsChanges !== true || this.#changes !== undefined || !this.#checksCounters) return;
    throw new StatementError(NO_CHANGES_MESSAGE);
  }

  /** `sharedRowid` is `last_insert_rowid()` for a request without a connection. */
  begin(state: ConnectionState | undefined, sharedRowid: number | bigint = 0): void {
    const { connection } = this.#session;
    this.#initial = state;
    this.#switches = state?.switches ?? (this.#session.rules.checksQuotes ? QUOTED_VALUES : 0);
    this.#isLoad = false;
    this.#analysisLimit = state?.analysisLimit ?? 0;
    this.#changes = undefined;
    this.#totalChangesBefore = connection.totalChanges;
    connection.setLastInsertRowid(state?.lastInsertRowid ?? sharedRowid);
    this.rowid.begin({ isChecked: this.#checksCounters });
    this.#choseKeysInTransaction = false;
    this.#apply(this.#switches, this.#analysisLimit);
  }

  /** Call after `begin`, if the request is a load. */
  beginLoad(): void {
    this.#isLoad = true;
    this.#apply(this.#switches, this.#analysisLimit);
  }

  /** @see setZone */
  useZone({ isUtc }: { readonly isUtc: boolean | undefined }): void {
    if (isUtc !== this.#isZoneUtc) setZone(this.#session.connection, { isUtc });
    this.#isZoneUtc = isUtc;
  }

  /** Restores the defaults, on which internal statements rely. */
  end(): void {
    // They have no strings in double quotes, and the next request probably wants the same.
    this.#apply(this.#applied.switches & QUOTES, 0);
  }

  /** For VACUUM, which parses the existing checks and indexes again. */
  allowQuotedStrings(): void {
    this.#apply(0, 0);
  }

  get hasConnection(): boolean {
    return this.#initial !== undefined;
  }

  /** Whether `PRAGMA foreign_keys` changes the replicated setting, as up to apply version 7. */
  get sharesForeignKeys(): boolean {
    return !this.hasConnection && this.#session.rules.hasRequestKeys !== true;
  }

  isOn(name: keyof typeof SWITCH): boolean {
    return (this.#switches & SWITCH[name]) !== 0;
  }

  /** Whether foreign keys are enforced, as of the last `applyForeignKeys`. */
  get foreignKeys(): boolean {
    return this.#applied.foreignKeys === true;
  }

  applyForeignKeys(defaults: ForeignKeyDefaults): void {
    this.#hasForeignKeys = (this.#switches & FOREIGN_KEYS_CHOSEN) !== 0
      ? this.isOn("foreign_keys")
      : defaults.foreignKeys || this.hasConnection && defaults.connectionForeignKeys;
    this.suspendForeignKeys({ isSuspended: false });
  }

  /** Lasts until the next `applyForeignKeys` at the most. */
  suspendForeignKeys({ isSuspended }: { readonly isSuspended: boolean }): void {
    const foreignKeys = this.#hasForeignKeys && !isSuspended;
    if (foreignKeys === this.#applied.foreignKeys) return;
    setSwitches(this.#session.connection, { foreignKeys });
    this.#applied.foreignKeys = foreignKeys;
    this.#onApplied();
  }

  /** Runs a client's `PRAGMA defer_foreign_keys`. The caller turns it off after the transaction. */
  deferForeignKeys(value: string): void {
    const sql = `PRAGMA defer_foreign_keys=${quoteName(value)}`;
    this.#session.trusted(() => this.#session.connection.exec(sql));
  }

  /**
   * Runs a DROP. With foreign keys on, DROP TABLE first deletes all rows, which cascades. Tools that
   * rebuild a table turn them off for that, but some do it on another stream or request, where it
   * has no effect. So DROP cascades only if its own has turned foreign keys on, outside a transaction.
   */
  drop<Result>(run: () => Result): Result {
    const isChosen = (this.#switches & FOREIGN_KEYS_CHOSEN) !== 0 && !this.#choseKeysInTransaction;
    if (isChosen || this.sharesForeignKeys || !this.foreignKeys) return run();
    const { connection } = this.#session;
    setSwitches(connection, { foreignKeys: false });
    try {
      return run();
    } finally {
      setSwitches(connection, { foreignKeys: true });
    }
  }

  /**
   * Call before `set`, for the last statement of a request.
   * @throws {StatementError} if the client would rely on a setting that ends with this statement.
   */
  assertUseful({ name, value = "" }: Pragma, defaults: () => ForeignKeyDefaults): void {
    if (this.hasConnection || name === "analysis_limit" || name === "defer_foreign_keys") return;
    const message =
      `PRAGMA ${name} lasts only for its request: send it together with the statements that need it`;
    if (name !== "foreign_keys") {
      if (isTrue(value)) throw new StatementError(message);
      return;
    }
    // A migration ends by undoing its first pragma.
    const isFirst = (this.#switches & FOREIGN_KEYS_CHOSEN) === 0;
    if (!isFirst || isTrue(value) === defaults().foreignKeys) return;
    throw new StatementError(
      `${message}, or change the setting of all clients with PRAGMA ${DEFAULT_KEYS_PRAGMA}`,
    );
  }

  /** Whether the pragma changes a setting of the connection. */
  isSetting({ name, value }: Pragma): boolean {
    if (value === undefined) return false;
    if (name === "case_sensitive_like") return this.#session.rules.hasCaseSensitiveLike === true;
    return isSwitch(name) || name === "analysis_limit" && /^\d{1,9}$/.test(value);
  }

  /** Sets a pragma for which `isSetting` holds. For foreign keys, call `applyForeignKeys` next. */
  set({ name, value = "" }: Pragma, { isInTransaction }: { isInTransaction: boolean }): void {
    // In a transaction, SQLite resets the first of these at the end, and ignores the second. A
    // request may be a transaction as a whole, so it could not send the pragma before that.
    if (name === "defer_foreign_keys" && (isInTransaction || !this.hasConnection)) return;
    if (name === "foreign_keys" && isInTransaction && this.hasConnection) return;
    if (
      name === "case_sensitive_like" && isTrue(value) && !this.#session.connection.library.isPinned
    ) {
      throw new StatementError("PRAGMA case_sensitive_like needs Dust's own build of SQLite");
    }
    if (name === "strict_quotes") {
      this.#switches &= ~QUOTED_VALUES;
      if (value.toLowerCase() === "columns") this.#switches |= QUOTED_VALUES;
    }
    if (name === "foreign_keys") {
      this.#switches |= FOREIGN_KEYS_CHOSEN;
      this.#choseKeysInTransaction = isInTransaction;
    }
    if (isSwitch(name)) {
      this.#switches &= ~SWITCH[name];
      if (isTrue(value)) this.#switches |= SWITCH[name];
    } else this.#analysisLimit = Number(value);
    this.#apply(this.#switches, this.#analysisLimit);
  }

  /** Call before a statement other than a pragma. Its transaction uses up `defer_foreign_keys`. */
  onStatement(): void {
    this.#switches &= ~SWITCH.defer_foreign_keys;
  }

  /** Call after an INSERT, UPDATE or DELETE. */
  onChanges(count: number): void {
    this.#changes = count;
  }

  /** The state for the connection's next request; undefined if it has not changed. */
  get changedState(): ConnectionState | undefined {
    const initial = this.#initial;
    if (initial === undefined) return undefined;
    const state: ConnectionState = {
      switches: this.#switches,
      analysisLimit: this.#analysisLimit,
      lastInsertRowid: BigInt(this.#session.connection.lastInsertRowid),
      changes: this.#changes ?? initial.changes,
      totalChanges: this.#totalChanges,
    };
    const isSame = state.totalChanges === initial.totalChanges &&
      state.changes === initial.changes &&
      state.switches === initial.switches && state.analysisLimit === initial.analysisLimit &&
      state.lastInsertRowid === initial.lastInsertRowid;
    return isSame ? undefined : state;
  }

  get #ownChanges(): number {
    return this.#session.connection.totalChanges - this.#totalChangesBefore;
  }

  get #totalChanges(): number {
    return (this.#initial?.totalChanges ?? 0) + this.#ownChanges;
  }

  #apply(switches: number, analysisLimit: number): void {
    const applied = this.#applied;
    const changed = this.#isApplying ? ~0 : switches ^ applied.switches;
    const quoteRule = this.#quoteRuleOf(switches);
    const isSame = changed === 0 && analysisLimit === applied.analysisLimit;
    if (isSame && quoteRule === this.#quoteRule) return;
    const pragmas = FLAG_PRAGMAS.filter((name) => (changed & SWITCH[name]) !== 0)
      .map((name) => `PRAGMA ${name}=${switches & SWITCH[name]};`);
    if (this.#isApplying || analysisLimit !== applied.analysisLimit) {
      pragmas.push(`PRAGMA analysis_limit=${analysisLimit};`);
    }
    const session = this.#session;
    this.#isApplying = true;
    if (pragmas.length > 0) session.trusted(() => session.connection.exec(pragmas.join("")));
    if ((changed & SWITCH.case_sensitive_like) !== 0) {
      const isOn = (switches & SWITCH.case_sensitive_like) !== 0;
      setCaseSensitiveLike(session.connection, { isOn });
    }
    setQuoteRule(session.connection, quoteRule);
    this.#quoteRule = quoteRule;
    applied.switches = switches;
    applied.analysisLimit = analysisLimit;
    this.#isApplying = false;
    this.#onApplied();
  }

  #quoteRuleOf(switches: number): QuoteRule {
    const isStrict = (switches & SWITCH.strict_quotes) !== 0;
    if (this.#session.rules.checksQuotes !== true) return isStrict ? "sqlite_strict" : "sqlite_lax";
    if (isStrict) return "strict";
    if ((switches & QUOTED_VALUES) === 0) return "stored";
    return this.#isLoad ? "load" : "columns";
  }

  #onApplied(): void {
    const { switches, analysisLimit } = this.#applied;
    this.#session.hasStrictQuotes = (switches & SWITCH.strict_quotes) !== 0;
    this.#session.cache.settings = `${
      switches & COMPILED
    } ${this.#quoteRule} ${analysisLimit} ${this.foreignKeys}`;
  }
}

export function defaultKeysRefusal(): StatementError {
  return new StatementError(
    `PRAGMA ${DEFAULT_KEYS_PRAGMA} takes ON or OFF, and cannot be part of a transaction or a load`,
  );
}

function isSwitch(name: string): name is keyof typeof SWITCH {
  return Object.hasOwn(SWITCH, name);
}

/** Parses a pragma's boolean value as SQLite does. */
export function isTrue(value: string): boolean {
  return /^(?:on|yes|true|extra|full|[1-9]\d*)$/i.test(value);
}

/** The statement to run in place of a pragma for which SQLite would not give the client's result. */
export function substituteOf(pragma: Pragma, settings: ConnectionSettings): string | undefined {
  const { name, value } = pragma;
  // As in SQLite, the result is the mode in effect afterward, which need not be the requested one.
  if (name === "journal_mode" && value !== undefined) return "PRAGMA journal_mode";
  if (name !== "query_only" || value !== undefined || !settings.hasConnection) return undefined;
  return `SELECT ${settings.isOn(name) ? 1 : 0} AS query_only`;
}
