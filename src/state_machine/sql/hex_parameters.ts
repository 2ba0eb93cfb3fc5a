/**
 * Binds strings that read like `x'00ff'`. In rqlite's API they stand for blobs, but a user can also type one.
 * The column decides: the string stays text if the statement stores it in a column for text, or compares
 * it with one. With any other column it is a blob. Where the SQL does not show the column, the statement fails.
 *
 * The outcome is replicated, so it must not change for any statement (apply versions, F3).
 */
import { quoteName } from "../../base/names/quote_name.ts";
import { type Token, tokensOf, unquote } from "../../base/sql_text/tokenizer.ts";
import { type HexText, textOfHex } from "../../command/value.ts";
import type { Statement } from "../../sqlite/statement.ts";
import type { SqlSession } from "./sql_session.ts";
import { StatementError } from "./statement_error.ts";

/** Undefined where it is not known. */
type Kind = "text" | "blob" | undefined;

interface Column {
  /** In lower case. */
  readonly name: string;
  readonly kind: Kind;
  /** Whether an INSERT without a list of columns skips it. */
  readonly isHidden: boolean;
}

const TEXT_TYPE = /char|clob|text|string|json(?!b)/i;
const COMPARISONS = keys("= == != <> < <= > >= IS LIKE GLOB MATCH REGEXP");
/** Tokens that make a value part of a larger one. */
const OPERATORS = keys("|| -> ->> + - * / % & | << >> (");
const BEFORE_TABLE = keys("FROM JOIN INTO UPDATE ROLLBACK ABORT REPLACE FAIL IGNORE , .");
/** These end the values of an INSERT, or continue them with the next SELECT. */
const AFTER_VALUES = keys("FROM WHERE GROUP ORDER LIMIT ON RETURNING UNION EXCEPT INTERSECT ;");

/** One for each run of a statement, because the schema may have changed. */
export class HexParameters {
  readonly #session: SqlSession;
  readonly #statement: Statement;
  readonly #tokens: readonly Token[];
  /** The positions in `#tokens` of each parameter, by its number. */
  readonly #uses = new Map<number, number[]>();
  /** The kinds of the parameters that an INSERT stores as they are, by their position. */
  readonly #inserted = new Map<number, Kind>();
  #namedColumns: readonly Column[] | undefined;
  #hasTables: boolean | undefined;

  constructor(session: SqlSession, statement: Statement) {
    this.#session = session;
    this.#statement = statement;
    this.#tokens = [...tokensOf(statement.sql)];
    this.#findUses();
    this.#findInserted();
  }

