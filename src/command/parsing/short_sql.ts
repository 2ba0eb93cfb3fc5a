/** The start of a request's SQL, without the values of its parameters, for operators to read. */
import { OperatingError } from "../../base/errors/errors.ts";
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { SHAPE_CHARACTERS_MAX } from "../../base/sql_text/shape.ts";
import { KIND, kindByteOf } from "../command_format.ts";
import { CommandReader } from "../command_reader.ts";
import { decodeBody, type RequestBody } from "../request.ts";
import { parseStatements } from "./statement_parser.ts";

/** How much SQL is shown. */
export const SQL_BYTES_MAX = 1_000;

const SEPARATOR = "; ";
const UTF8 = new TextEncoder();

/** A JSON string without its closing quote, which may be cut off. */
const FIRST_STRING = /^[[\s]*("(?:[^"\\]|\\[^u]|\\u\w{4})*)/;

/** The statements of a command. */
export function shortSqlOfCommand(payload: Uint8Array): string {
  if (kindByteOf(payload) !== KIND.execute) return "";
  const reader = new CommandReader();
  reader.open(payload);
  return shortened(function* (): Generator<Uint8Array> {
    while (reader.nextStatement()) yield payload.subarray(reader.sqlFrom, reader.sqlTo);
  }());
}

export function shortSql(texts: readonly string[]): string {
  return shortened(texts.values().map((sql) => UTF8.encode(sql.slice(0, SQL_BYTES_MAX + 1))));
}

/**
 * Call it before the request runs, because a large body then moves to another thread.
 * @returns a function that gives the SQL texts, of a large body only the start of the first; none if it is malformed.
 */
export function keepSql(body: RequestBody): () => readonly string[] {
  const isLarge = body.kind !== "parsed" && body.text.length > LARGE_BODY_CHARACTERS;
  const kept = body.kind === "parsed" || typeof body.text === "string" && !isLarge
    ? body
    : { ...body, text: decodeBody(isLarge ? body.text.slice(0, SHAPE_CHARACTERS_MAX) : body.text) };
  return () => {
    try {
      if (!isLarge || kept.kind !== "json") return parseStatements(kept).map(({ sql }) => sql);
      return [JSON.parse(`${FIRST_STRING.exec(decodeBody(kept.text))?.[1] ?? '"'}"`)];
    } catch (error) {
      if (error instanceof OperatingError || error instanceof SyntaxError) return [];
      throw error;
    }
  };
}

function shortened(statements: Iterable<Uint8Array>): string {
  const texts: string[] = [];
  let bytesLeft = SQL_BYTES_MAX;
  for (const sql of statements) {
    const shown = sql.subarray(0, Math.max(bytesLeft, 0));
    // `stream` drops a character that is cut in half.
    texts.push(new TextDecoder().decode(shown, { stream: true }));
    if (sql.length > bytesLeft) return `${texts.join(SEPARATOR)}...`;
    bytesLeft -= shown.length + SEPARATOR.length;
  }
  return texts.join(SEPARATOR);
}
