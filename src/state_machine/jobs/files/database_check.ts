/**
 * Validates a database file without writing to it: a state file, or an untrusted file (fault S32)
 * for jobs/load/prepare_file.ts. Corruption is rejected, and in an untrusted file also reserved names and
 * forbidden virtual table modules. The error names the object.
 *
 * Everything else that clients can create must pass, or their own backups could not be loaded. That
 * includes foreign key violations, views on dropped tables, and views that call functions allowed
 * only in reads.
 */
import { assert } from "../../../base/errors/assert.ts";
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { ResultCode, sqlFailureOf, SqliteError, unlessSqlFails } from "../../../sqlite/errors.ts";
import type { Library } from "../../../sqlite/library.ts";
import { stubMissingCollations } from "../../../sqlite/hooks/collations.ts";
import { setProgressHandler } from "../../../sqlite/hooks/progress_handler.ts";
import { dropModulesUnfitForChecks, setLimits, setSwitches } from "../../../sqlite/settings.ts";
import {
  installDeterministicMath,
  installWriterFunctions,
} from "../../shared/determinism/deterministic_functions.ts";
import { DamagedFile, requireDamage } from "../../shared/files/file_damage.ts";
import { PROGRESS_STEPS, SCAN_CACHE_KIB, SCAN_LARGE_BYTES } from "../../shared/limits.ts";
import { SQL_LIMITS } from "../../shared/determinism/replicated_limits.ts";
import { RandomSource } from "../../shared/determinism/random_source.ts";
import { SYSTEM_TABLE_PREFIX } from "../../sql/sql_authorizer.ts";
import { SqlSession } from "../../sql/sql_session.ts";
import {
  allTables,
  contentOption,
  moduleOf,
  type Table,
} from "../../shared/schema/table_schema.ts";
import { quoteName } from "../../../base/names/quote_name.ts";
import { cacheBytesFor } from "../../shared/connections/cache_size.ts";

/** SQLite's checking pragmas. `quick_check` does not compare indexes with their tables. */
type Check = "integrity_check" | "quick_check";

/**
 * Findings about the content of a full-text index or an R-Tree. They do not count as corruption: client
 * statements and bugs of SQLite cause them on all replicas alike, and they affect only that virtual table.
 * Its shadow tables are checked and compared like any others.
 */
const VIRTUAL_TABLE_FINDING =
  /^(?:(?:malformed|unable to validate the) inverted index for FTS\d |fts5: |In RTree )/;

