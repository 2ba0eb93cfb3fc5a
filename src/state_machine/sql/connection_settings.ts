/**
 * Gives a SQLite connection, for the time of one request, the pragmas and counters of the client's
 * connection (connections, F4). A request without a connection begins with the defaults, and its
 * changes end with it (entry isolation, Q6).
 *
 * SQLite applies these pragmas when it compiles them, which a cached statement skips. The
 * authorizer therefore turns them into no-ops, and the runners call `set`.
 */
import { quoteName } from "../../base/quote_name.ts";
import {
  type ConnectionState,
  FOREIGN_KEYS_CHOSEN,
  SWITCH,
} from "../../command/connection_state.ts";
import { createFunction } from "../../sqlite/hooks/functions.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import type { Pragma } from "./sql_authorizer.ts";
import type { SqlSession } from "./sql_session.ts";

/** The switches that SQLite itself implements, apart from those for foreign keys. */
const FLAG_PRAGMAS = [
  "recursive_triggers",
  "legacy_alter_table",
  "ignore_check_constraints",
] as const;

/** The switches that `#apply` passes on to SQLite's compiler. */
const COMPILED = FLAG_PRAGMAS.reduce<number>(
  (all, name) => all | SWITCH[name],
  SWITCH.strict_quotes,
);

/** The replicated settings for foreign keys (system_tables/state_record.ts). */
export interface ForeignKeyDefaults {
  /** For requests without a connection, which share it. */
  readonly foreignKeys: boolean;
  /** Whether connections begin with them on even while the shared setting is off. */
  readonly connectionForeignKeys: boolean;
}

/** One per session. Call `begin` for each request. */
export class ConnectionSettings {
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
  /** What SQLite has. Each change recompiles all statements, so none is made needlessly. */
  readonly #applied: { switches: number; analysisLimit: number; foreignKeys?: boolean } = {
    switches: 0,
    analysisLimit: 0,
  };
  /** Stays set if `#apply` is interrupted, which leaves SQLite with some of the new settings. */
  #isApplying = false;

  /** Overrides `changes()` and `total_changes()`, whose counters SQLite has no call to set. */
  constructor(session: SqlSession) {
    this.#session = session;
    const { connection } = session;
    const options = { argumentCount: 0, innocuous: true, deterministic: false };
    createFunction(connection, { name: "total_changes", ...options }, () => this.#totalChanges);
    createFunction(connection, { name: "changes", ...options }, () => {
      const isFirst = this.#changes === undefined && this.#ownChanges === 0;
      return isFirst && this.#initial !== undefined ? this.#initial.changes : connection.changes;
    });
    this.#onApplied();
  }

  /** `sharedRowid` is `last_insert_rowid()` for a request without a connection. */
  begin(state: ConnectionState | undefined, sharedRowid: number | bigint = 0): void {
    const { connection } = this.#session;
    this.#initial = state;
    this.#switches = state?.switches ?? 0;
    this.#analysisLimit = state?.analysisLimit ?? 0;
    this.#changes = undefined;
    this.#totalChangesBefore = connection.totalChanges;
    connection.setLastInsertRowid(state?.lastInsertRowid ?? sharedRowid);
    this.#apply(this.#switches, this.#analysisLimit);
  }

  /** Restores the defaults, on which internal statements rely. */
  end(): void {
    // They have no strings in double quotes, and the next request probably wants the same.
    this.#apply(this.#applied.switches & SWITCH.strict_quotes, 0);
  }

  /** For VACUUM, which parses the existing checks and indexes again. */
  allowQuotedStrings(): void {
    this.#apply(0, 0);
  }

  get hasConnection(): boolean {
    return this.#initial !== undefined;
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
   * rebuild a table turn them off for that, but some do it on a stream of their own, where it has no
   * effect. So DROP cascades only on a connection that has itself turned foreign keys on.
   */
  drop<Result>(run: () => Result): Result {
    const isDefault = this.hasConnection && (this.#switches & FOREIGN_KEYS_CHOSEN) === 0;
    if (!isDefault || !this.foreignKeys) return run();
    const { connection } = this.#session;
    setSwitches(connection, { foreignKeys: false });
    try {
      return run();
    } finally {
      setSwitches(connection, { foreignKeys: true });
    }
  }

  /** Sets a pragma for which `isSetting` holds. For foreign keys, call `applyForeignKeys` next. */
  set({ name, value = "" }: Pragma, { isInTransaction }: { isInTransaction: boolean }): void {
    const isForKeys = name === "foreign_keys" || name === "defer_foreign_keys";
    // In a transaction, SQLite ignores the first of these, and resets the second at the end.
    if (isForKeys && (isInTransaction || !this.hasConnection)) return;
    if (name === "foreign_keys") this.#switches |= FOREIGN_KEYS_CHOSEN;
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
    if (changed === 0 && analysisLimit === applied.analysisLimit) return;
    const pragmas = FLAG_PRAGMAS.filter((name) => (changed & SWITCH[name]) !== 0)
      .map((name) => `PRAGMA ${name}=${switches & SWITCH[name]};`);
    if (this.#isApplying || analysisLimit !== applied.analysisLimit) {
      pragmas.push(`PRAGMA analysis_limit=${analysisLimit};`);
    }
    const session = this.#session;
    this.#isApplying = true;
    if (pragmas.length > 0) session.trusted(() => session.connection.exec(pragmas.join("")));
    if ((changed & SWITCH.strict_quotes) !== 0) {
      const isLax = (switches & SWITCH.strict_quotes) === 0;
      setSwitches(session.connection, {
        doubleQuotedStringsInDml: isLax,
        doubleQuotedStringsInDdl: isLax,
      });
    }
    applied.switches = switches;
    applied.analysisLimit = analysisLimit;
    this.#isApplying = false;
    this.#onApplied();
  }

  #onApplied(): void {
    const { switches, analysisLimit } = this.#applied;
    this.#session.hasStrictQuotes = (switches & SWITCH.strict_quotes) !== 0;
    this.#session.cache.settings = `${switches & COMPILED} ${analysisLimit} ${this.foreignKeys}`;
  }
}

/** Whether the pragma changes a setting of the connection. */
export function isSetting({ name, value }: Pragma): boolean {
  if (value === undefined) return false;
  return isSwitch(name) || name === "analysis_limit" && /^\d{1,9}$/.test(value);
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