  /** @throws {StatementError} if the value could mean either. */
  bind(index: number, value: HexText): void {
    const uses = this.#uses.get(index) ?? [];
    const kind = uses.length === 0 ? "blob" : onlyKind(uses.map((at) => this.#kindAt(at)));
    if (kind === "text") return this.#statement.bindText(index, textOfHex(value));
    if (kind === "blob") return this.#statement.bindBlob(index, value.blob);
    const name = this.#statement.parameterName(index) ?? index;
    throw new StatementError(
      `parameter ${name} reads like x'00ff', and may be text or a blob: write CAST(? AS TEXT) ` +
        "or CAST(? AS BLOB) in its place, or pass a blob as an array of bytes",
    );
  }

  /** Numbers the parameters as SQLite does. */
  #findUses(): void {
    const numbers = new Map<string, number>();
    let count = 0;
    for (const [at, { kind, text }] of this.#tokens.entries()) {
      if (kind !== "parameter") continue;
      const number = /^\?\d/.test(text) ? Number(text.slice(1)) : numbers.get(text) ?? count + 1;
      if (text !== "?") numbers.set(text, number);
      count = Math.max(count, number);
      const uses = this.#uses.get(number) ?? [];
      this.#uses.set(number, uses);
      uses.push(at);
    }
  }

  /** Reads `INTO [schema.]table [AS alias] [(columns)]`, and then the VALUES or the SELECT. */
  #findInserted(): void {
    let at = this.#tokens.findIndex(({ key }) => key === "INTO") + 1;
    if (at === 0) return;
    if (this.#key(at + 1) === ".") at += 2;
    const all = this.#columnsOf(this.#name(at));
    at += this.#key(at + 1) === "AS" ? 3 : 1;
    let kinds = all.filter(({ isHidden }) => !isHidden).map(({ kind }) => kind);
    if (this.#key(at) === "(") {
      for (kinds = []; this.#key(at) === "(" || this.#key(at) === ","; at += 2) {
        const name = this.#name(at + 1);
        kinds.push(all.find((column) => column.name === name)?.kind);
      }
      at += 1;
    }
    // The values of a row are within parentheses, and those of a SELECT are not.
    let [depth, valueDepth, position] = [0, -1, 0];
    for (; at < this.#tokens.length; at++) {
      const key = this.#key(at);
      if (key === "(") depth += 1;
      else if (key === ")") depth -= 1;
      if (depth === 0 && (key === "VALUES" || key === "SELECT")) {
        [valueDepth, position] = [key === "VALUES" ? 1 : 0, 0];
      } else if (depth === 0 && AFTER_VALUES.has(key)) valueDepth = -1;
      else if (depth < valueDepth) position = 0;
      else if (depth === valueDepth && key === ",") position += 1;
      else if (depth === valueDepth && key === "*" && valueDepth === 0) valueDepth = -1;
      else if (depth === valueDepth && ["(", ",", "SELECT"].includes(this.#key(at - 1))) {
        if (this.#endsOperand(at)) this.#inserted.set(at, kinds[position]);
      }
    }
  }

  #kindAt(at: number): Kind {
    if (this.#key(at - 2) === "CAST" && this.#key(at + 1) === "AS") {
      return kindOfType(this.#name(at + 2));
    }
    if (this.#inserted.has(at)) return this.#inserted.get(at);
    const name = this.#columnBefore(at) ?? this.#columnAfter(at);
    if (name !== undefined) {
      const columns = (this.#namedColumns ??= this.#columnsOfAllTables());
      return onlyKind(columns.filter((column) => column.name === name).map(({ kind }) => kind));
    }
    // As in SELECT hex(?), no column is involved.
    this.#hasTables ??= !this.#statement.isReadonly ||
      this.#tokens.some(({ key }, at) =>
        ["FROM", "JOIN"].includes(key) && this.#key(at + 1) !== "("
      );
    return this.#hasTables ? undefined : "blob";
  }

  /** The column of `column = ?` or of `column IN (?, ?)`. */
  #columnBefore(at: number): string | undefined {
    if (!this.#endsOperand(at)) return undefined;
    let before = at - 1;
    while (this.#key(before) === ",") before -= 2;
    if (this.#key(before) === "(" && this.#key(before - 1) === "IN") before -= 1;
    else {
      before = this.#key(at - 1) === "NOT" ? at - 2 : at - 1;
      if (!COMPARISONS.has(this.#key(before))) return undefined;
    }
    return this.#name(this.#key(before - 1) === "NOT" ? before - 2 : before - 1);
  }

  /** The column of `? = column`. */
  #columnAfter(at: number): string | undefined {
    if (!COMPARISONS.has(this.#key(at + 1))) return undefined;
    const column = this.#key(at + 3) === "." ? at + 4 : at + 2;
    return this.#endsOperand(column) ? this.#name(column) : undefined;
  }

  #endsOperand(at: number): boolean {
    return !OPERATORS.has(this.#key(at + 1));
  }

  /** A name that is no table has no columns, so a wrong guess does no harm. */
  #columnsOfAllTables(): readonly Column[] {
    const names = this.#tokens.flatMap(({ kind }, at) =>
      (kind === "word" || kind === "quoted_name") && BEFORE_TABLE.has(this.#key(at - 1))
        ? [this.#name(at)]
        : []
    );
    return [...new Set(names)].flatMap((name) => this.#columnsOf(name));
  }

  #columnsOf(table: string): readonly Column[] {
    const session = this.#session;
    const sql = `PRAGMA table_xinfo(${quoteName(table)})`;
    const columns = session.trusted(() => session.connection.query(sql)).map((
      [, name, type, , , , hidden],
    ) => ({ name: `${name}`.toLowerCase(), kind: kindOfType(`${type}`), isHidden: hidden !== 0 }));
    // A full-text table has no types, and a hidden column with its own name.
    const isFullText = columns.some(({ name, isHidden }) => isHidden && name === table);
    return isFullText ? columns.map((column) => ({ ...column, kind: "text" })) : columns;
  }

  #key(at: number): string {
    return this.#tokens[at]?.key ?? "";
  }

  #name(at: number): string {
    return unquote(this.#tokens[at]?.text ?? "").toLowerCase();
  }
}

function kindOfType(type: string): Kind {
  return TEXT_TYPE.test(type) ? "text" : "blob";
}

function onlyKind(kinds: readonly Kind[]): Kind {
  return kinds.every((kind) => kind === kinds[0]) ? kinds[0] : undefined;
}

function keys(list: string): ReadonlySet<string> {
  return new Set(list.split(" "));
}