/** Findings that an index does not match its table, which REINDEX repairs. */
const INDEX_FINDING =
  /^(?:wrong # of entries in index |row \d+ (?:missing|values differ) from index |index .+ stores an imprecise )/;

const REINDEX_ADVICE = "if every replica has this fault, run REINDEX";

/** How a check treats the findings about indexes. */
interface IndexFindings {
  /** Passes over an index that does not match its table. */
  readonly allowsWrongIndexes?: boolean;
  readonly onWrongVirtualTable?: () => void;
}

/** `quick_check` has it too, but serves where the collations may differ from those that sorted the keys. */
const KEY_ORDER_FINDING = "row not in PRIMARY KEY order";

/** Maximum number of findings examined. Findings about pages precede those about rows. */
export const FINDINGS_MAX = 10_000;

/**
 * Captures the first finding about pages. SQLite reports them as one text, with a line each below a
 * heading, and data lost by a disk can produce thousands of lines.
 */
const PAGE_FINDINGS = /^\*\*\* in database main \*\*\*\n(.*)/;

/**
 * The VM step budget for checking a whole file: an allowance per byte (rows and indexes need only a
 * few steps per byte), and a minimum.
 */
const STEPS_PER_BYTE = 20;
const STEPS_MIN = 300_000_000;

/** SQLite's messages for operations that the authorizer or `trusted_schema=OFF` forbids. */
const FORBIDDEN = / is prohibited$|^unsafe use of |^not authorized/;

interface SchemaObject {
  readonly type: string;
  readonly name: string;
  readonly sql: string;
  readonly isVirtual: boolean;
}

/**
 * Checks a state file that is not open elsewhere. Its schema was checked entry by entry.
 * @throws {OperatingError} `bad_request` describing the problem.
 * @throws {SqliteError} if the file cannot be read.
 */
export function checkDatabase(
  library: Library,
  options: {
    readonly path: string;
    /** Checks all pages, but compares no index with its table. */
    readonly skipsIndexes?: boolean;
    /** Even then, SQLite compares their numbers of entries. This accepts a difference. */
    readonly allowsWrongIndexes?: boolean;
    /** `--cache-size`; 0 or absent for the default. */
    readonly cacheBytes?: number | undefined;
  },
): void {
  const { path, skipsIndexes = false, cacheBytes = 0 } = options;
  using connection = Connection.open(library, { path, mode: "readonly", noFollow: true });
  configureForChecks(connection);
  limitCheck(connection, fileBytes(path));
  const check = skipsIndexes ? "quick_check" : "integrity_check";
  const cache = skipsIndexes ? undefined : { path, cacheBytes };
  const finding = findDamage(connection, { ...options, check, cache });
  if (isIndexFinding(finding)) throw corruptionRefusal(`${finding}; ${REINDEX_ADVICE}`);
  if (finding !== "ok") throw corruptionRefusal(finding);
  assertUtf8(connection);
}

/** Like `checkDatabase`, for a file that healing (V3) can replace. @throws {DamagedFile} */
export function assertIntact(...[library, options]: Parameters<typeof checkDatabase>): void {
  try {
    checkDatabase(library, options);
  } catch (error) {
    throw new DamagedFile(
      options.path,
      isCode(error, "bad_request") ? error.message : requireDamage(error),
    );
  }
}

/** A check searches each index once per row, so in a large file they should fit its cache. */
export function setCheckCache(
  connection: Connection,
  { path, cacheBytes }: { readonly path: string; readonly cacheBytes: number },
): void {
  const sizes = { limitBytes: cacheBytes, databaseBytes: fileBytes(path), freeBytes: Infinity };
  const isLarge = sizes.databaseBytes > SCAN_LARGE_BYTES;
  const sizeKib = isLarge ? Math.round(cacheBytesFor(sizes) / 2 / 1024) : SCAN_CACHE_KIB;
  connection.exec(`PRAGMA cache_size=-${sizeKib}`);
}

/** @throws {OperatingError} `bad_request` for a reserved name or a forbidden module. */
export function checkForeignSchema(connection: Connection): void {
  using nothing = Connection.open(connection.library, { path: ":memory:", mode: "create" });
  const empty = new SqlSession(nothing, { isWriter: true });
  for (const object of schemaOf(connection)) {
    checkName(object);
    if (object.isVirtual) checkModule(empty, object);
  }
}

/**
 * The encoding matters because text in the replicated database is compared and searched bytewise.
 */
function assertUtf8(connection: Connection): void {
  const [[encoding] = []] = connection.query("PRAGMA encoding");
  if (encoding !== "UTF-8") {
    throw refusal(`its text encoding is ${encoding}; only UTF-8 is supported`);
  }
}

/** What `checkStateFile` found. */
export interface StateFindings {
  /** SQLite's description of the corruption; undefined if there is none. */
  readonly damage: string | undefined;
  /** Set if all that is wrong are indexes which do not match their tables. */
  readonly isIndexOnly?: boolean;
  /** Harmless findings that are worth reporting. */
  readonly notes: readonly string[];
}

/**
 * Checks the state file of a stopped node, as thoroughly as an untrusted file,
 * without writing to it. Foreign key violations and unreadable views are only notes, because
 * clients can cause them.
 * @throws {SqliteError} if the file cannot be read for a reason other than corruption.
 */
export function checkStateFile(connection: Connection): StateFindings {
  configureForChecks(connection);
  let hasWrongVirtualTable = false;
  const finding = findDamage(connection, {
    onWrongVirtualTable: () => hasWrongVirtualTable = true,
  });
  if (finding !== "ok") {
    const isIndexOnly = isIndexFinding(finding) &&
      findDamage(connection, { allowsWrongIndexes: true }) === "ok";
    return { damage: finding, isIndexOnly, notes: [] };
  }
  const notes = hasWrongVirtualTable ? wrongVirtualTables(connection).map(repairAdvice) : [];
  const keys = problemWithKeys(connection);
  if (keys !== undefined) notes.push(keys);
  const objects = schemaOf(connection).filter(({ name }) => !name.startsWith(SYSTEM_TABLE_PREFIX));
  const offender = objects.find(({ sql }) => sql.toLowerCase().includes(SYSTEM_TABLE_PREFIX));
  if (offender !== undefined) {
    return { damage: `${offender.name} refers to a reserved table`, notes };
  }
  setLimits(connection, { ...SQL_LIMITS, attachedCount: 0 });
  setSwitches(connection, { defensive: true, trustedSchema: false, loadExtension: false });
  const session = new SqlSession(connection, { isWriter: true });
  for (const object of objects) {
    const problem = problemWithProbes(session, object);
    if (problem !== undefined) notes.push(problem);
  }
  return { damage: undefined, notes };
}

export function isIndexFinding(finding: string): boolean {
  return INDEX_FINDING.test(finding);
}

/** The FTS5 indexes and R-Trees that fail their own check. It does not read external content. */
export function wrongVirtualTables(connection: Connection): readonly Table[] {
  return allTables(connection).filter((table) => {
    if (moduleOf(table) === undefined) return false;
    let isWrong = false;
    const sql = `PRAGMA quick_check(${quoteName(table.name)})`;
    firstDamage(connection, sql, { onWrongVirtualTable: () => isWrong = true });
    return isWrong;
  });
}

/** Says that one of `wrongVirtualTables` is wrong, and how to repair it. */
export function repairAdvice(table: Table): string {
  if (moduleOf(table) !== "fts5") {
    return `the R-Tree ${table.name} is wrong, so a search or a write may miss its rows; ` +
      "copy its rows to a table, then drop it, create it again and insert them";
  }
  const name = quoteName(table.name);
  const repair = contentOption(table) === ""
    ? `run INSERT INTO ${name}(${name}) VALUES('delete-all'), and insert its texts again`
    : `run INSERT INTO ${name}(${name}) VALUES('rebuild')`;
  return `the full-text index ${table.name} is wrong, but no table is affected; ${repair}`;
}

function problemWithKeys(connection: Connection): string | undefined {
  try {
    const orphans = connection.query("PRAGMA foreign_key_check").length;
    return orphans === 0 ? undefined : `${orphans} rows violate a foreign key constraint`;
  } catch (error) {
    // Clients can reference columns that are not keys, and define generated columns that fail.
    if (error instanceof SqliteError && error.class === "result") return error.message;
    throw error;
  }
}

function problemWithProbes(session: SqlSession, object: SchemaObject): string | undefined {
  try {
    for (const probe of probesOf(session, object)) checkProbe(session, { object, probe });
    return undefined;
  } catch (error) {
    if (error instanceof OperatingError) return error.message.replace("Cannot use database: ", "");
    throw error;
  }
}

/**
 * Configures a connection that only runs checks.
 *
 * It gets Dust's deterministic functions, because an index on sin(x) holds the results of Dust's
 * sin(), and the SQL limits, so that a generated column takes no more memory than a client query
 * may. FTS4 indexes are not compared with their content, which may be a user view that is infinite
 * or nested deeply enough to overflow the stack. FTS5 and R-Tree read only their shadow tables in a
 * check, so their modules stay. CHECK constraints and virtual generated
 * columns are irrelevant to the integrity of the file.
 */
export function configureForChecks(connection: Connection): void {
  dropModulesUnfitForChecks(connection);
  connection.exec(
    "PRAGMA temp_store=MEMORY; PRAGMA query_only=ON; PRAGMA ignore_check_constraints=ON",
  );
  setLimits(connection, SQL_LIMITS);
  installDeterministicMath(connection);
  installWriterFunctions(connection, new RandomSource());
}

/**
 * Names of the indexes whose content depends on functions or whose order depends on a collation.
 * Indexes of WITHOUT ROWID tables also contain the primary key columns, which count too.
 */
export function dependentIndexes(
  connection: Connection,
  tables: readonly string[] = tablesToScan(connection),
): readonly string[] {
  // Use PRAGMA statements: user tables can shadow the table-valued pragma functions.
  const ask = (pragma: string, name: unknown): readonly (readonly unknown[])[] =>
    connection.query(`PRAGMA main.${pragma}(${quoteName(String(name))})`);
  return tables.flatMap((table) => {
    const columns = ask("table_xinfo", table).filter(([, , , , , , hidden]) => hidden === 2);
    const computed = new Set(columns.map(([id]) => id));
    return ask("index_list", table).filter(([, index, , , isPartial]) =>
      isPartial === 1 ||
      ask("index_xinfo", index).some(([, column, , , collation]) =>
        column === -2 || collation !== "BINARY" || computed.has(column)
      )
    ).map(([, index]) => String(index));
  });
}

/** All tables that are stored as b-trees, including shadow tables. */
export function tablesToScan(connection: Connection): readonly string[] {
  const sql = "SELECT name FROM sqlite_schema WHERE type='table' AND rootpage>0";
  return ["sqlite_schema", ...connection.query(sql).map(([name]) => String(name))];
}

/**
 * Reads one table and compares it with its indexes. A table that no longer exists passes.
 * @returns SQLite's description of the corruption, if any.
 * @throws {SqliteError} also if the check was interrupted.
 */
export function scanTable(
  connection: Connection,
  table: string,
  check: Check = "integrity_check",
  findings: IndexFindings = {},
): string | undefined {
  const finding = firstDamage(connection, `PRAGMA ${check}(${quoteName(table)})`, findings);
  return finding === "ok" ? undefined : finding;
}

/**
 * Checks the whole file.
 * @returns SQLite's first finding, or `ok` if there is none in the part that was checked.
 */
function findDamage(
  connection: Connection,
  { check = "integrity_check", cache, ...findings }: IndexFindings & {
    readonly check?: Check;
    readonly cache?: Parameters<typeof setCheckCache>[1] | undefined;
  },
): string {
  try {
    // This reads the schema, which may be what is damaged.
    if (cache !== undefined) setCheckCache(connection, cache);
    const finding = firstDamage(connection, `PRAGMA ${check}(${FINDINGS_MAX})`, findings);
    if (finding !== undefined) return finding;
    for (const table of tablesToScan(connection)) {
      const damage = scanTable(connection, table, check, findings);
      if (damage !== undefined) return damage;
    }
    return findPageDamage(connection, findings) ?? "ok";
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    if (error.class === "interrupted") return "ok";
    if (!error.isCorruption && error.extendedCode !== ResultCode.CORRUPT_VTAB) throw error;
    return error.message;
  }
}

/**
 * Checks all pages, but compares no index with its table, and so needs none of the functions and
 * collations that the schema names. Afterward the connection is unfit for other checks.
 * @returns as `firstDamage`.
 */
export function findPageDamage(
  connection: Connection,
  findings: IndexFindings = {},
): string | undefined {
  stubMissingCollations(connection);
  return firstDamage(connection, `PRAGMA quick_check(${FINDINGS_MAX})`, findings);
}

/**
 * Interrupts the next check, once, if it exceeds its step budget. SQLite evaluates virtual
 * generated columns for every row, so a client could add one that takes hours for the existing rows
 * and thereby prevent all snapshots. All pages have been checked before the budget runs out.
 */
function limitCheck(connection: Connection, fileSizeBytes: number): void {
  let stepsLeft = Math.max(STEPS_MIN, STEPS_PER_BYTE * fileSizeBytes);
  setProgressHandler(connection, PROGRESS_STEPS, () => {
    stepsLeft -= PROGRESS_STEPS;
    if (stepsLeft > 0) return true;
    stepsLeft = Infinity;
    return false;
  });
}

/**
 * Runs a checking pragma.
 * @returns the first finding that is corruption; `ok` if there is none; undefined if an error left
 * rows unchecked, as when an indexed generated column fails for a row or a table cannot be queried.
 */
export function firstDamage(
  connection: Connection,
  sql: string,
  { allowsWrongIndexes = false, onWrongVirtualTable }: IndexFindings = {},
): string | undefined {
  return unlessSqlFails(() => {
    using statement = connection.prepare(sql);
    while (statement.step()) {
      const text = statement.columnText(0);
      if (text === "ok" || allowsWrongIndexes && isIndexFinding(text)) continue;
      if (text.startsWith(KEY_ORDER_FINDING) && sql.startsWith("PRAGMA quick_check")) continue;
      if (!VIRTUAL_TABLE_FINDING.test(text)) return PAGE_FINDINGS.exec(text)?.[1] ?? text;
      onWrongVirtualTable?.();
    }
    return "ok";
  });
}

function schemaOf(connection: Connection): readonly SchemaObject[] {
  const rows = connection.query(
    "SELECT type, name, coalesce(sql, ''), rootpage FROM sqlite_schema",
  );
  return rows.map(([type, name, sql, rootPage]) => ({
    type: String(type),
    name: String(name),
    sql: String(sql),
    isVirtual: type === "table" && rootPage === 0,
  }));
}

function checkName({ type, name, sql }: SchemaObject): void {
  if (name.toLowerCase().startsWith(SYSTEM_TABLE_PREFIX)) {
    throw refusal(`its ${type} ${name} has a reserved name`);
  }
  if (sql.toLowerCase().includes(SYSTEM_TABLE_PREFIX)) {
    throw refusal(`its ${type} ${name} refers to a reserved table`);
  }
}

/** Checks that the authorizer would let a client create this virtual table in an empty database. */
function checkModule(empty: SqlSession, { name, sql }: SchemaObject): void {
  try {
    const { statement, isCached } = empty.compile(sql);
    if (statement !== undefined && !isCached) statement.finalize();
  } catch (error) {
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    throw refusal(`its table ${name} uses a module that is not allowed: ${error.message}`);
  }
}

/** Statements that make SQLite compile the SQL that an object would run. Indexes need none. */
function probesOf(session: SqlSession, { type, name }: SchemaObject): readonly string[] {
  const quoted = quoteName(name);
  const isTable = type === "table" && !name.toLowerCase().startsWith("sqlite_");
  if (!isTable && type !== "view") return [];
  const columns = columnsOf(session, name);
  // A view is writable only through its triggers.
  const selects = type === "view" ? [`SELECT * FROM ${quoted}`] : [];
  const probes = [...selects, `INSERT INTO ${quoted} DEFAULT VALUES`, `DELETE FROM ${quoted}`];
  const [column] = columns;
  if (column === undefined) return probes;
  const [first, all] = [quoteName(String(column)), columns.map((each) => quoteName(String(each)))];
  probes.push(`UPDATE ${quoted} SET ${all.map((each) => `${each}=${first}`).join(",")}`);
  return probes;
}

/** The assignable columns. Empty for an unreadable view, whose SELECT probe reports the reason. */
function columnsOf(session: SqlSession, name: string): readonly unknown[] {
  const sql = `PRAGMA main.table_xinfo(${quoteName(name)})`;
  const rows = unlessSqlFails(() => session.trusted(() => session.connection.query(sql))) ?? [];
  return rows.filter(([, , , , , , hidden]) => hidden === 0).map(([, column]) => column);
}

/**
 * Throws if a probe does something forbidden. Other failures, such as a view on a dropped table,
 * are accepted.
 */
function checkProbe(
  session: SqlSession,
  { object, probe }: { readonly object: SchemaObject; readonly probe: string },
): void {
  const error = sqlFailureOf(() => {
    const { statement, isCached } = session.compile(probe);
    assert(statement !== undefined, "checkDatabase: a probe without a statement");
    if (!isCached) statement.finalize();
  });
  if (error === undefined) return;
  const isForbidden = (error.extendedCode & 0xff) === ResultCode.AUTH ||
    FORBIDDEN.test(error.message);
  if (!isForbidden) return;
  throw refusal(
    `its ${object.type} ${object.name} uses an operation that is not allowed: ${error.message}`,
  );
}

export function corruptionRefusal(finding: string): OperatingError {
  return refusal(`it is corrupt or not a database: ${finding}`);
}

export function refusal(reason: string): OperatingError {
  return new OperatingError("bad_request", `Cannot use database: ${reason}`);
}
