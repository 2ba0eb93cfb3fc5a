/**
 * Connection settings that are not made through SQL: limits, switches and status counters.
 * The numbers come from sqlite3.h and never change; the names are Dust's.
 */
import type { Connection } from "./connection.ts";
import { ResultCode } from "./errors.ts";
import { allocate, type Library } from "./library.ts";

/** Limits of `sqlite3_limit`. All of them are replicated constants in Dust (fault S30). */
const LIMITS = {
  length: 0,
  sqlLength: 1,
  columnCount: 2,
  expressionDepth: 3,
  compoundSelectCount: 4,
  vdbeOperationCount: 5,
  functionArgumentCount: 6,
  attachedCount: 7,
  likePatternLength: 8,
  parameterCount: 9,
  triggerDepth: 10,
} as const;

export type Limit = keyof typeof LIMITS;

/** Switches of `sqlite3_db_config`. */
const SWITCHES = {
  foreignKeys: 1002,
  triggers: 1003,
  fts3Tokenizer: 1004,
  loadExtension: 1005,
  noCheckpointOnClose: 1006,
  queryPlannerStability: 1007,
  defensive: 1010,
  writableSchema: 1011,
  doubleQuotedStringsInDml: 1013,
  doubleQuotedStringsInDdl: 1014,
  views: 1015,
  trustedSchema: 1017,
} as const;

export type Switch = keyof typeof SWITCHES;

/** Counters of `sqlite3_db_status`; sizes are in bytes. */
const COUNTERS = {
  cacheUsedSize: 1,
  schemaUsedSize: 2,
  statementUsedSize: 3,
  cacheHitCount: 7,
  cacheWriteCount: 9,
  deferredForeignKeys: 10,
} as const;

export type Counter = keyof typeof COUNTERS;

/** A `sqlite3_db_config` operation that takes different arguments from the switches. */
const LOOKASIDE = 1001;

const LITTLE_ENDIAN = true;
const OUT = allocate(4);
const OUT_VIEW = new DataView(OUT.buffer);
const HIGHEST = allocate(4);

/** The modules whose integrity check reads only their own shadow tables. */
const SELF_CHECKING_MODULES = ["fts5", "rtree", "rtree_i32"];

/** Lowers or raises limits. SQLite silently caps them at its compile-time maximums. */
export function setLimits(
  connection: Connection,
  limits: { readonly [name in Limit]?: number },
): void {
  const { symbols } = connection.library;
  for (const [name, value] of Object.entries(limits)) {
    symbols.sqlite3_limit(connection.pointer, LIMITS[name as Limit], value);
  }
}

/**
 * Turns switches on or off.
 * @throws {SqliteError} when this library does not know one.
 */
export function setSwitches(
  connection: Connection,
  switches: { readonly [name in Switch]?: boolean },
): void {
  for (const [name, value] of Object.entries(switches)) {
    configure(connection, SWITCHES[name as Switch], [value ? 1n : 0n, 0n, 0n]);
  }
}

/**
 * Reserves lookaside memory for SQLite's small allocations during compilation, which is faster than
 * allocating each one. No statement may exist. @throws {SqliteError}
 */
export function setLookaside(
  connection: Connection,
  { slotBytes, slotCount }: { readonly slotBytes: number; readonly slotCount: number },
): void {
  const allocateIt = 0n;
  configure(connection, LOOKASIDE, [allocateIt, BigInt(slotBytes), BigInt(slotCount)]);
}

function configure(
  connection: Connection,
  operation: number,
  values: readonly [bigint, bigint, bigint],
): void {
  const { library: { symbols }, pointer } = connection;
  const code = Deno.build.os === "darwin" && Deno.build.arch === "aarch64"
    ? symbols.sqlite3_db_config_apple(pointer, operation, 0n, 0n, 0n, 0n, 0n, 0n, ...values)
    : symbols.sqlite3_db_config(pointer, operation, ...values);
  connection.check(code);
}

/** The numbers are those of build/quoted_strings.c, which describes the rules. */
const QUOTE_RULES = {
  sqlite_lax: 0,
  sqlite_strict: 0,
  stored: 1,
  load: 2,
  columns: 3,
  strict: 4,
} as const;

export type QuoteRule = keyof typeof QUOTE_RULES;

