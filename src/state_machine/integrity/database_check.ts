/**
 * Looks through a database file (fault S32): a copy that a snapshot made, before it becomes the state, or one from
 * elsewhere, before its content is written down as SQL. Damage, names that are ours and modules that nobody may use
 * are refused, with the object named. Nothing is written to the file.
 *
 * All else that clients can bring about has to pass, or their own backups could not be loaded: rows that a foreign key
 * misses, views on what is gone, or on functions that only reads may use.
 */
import { assert } from "../../base/assert.ts";
import { OperatingError } from "../../base/errors.ts";
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import { Connection } from "../../sqlite/connection.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { keepModuleOfFts5, setLimits, setSwitches } from "../../sqlite/settings.ts";
import { freezeArithmetic, freezeChance } from "../determinism/deterministic_functions.ts";
import { PROGRESS_STEPS } from "../limits.ts";
import { SQL_LIMITS } from "../determinism/replicated_limits.ts";
import { RandomSource } from "../determinism/random_source.ts";
import { OWN_PREFIX } from "../sql/sql_authorizer.ts";
import { SqlSession } from "../sql/sql_session.ts";

/** Where a file comes from, and so what may be in it. */
export type DatabaseOrigin =
  /** A state of Dust: schema and keys were checked entry by entry, the file itself was not. */
  | "state"
  /** Anybody's. */
  | "foreign";

/** Pragmas that look through a file; the quick one does not compare indexes with their tables. */
type Check = "integrity_check" | "quick_check";

/**
 * What integrity_check finds though nothing is damaged, as a client's statements bring it about: a full-text index that
 * was not told what became of its content.
 */
const NO_DAMAGE = /^(?:malformed|unable to validate the) inverted index for FTS\d /;

/** Of which index a finding is. */
const OF_INDEX = /\bindex (.*?)(?: stores an imprecise floating-point value for row -?\d+)?$/s;

/** Findings looked at. Those about pages come first, before any about rows. */
const FINDINGS_MAX = 10_000;

/** Those about pages are one text, a line for each below a heading: what a disk has lost can make thousands. */
const OF_PAGES = /^\*\*\* in database main \*\*\*\n(.*)/;

/**
 * Steps that a check of a whole file may take: so many for each of its bytes, of which rows and indexes need a few, and
 * so many in any case.
 */
const STEPS_PER_BYTE = 20;
const STEPS_MIN = 300_000_000;

/** How SQLite words what the authorizer, or the mistrust in schemas, forbids. */
const FORBIDDEN = / is prohibited$|^unsafe use of |^not authorized/;

interface SchemaObject {
  readonly type: string;
  readonly name: string;
  readonly sql: string;
  readonly isVirtual: boolean;
}

/**
 * Checks a file that nobody else has open.
 * @throws {OperatingError} `bad_request` with what is wrong. @throws {SqliteError} when it cannot be read.
 */
export function checkDatabase(
  library: Library,
  options: {
    readonly path: string;
    readonly origin: DatabaseOrigin;
    /** Whether its indexes were made with other extensions of SQLite than are loaded: they say nothing here. */
    readonly isOfOtherExtensions?: boolean;
  },
): void {
  const { path, origin, isOfOtherExtensions = false } = options;
  // SQLite would make files beside one that says it has a `-wal`.
  const how = origin === "foreign"
    ? { mode: "immutable" } as const
    : { mode: "readonly", noFollow: true } as const;
  using connection = Connection.open(library, { path, ...how });
  freezeForChecks(connection);
  limitCheck(connection, fileBytes(path));
  const check = isOfOtherExtensions ? "quick_check" : "integrity_check";
  const finding = findDamage(connection, { check, isForeign: origin === "foreign" });
  if (finding !== "ok") throw refusal(`it is damaged, or no database: ${finding}`);
  if (origin === "state") return assertUtf8(connection);
  using nothing = Connection.open(library, { path: ":memory:", mode: "create" });
  const empty = new SqlSession(nothing, { isWriter: true });
  for (const object of schemaOf(connection)) {
    checkName(object);
    if (object.isVirtual) checkModule(empty, object);
  }
}

/** The text of a state is compared and searched by its bytes. */
function assertUtf8(connection: Connection): void {
  const [[encoding] = []] = connection.query("PRAGMA encoding");
  if (encoding !== "UTF-8") throw refusal(`its text is ${encoding}; only UTF-8 is taken`);
}

/** What `lookThroughState` found. */
export interface StateFindings {
  /** What is damaged, in SQLite's words; undefined when nothing is. */
  readonly damage: string | undefined;
  /** What hurts nothing, and is worth knowing. */
  readonly notes: readonly string[];
}

