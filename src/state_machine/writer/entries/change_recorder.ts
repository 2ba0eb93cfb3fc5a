/**
 * Records what the writes of a replay change. SQLite's hook reports most rows to the change file. This
 * adds the boundaries of writes and statements, the changes of the schema, and the rows that DROP TABLE,
 * DROP COLUMN, CREATE TABLE AS and VACUUM change without the hook. It has no effect on any result.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import { firstTokens } from "../../../base/sql_text/statements.ts";
import { unquote } from "../../../base/sql_text/tokenizer.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { ChangeFile, RECORD_KIND } from "../../../sqlite/hooks/change_file.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { EMPTYING_PRAGMA } from "../../shared/determinism/sql_policy.ts";
import type { SqlSession, StatementInfo } from "../../sql/sql_session.ts";
import {
  describeObject,
  objectsOf,
  recordedColumns,
  schemaNote,
  type SchemaObject,
  VERSION_PRAGMAS,
} from "../../shared/schema/schema_objects.ts";
import type { Recording } from "../../catalog/catalog.ts";

/**
 * Longer SQL is assumed to be data, and not a migration that copies a table or converts a column.
 */
const MIGRATION_LENGTH_MAX = 256 * 1024;

const MAY_COPY = /\bSELECT\b/i;
const SELECTS_ROWS = /\bWHERE\b(?!\s*\S+\s+IS\s+NOT\s+NULL)/i;
const SCHEMA_KEYWORDS: ReadonlySet<string> = new Set(["CREATE", "DROP", "ALTER"]);

type Session = Pick<SqlSession, "connection" | "trusted" | "cache">;
type Running = Pick<
  StatementInfo,
  "keyword" | "isDml" | "pragma" | "isRepeatedCreate" | "assignedColumns"
>;

export class ChangeRecorder {
  readonly #session: Session;
  readonly #recording: Recording;
  /** Undefined before the first recorded entry. */
  #file: ChangeFile | undefined;

  constructor(session: Session, recording: Recording) {
    this.#session = session;
    this.#recording = recording;
  }

  /**
   * Marks the start of a write in the change file. No earlier write may share a transaction with
   * the first one that is recorded.
   */
  beginWrite(index: number): void {
    if (index < this.#recording.fromIndex) return;
    if (this.#file === undefined) {
      const schema = this.#read((connection) => schemaNote(connection, []));
      this.#file = new ChangeFile(this.#session.connection, this.#recording);
      this.#file.note(RECORD_KIND.start, JSON.stringify(schema));
      this.#file.commit();
      this.#session.cache.clear();
    }
    this.#file.note(RECORD_KIND.write, String(index));
  }

  /** Records the changes of one statement, which `run` executes. */
  statement<Result>({ sql }: Pick<Statement, "sql">, info: Running, run: () => Result): Result {
    const file = this.#file;
    if (file === undefined || !info.isDml && !changesSchema(info)) return run();
    const mayMigrate = sql.length <= MIGRATION_LENGTH_MAX &&
      (MAY_COPY.test(sql) || info.keyword === "UPDATE" && !SELECTS_ROWS.test(sql));
    const start = file.note(RECORD_KIND.statement, mayMigrate ? sql : "");
    if (info.isDml) {
      const { assignedColumns = [] } = info;
      if (assignedColumns.length > 0 && this.#recording.hasValues) {
        file.note(RECORD_KIND.assigned, JSON.stringify(assignedColumns));
      }
      return run();
    }
    // A cached statement would keep the assigned columns of its earlier triggers.
    if (info.pragma === undefined) this.#session.cache.clear();
    try {
      const before = this.#read(objectsOf);
      const loss = lossOf(sql, info, before);
      for (const table of loss?.tables ?? []) this.#scan(loss?.kind ?? 0, table);
      const result = run();
      const note = this.#read((connection) => schemaNote(connection, before));
      const [isAlter, isEmpty] = [info.keyword === "ALTER", !note.added[0] && !note.removed[0]];
      // Discard the recorded rows if ALTER COLUMN only rewrote them, or if a DROP affected only a
      // temporary table.
      if (loss === undefined ? isAlter : isEmpty) file.truncate(start);
      if (!isEmpty) file.note(RECORD_KIND.schema, JSON.stringify({ ...note, isAlter }));
      if (info.keyword === "CREATE") {
        note.added.forEach((each) => this.#scan(RECORD_KIND.insert, each));
      }
      return result;
    } catch (error) {
      file.truncate(start);
      throw error;
    }
  }

  /**
   * Records the rowids that a VACUUM will change. VACUUM renumbers the rows of a table from 1, in
   * their order, unless the table has a key or an index.
   */
  beforeVacuum(index: number): void {
    this.beginWrite(index);
    if (this.#file === undefined || !this.#recording.hasValues) return;
    this.#read((connection) => {
      for (const object of objectsOf(connection)) {
        const [rowid, table] = [
          describeObject(connection, object).shape?.rowid,
          quoteName(object.name),
        ];
        if (!rowid || connection.query(`PRAGMA main.index_list(${table})`).length > 0) continue;
        const ranks =
          `SELECT ${rowid} AS old, row_number() OVER (ORDER BY ${rowid}) AS new FROM main.${table}`;
        // In this order, each row moves to a rowid that is free.
        const moves =
          `SELECT * FROM (${ranks}) WHERE old <> new ORDER BY iif(new > old, -new, new)`;
        this.#file?.scan(RECORD_KIND.renumber, object.name, moves);
      }
    });
  }

  commit(): void {
    this.#file?.commit();
  }

  rollback(): void {
    this.#file?.truncate(0);
  }

  #scan(kind: number, object: SchemaObject): void {
    const { name, shape } = this.#read((connection) => describeObject(connection, object));
    if (shape === undefined) return;
    this.#file?.scan(kind, name, `SELECT ${recordedColumns(shape)} FROM main.${quoteName(name)} t`);
  }

  #read<Result>(read: (connection: Connection) => Result): Result {
    return this.#session.trusted(() => read(this.#session.connection));
  }
}

function changesSchema({ keyword, pragma, isRepeatedCreate }: Running): boolean {
  if (pragma === undefined) return SCHEMA_KEYWORDS.has(keyword) && !isRepeatedCreate;
  return pragma.name === EMPTYING_PRAGMA || VERSION_PRAGMAS.includes(pragma.name);
}

/** The tables that the statement drops, or from which it drops a column. */
function lossOf(
  sql: string,
  { pragma }: Running,
  objects: readonly SchemaObject[],
): { readonly kind: number; readonly tables: readonly SchemaObject[] } | undefined {
  if (pragma?.name === EMPTYING_PRAGMA) return { kind: RECORD_KIND.drop, tables: objects };
  const [verb, type, ...rest] = firstTokens(sql, 7);
  if (type?.key !== "TABLE") return undefined;
  if (rest[1]?.key === "EXISTS") rest.splice(0, 2);
  if (rest[1]?.key === ".") rest.splice(0, 2);
  const tables = objects.filter(({ name }) => isSameName(name, unquote(rest[0]?.text ?? "")));
  if (verb?.key === "DROP") return { kind: RECORD_KIND.drop, tables };
  const isColumn = rest[1]?.key === "DROP" && rest[2]?.key !== "CONSTRAINT";
  return isColumn ? { kind: RECORD_KIND.dropColumn, tables } : undefined;
}
