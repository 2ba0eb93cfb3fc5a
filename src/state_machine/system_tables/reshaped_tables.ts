/**
 * Finds the tables whose rows a change of the schema removes, renames, alters or fills. SQLite's hook
 * reports none of these rows, so a CDC receiver must read the tables again (cdc_store.ts).
 *
 * The names are stored in the replicated database, so which ones are found must not change (F3).
 */
import { firstTokens } from "../../base/sql_text/statements.ts";
import { tokensOf } from "../../base/sql_text/tokenizer.ts";
import type { Statement } from "../../sqlite/statement.ts";
import { USER_OBJECTS } from "../shared/schema/schema_objects.ts";
import { EMPTYING_PRAGMA } from "../shared/determinism/sql_policy.ts";
import type { SqlSession, StatementInfo } from "../sql/sql_session.ts";

const LINE_FEED = 0x0a;

/** As in `CREATE TABLE IF NOT EXISTS main.t AS`. */
const HEAD_TOKENS_MAX = 9;

type Running = Pick<StatementInfo, "keyword" | "pragma" | "alterColumn">;

/** One per writer. */
export class ReshapedTables {
  readonly #session: Pick<SqlSession, "connection" | "trusted">;
  /** Undefined unless an entry is watched. It keeps the names of statements that are rolled back. */
  #names: Set<string> | undefined;

  constructor(session: Pick<SqlSession, "connection" | "trusted">) {
    this.#session = session;
  }

  /** Call at the start of an entry. */
  begin({ isOn }: { readonly isOn: boolean }): void {
    this.#names = isOn ? new Set() : undefined;
  }

  get names(): readonly string[] {
    return [...this.#names ?? []];
  }

  /** Calls `run`, which runs the statement. */
  statement<Result>(statement: Pick<Statement, "sql">, info: Running, run: () => Result): Result {
    const names = this.#names;
    if (names === undefined || !mayReshape(statement, info)) return run();
    const before = this.#definitions();
    const result = run();
    const after = this.#definitions();
    const changed = [...before, ...after].filter(([name]) => before.get(name) !== after.get(name));
    // The other tables are then its shadow tables, which are not captured either.
    const isVirtual = info.pragma === undefined &&
      changed.some(([, sql]) => sql.startsWith("CREATE VIRTUAL"));
    if (!isVirtual) changed.forEach(([name]) => names.add(name));
    return result;
  }

  /** The SQL of each table, by its name. */
  #definitions(): ReadonlyMap<string, string> {
    const query = `SELECT name, sql FROM ${USER_OBJECTS} AND type = 'table' ORDER BY name`;
    const rows = this.#session.trusted(() => this.#session.connection.query(query));
    return new Map(rows.map(([name, sql]) => [String(name), String(sql)]));
  }
}

/** The names as a line of JSON, and then the entry's captured changes. */
export function encodeReshaped(names: readonly string[], changes: Uint8Array): Uint8Array {
  const head = new TextEncoder().encode(`${JSON.stringify(names)}\n`);
  const bytes = new Uint8Array(head.length + changes.length);
  bytes.set(head);
  bytes.set(changes, head.length);
  return bytes;
}

export function decodeReshaped(
  bytes: Uint8Array,
): { readonly names: readonly string[]; readonly changes: Uint8Array } {
  const end = bytes.indexOf(LINE_FEED);
  const names: string[] = JSON.parse(new TextDecoder().decode(bytes.subarray(0, end)));
  return { names, changes: bytes.subarray(end + 1) };
}

function mayReshape(
  statement: Pick<Statement, "sql">,
  { keyword, pragma, alterColumn }: Running,
): boolean {
  if (pragma !== undefined) return pragma.name === EMPTYING_PRAGMA;
  // ALTER COLUMN converts values with an UPDATE, which is captured. Only a new name is not.
  if (alterColumn !== undefined) return alterColumn.column !== alterColumn.definition.name;
  if (keyword !== "CREATE" && keyword !== "DROP" && keyword !== "ALTER") return false;
  const { sql } = statement;
  const [, type, ...rest] = firstTokens(sql, HEAD_TOKENS_MAX).map(({ key }) => key);
  if (type !== "TABLE") return false;
  if (keyword === "DROP") return true;
  if (keyword === "CREATE") return rest.find((key) => key === "AS" || key === "(") === "AS";
  const [action, object] = rest.slice(rest[1] === "." ? 3 : 1);
  if (action === "ADD") return hasDefault(sql);
  return action === "RENAME" || action === "DROP" && object !== "CONSTRAINT";
}

/** Without a default, the existing rows have no value in a new column. */
function hasDefault(sql: string): boolean {
  const keys = [...tokensOf(sql)].map(({ key }) => key);
  return keys.some((key, at) => key === "DEFAULT" && keys[at + 1] !== "NULL");
}