/**
 * Looks through the state file of a node that does not run, as far as `checkDatabase` goes for a file from elsewhere,
 * and writes nothing. Keys without rows and views that may not be read are no damage: clients can bring them about.
 * @throws {SqliteError} when it cannot be read for another reason than damage.
 */
export function lookThroughState(connection: Connection): StateFindings {
  freezeForChecks(connection);
  const finding = findDamage(connection);
  if (finding !== "ok") return { damage: finding, notes: [] };
  const notes: string[] = [];
  const keys = problemWithKeys(connection);
  if (keys !== undefined) notes.push(keys);
  const objects = schemaOf(connection).filter(({ name }) => !name.startsWith(OWN_PREFIX));
  const stranger = objects.find(({ sql }) => sql.toLowerCase().includes(OWN_PREFIX));
  if (stranger !== undefined) return { damage: `${stranger.name} names a reserved table`, notes };
  setLimits(connection, { ...SQL_LIMITS, attachedCount: 0 });
  setSwitches(connection, { defensive: true, trustedSchema: false, loadExtension: false });
  const session = new SqlSession(connection, { isWriter: true });
  for (const object of objects) {
    const problem = problemWithProbes(session, object);
    if (problem !== undefined) notes.push(problem);
  }
  return { damage: undefined, notes };
}

