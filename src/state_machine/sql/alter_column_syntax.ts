/**
 * Parses libSQL's `ALTER TABLE t ALTER COLUMN c TO definition`, which SQLite does not know, and
 * finds column definitions in CREATE TABLE. SQLite validates the definition later.
 */
import { quotedEnd, tokenEnd, tokenKind, unquote, wordEnd } from "../../base/sql_text/tokenizer.ts";

const UNICODE_SPACE = /\s/;

/** A token outside all parentheses but those that enclose the list that is being read. */
interface Token {
  readonly text: string;
  readonly from: number;
  /** For an opening parenthesis, this is after the closing one. */
  readonly to: number;
}

export interface AlterColumn {
  readonly schema: string | undefined;
  readonly table: string;
  readonly column: string;
  readonly definition: ColumnDefinition;
}

export interface ColumnDefinition {
  readonly name: string;
  /** From the name to the last constraint. */
  readonly text: string;
  /** Its words after the name, in upper case, except those in parentheses. */
  readonly words: readonly string[];
}

/**
 * Parses the first statement of `sql`.
 * @returns undefined if it is of another kind; otherwise also its length, with the semicolon.
 */
export function parseAlterColumn(
  sql: string,
): { readonly alter: AlterColumn; readonly length: number } | undefined {
  const { tokens, end } = tokensOf(sql, Math.max(0, firstTokenAt(sql)));
  const take = (word: string): boolean =>
    tokens[0]?.text.toUpperCase() === word && tokens.shift() !== undefined;
  const name = (): string => unquote(tokens.shift()?.text ?? "");
  if (!take("ALTER") || !take("TABLE")) return undefined;
  const first = name();
  const [schema, table] = take(".") ? [first, name()] : [undefined, first];
  if (!take("ALTER")) return undefined;
  take("COLUMN");
  const column = name();
  const isWellFormed = take("TO") && tokens.length > 0 && sql[end] !== ")" &&
    tokens.every(({ text }) => text !== ",");
  if (!isWellFormed) return undefined;
  const alter = { schema, table, column, definition: definitionOf(sql, tokens) };
  return { alter, length: Math.min(end + 1, sql.length) };
}

/** Finds the definition of column number `position`, from 0, in a stored CREATE TABLE. */
export function findColumn(
  create: string,
  position: number,
): ColumnDefinition & { readonly from: number; readonly to: number } {
  const { tokens } = tokensOf(create, bodyAt(create) + 1);
  let number = 0;
  const own = tokens.filter(({ text }) => text === "," ? number++ < 0 : number === position);
  return { ...definitionOf(create, own), from: own[0]?.from ?? 0, to: own.at(-1)?.to ?? 0 };
}

/** The offset of the parenthesis that opens the column list of a CREATE TABLE. */
export function bodyAt(create: string): number {
  return tokensOf(create, 0).tokens.find(({ text }) => text === "(")?.from ?? 0;
}

function definitionOf(sql: string, tokens: readonly Token[]): ColumnDefinition {
  return {
    name: unquote(tokens[0]?.text ?? ""),
    text: sql.slice(tokens[0]?.from, tokens.at(-1)?.to),
    words: tokens.slice(1).map(({ text }) => text.toUpperCase()),
  };
}

function firstTokenAt(sql: string): number {
  for (const { text, index } of scan(sql, 0)) {
    if (text !== ";") return index;
  }
  return -1;
}

/** Reads up to `end`: a semicolon, an unmatched closing parenthesis, or the end of the text. */
function tokensOf(sql: string, from: number): { readonly tokens: Token[]; readonly end: number } {
  const tokens: Token[] = [];
  let depth = 0;
  let opened = 0;
  for (const { text, index } of scan(sql, from)) {
    if (depth === 0 && (text === ";" || text === ")")) return { tokens, end: index };
    const to = index + text.length;
    if (text === "(") opened = depth++ === 0 ? index : opened;
    else if (text === ")") {
      if (--depth === 0) tokens.push({ text: "(", from: opened, to });
    } else if (depth === 0) tokens.push({ text, from: index, to });
  }
  // An unclosed parenthesis must reach SQLite, which reports it.
  if (depth > 0) tokens.push({ text: "(", from: opened, to: sql.length });
  return { tokens, end: sql.length };
}

/**
 * Yields the tokens other than whitespace and comments, as apply version 2 reads them. The outcome
 * of a malformed statement depends on these differences from SQLite, so they must stay (apply
 * versions, F3): any Unicode space between tokens is whitespace, an unclosed quote is a token by
 * itself, and numbers, blobs, parameters and operators fall apart into words, strings and characters.
 */
function* scan(
  sql: string,
  from: number,
): Generator<{ readonly text: string; readonly index: number }> {
  // Without this, each unclosed bracket would search the whole text.
  const lastBracketAt = sql.lastIndexOf("]");
  for (let index = from, to = from; index < sql.length; index = to) {
    const [first, kind] = [sql.charAt(index), tokenKind(sql, index)];
    to = kind === "comment" ? tokenEnd(sql, index) : index + 1;
    if (kind === "comment" || UNICODE_SPACE.test(first)) continue;
    if (kind !== "string" && kind !== "quoted_name") to = Math.max(to, wordEnd(sql, index));
    else if (first !== "[" || index < lastBracketAt) {
      // Of text with doubled quotes, only the last quote counts as unclosed.
      to = quotedEnd(sql, index) ?? Math.max(to, sql.lastIndexOf(first));
    }
    yield { text: sql.slice(index, to), index };
  }
}