/** Chooses where an unknown name in double quotes is a string. Compiled statements may keep the old rule. */
export function setQuoteRule(connection: Connection, rule: QuoteRule): void {
  const set = connection.library.symbols.dust_set_quote_rule;
  set?.(connection.pointer, QUOTE_RULES[rule]);
  const isLax = rule !== "sqlite_strict" && (rule !== "strict" || set !== null);
  setSwitches(connection, { doubleQuotedStringsInDml: isLax, doubleQuotedStringsInDdl: isLax });
}

/** Makes `'localtime'` fail on all connections that have no zone of their own, unless the zone is UTC. */
export function setProcessZone(library: Library, { isUtc }: { readonly isUtc: boolean }): void {
  library.symbols.dust_set_process_zone?.(Number(isUtc));
}

/** Like `setProcessZone` for one connection. With undefined, it follows the process again. */
export function setZone(
  connection: Connection,
  { isUtc }: { readonly isUtc: boolean | undefined },
): void {
  connection.library.symbols.dust_set_zone?.(connection.pointer, Number(isUtc ?? -1));
}

/** See build/case_sensitive_like.c. Only the pinned build has it. */
export function setCaseSensitiveLike(
  connection: Connection,
  { isOn }: { readonly isOn: boolean },
): void {
  connection.library.symbols.dust_set_case_sensitive_like?.(connection.pointer, Number(isOn));
}

/** Whether new vector indexes get codes (build/added_sql/vector_index.c). On a new connection they do. */
export function useVectorCodes(
  connection: Connection,
  { isUsed }: { readonly isUsed: boolean },
): void {
  connection.library.symbols.dust_use_vector_codes?.(connection.pointer, isUsed ? 1 : 0);
}

/** Shows or hides the functions of apply version 7. It takes effect with the next `showAddedSql`. */
export function showLaterFunctions(
  connection: Connection,
  { isShown }: { readonly isShown: boolean },
): void {
  connection.library.symbols.dust_show_later_functions?.(connection.pointer, isShown ? 1 : 0);
}

/**
 * Shows or hides the SQL of build/added_sql/. A new connection shows it, if its library has it.
 * SQLite also forgets the columns of all views.
 */
export function showAddedSql(
  connection: Connection,
  { isShown }: { readonly isShown: boolean },
): void {
  const show = connection.library.symbols.dust_show_added_sql;
  if (show !== null) connection.check(show(connection.pointer, isShown ? 1 : 0));
}

/**
 * Drops the virtual table modules whose check could read a user's view, so that integrity_check skips
 * their tables. Call it before the connection has used any virtual table.
 */
export function dropModulesUnfitForChecks(connection: Connection): void {
  // The addresses, a null pointer, and then the names. In a buffer of its own, a name could be collected.
  let at = 8 * (SELF_CHECKING_MODULES.length + 1);
  const list = allocate(at + SELF_CHECKING_MODULES.join().length + 1);
  const address = Deno.UnsafePointer.value(Deno.UnsafePointer.of(list));
  for (const [number, name] of SELF_CHECKING_MODULES.entries()) {
    new DataView(list.buffer).setBigUint64(8 * number, address + BigInt(at), LITTLE_ENDIAN);
    at += new TextEncoder().encodeInto(name, list.subarray(at)).written + 1;
  }
  connection.library.symbols.sqlite3_drop_modules?.(connection.pointer, list);
}

/** Drops all modules. The connection must not evaluate FTS5's functions afterward. */
export function dropAllModules(connection: Connection): void {
  connection.library.symbols.sqlite3_drop_modules?.(connection.pointer, null);
}

/** The current value of a counter. @throws {SqliteError} when this library does not know it. */
export function readCounter(connection: Connection, name: Counter): number {
  const { symbols } = connection.library;
  const code = symbols.sqlite3_db_status(connection.pointer, COUNTERS[name], OUT, HIGHEST, 0);
  if (code !== ResultCode.OK) connection.check(code);
  return OUT_VIEW.getInt32(0, LITTLE_ENDIAN);
}

/** A counter's increase between two readings. Counters wrap after 2^31 - 1, or 8 TB of pages. */
export function counterIncrease(
  { before, now }: { readonly before: number; readonly now: number },
): number {
  return now >= before ? now - before : now - before + 2 ** 31;
}

/**
 * Whether a deferred foreign key violation would fail the COMMIT (batch independence, A1).
 * Costs 60 ns.
 */
export function hasDeferredForeignKeys(connection: Connection): boolean {
  return readCounter(connection, "deferredForeignKeys") !== 0;
}