function problemWithKeys(connection: Connection): string | undefined {
  try {
    const orphans = connection.query("PRAGMA foreign_key_check").length;
    return orphans === 0 ? undefined : `${orphans} rows have a foreign key without its row`;
  } catch (error) {
    // Clients can refer to columns that are no key, and make computed columns that raise errors.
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
 * For a connection that only checks: an index on sin(x) holds what our sin() says, and a computed column takes no more
 * memory than a client's query may. A full-text index of FTS4 is not compared with its text, which may be that of a
 * client's view: one without end, or with others nested in it past the end of the stack. FTS5 leaves such text alone,
 * and its functions need their module. CHECKs and columns that are computed when they are read are no matter of the file.
 */
export function freezeForChecks(connection: Connection): void {
  keepModuleOfFts5(connection);
  connection.exec(
    "PRAGMA temp_store=MEMORY; PRAGMA query_only=ON; PRAGMA ignore_check_constraints=ON",
  );
  setLimits(connection, SQL_LIMITS);
  freezeArithmetic(connection);
  freezeChance(connection, { random: new RandomSource(), totalChanges: () => 0 });
}

/**
 * Indexes that hold what functions compute, or are in an order that a collation makes. Those of tables WITHOUT ROWID hold the
 * columns of the key as well.
 */
export function dependentIndexes(connection: Connection): readonly string[] {
  // As functions these pragmas would give way to tables of such names.
  const ask = (pragma: string, name: unknown): readonly (readonly unknown[])[] =>
    connection.query(`PRAGMA main.${pragma}(${quote(String(name))})`);
  return tablesToScan(connection).flatMap((table) => {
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

/** The tables that are b-trees, those behind virtual ones among them. */
export function tablesToScan(connection: Connection): readonly string[] {
  const sql = "SELECT name FROM sqlite_schema WHERE type='table' AND rootpage>0";
  return ["sqlite_schema", ...connection.query(sql).map(([name]) => String(name))];
}

/**
 * Reads one table and its indexes, and compares them. One that is gone is sound.
 * @returns what is damaged, in SQLite's words. @throws {SqliteError} also when it was interrupted.
 */
export function scanTable(
  connection: Connection,
  table: string,
  { check = "integrity_check", ignored }: {
    readonly check?: Check;
    /** Indexes that need not hold what the table says. */
    readonly ignored?: ReadonlySet<string>;
  } = {},
): string | undefined {
  const finding = firstDamage(connection, `PRAGMA ${check}(${quote(table)})`, ignored);
  return finding === "ok" ? undefined : finding;
}

/** What SQLite says of the whole file; `ok` when it is whole, as far as it was looked at. */
function findDamage(
  connection: Connection,
  { check = "integrity_check", isForeign = false }: {
    readonly check?: Check;
    readonly isForeign?: boolean;
  } = {},
): string {
  try {
    // Only tables of such a file are read. Another sin(), or version of a SQLite extension, may have made these indexes.
    const ignored = new Set(isForeign ? dependentIndexes(connection) : []);
    const finding = firstDamage(connection, `PRAGMA ${check}(${FINDINGS_MAX})`, ignored);
    if (finding !== undefined) return finding;
    for (const table of tablesToScan(connection)) {
      const damage = scanTable(connection, table, { check, ignored });
      if (damage !== undefined) return damage;
    }
    return "ok";
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    if (error.class === "interrupted") return "ok";
    const code = error.extendedCode & 0xff;
    if (code !== ResultCode.NOTADB && code !== ResultCode.CORRUPT) throw error;
    return error.message;
  }
}

/**
 * Breaks the next check off, once, when it takes too long. SQLite computes columns that are not stored, for each row: a
 * client can add one that takes hours to rows that are there, and then there would be no snapshot any more. All pages have
 * been looked at by then.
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
 * The first finding that is damage; `ok` when there is none; undefined when rows are left that were not looked at, as
 * behind one for which a computed column in an index raises an error, or tables about which nothing can be asked.
 */
function firstDamage(
  connection: Connection,
  sql: string,
  ignored: ReadonlySet<string> = new Set(),
): string | undefined {
  try {
    using statement = connection.prepare(sql);
    while (statement.step()) {
      const text = statement.columnText(0);
      const [, index = ""] = OF_INDEX.exec(text) ?? [];
      if (text === "ok" || NO_DAMAGE.test(text) || ignored.has(index)) continue;
      return OF_PAGES.exec(text)?.[1] ?? text;
    }
    return "ok";
  } catch (error) {
    if (error instanceof SqliteError && error.class === "result") return undefined;
    throw error;
  }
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
  if (name.toLowerCase().startsWith(OWN_PREFIX)) {
    throw refusal(`its ${type} ${name} has a name that is reserved`);
  }
  if (sql.toLowerCase().includes(OWN_PREFIX)) {
    throw refusal(`its ${type} ${name} names a table that is reserved`);
  }
}

/** Whether the authorizer would let a client make it, in a database where nothing is in its way. */
function checkModule(empty: SqlSession, { name, sql }: SchemaObject): void {
  try {
    const { statement, isKept } = empty.compile(sql);
    if (statement !== undefined && !isKept) statement.finalize();
  } catch (error) {
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    throw refusal(`its table ${name} is of a module that is not allowed: ${error.message}`);
  }
}

/** Statements that make SQLite compile what the object would do; an index does nothing by itself. */
function probesOf(session: SqlSession, { type, name }: SchemaObject): readonly string[] {
  const quoted = quote(name);
  const isTable = type === "table" && !name.toLowerCase().startsWith("sqlite_");
  if (!isTable && type !== "view") return [];
  const columns = columnsOf(session, name);
  // A view is changed by its triggers, or not at all.
  const look = type === "view" ? [`SELECT * FROM ${quoted}`] : [];
  const probes = [...look, `INSERT INTO ${quoted} DEFAULT VALUES`, `DELETE FROM ${quoted}`];
  const [column] = columns;
  if (column === undefined) return probes;
  const [first, all] = [quote(String(column)), columns.map((each) => quote(String(each)))];
  probes.push(`UPDATE ${quoted} SET ${all.map((each) => `${each}=${first}`).join(",")}`);
  return probes;
}

/** Columns that can be set. None of a view that cannot be read: the probe that reads it says why. */
function columnsOf(session: SqlSession, name: string): readonly unknown[] {
  const sql = `PRAGMA main.table_xinfo(${quote(name)})`;
  try {
    return session.trusted(() => session.connection.query(sql))
      .filter(([, , , , , , hidden]) => hidden === 0).map(([, column]) => column);
  } catch (error) {
    if (error instanceof SqliteError && error.class === "result") return [];
    throw error;
  }
}

/** What fails for another reason than being forbidden, such as a view on a table that is gone, may stay. */
function checkProbe(
  session: SqlSession,
  { object, probe }: { readonly object: SchemaObject; readonly probe: string },
): void {
  try {
    const { statement, isKept } = session.compile(probe);
    assert(statement !== undefined, "checkDatabase: a probe without a statement");
    if (!isKept) statement.finalize();
  } catch (error) {
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    const isForbidden = (error.extendedCode & 0xff) === ResultCode.AUTH ||
      FORBIDDEN.test(error.message);
    if (!isForbidden) return;
    throw refusal(
      `its ${object.type} ${object.name} does what SQL may not do here: ${error.message}`,
    );
  }
}

function quote(name: string): string {
  return `"${name.replaceAll('"', '""')}"`;
}

function refusal(reason: string): OperatingError {
  return new OperatingError("bad_request", `Cannot use database: ${reason}`);
}
