/**
 * Values and names as SQL text that gives exactly the same value back, bit for bit, in any SQLite.
 *
 * Text is written as it is where that is safe. Text with a NUL ends there for SQLite's parser, the shell
 * drops a CR at the end of a line, and what is not UTF-8 would not survive a string of JavaScript: such text is
 * written by its bytes.
 */
import type { Statement } from "../../sqlite/statement.ts";
import { ValueType } from "../../sqlite/values.ts";

/** U+FFFD is what stands in a string for bytes that are not UTF-8; text that truly holds it is as well off. */
const NOT_PLAIN = /[\0\r\ufffd]/;

/** Characters whose quotes are doubled at a time. */
const PIECE_LENGTH = 65_536;

const SURE_LENGTH_MAX = 15;
const DIGITS_BEHIND_POINT = 17;

/** One column of the present row. */
export function literalOf(statement: Statement, column: number): string {
  switch (statement.columnType(column)) {
    case ValueType.INTEGER:
      return String(statement.columnInteger(column));
    case ValueType.REAL:
      return realLiteral(statement.columnReal(column));
    case ValueType.TEXT: {
      const text = statement.columnText(column);
      if (!NOT_PLAIN.test(text)) return textLiteral(text);
      return `CAST(X'${statement.columnBytes(column).toHex()}' AS TEXT)`;
    }
    case ValueType.BLOB:
      return `X'${statement.columnBytes(column).toHex()}'`;
    default:
      return "NULL";
  }
}

/** Older versions of SQLite read 16 and 17 digits, the fewest that tell some numbers apart, not always right. */
function realLiteral(value: number): string {
  if (!Number.isFinite(value)) return value > 0 ? "9.0e+999" : "-9.0e+999";
  if (Object.is(value, -0)) return "-0.0";
  const text = String(value);
  if (text.length > SURE_LENGTH_MAX) return value.toExponential(DIGITS_BEHIND_POINT);
  return /[.e]/.test(text) ? text : `${text}.0`;
}

/** Text in quotes. It must hold no NUL. */
export function textLiteral(text: string): string {
  return `'${doubled(text, "'")}'`;
}

/** The name of a table or column, whatever is in it. */
export function quoteName(name: string): string {
  return `"${doubled(name, '"')}"`;
}

/**
 * Long text in pieces, each flat at once: for 32 million quotes, replaceAll() takes ten seconds and a gigabyte, since
 * it makes a string of strings with a node for each.
 */
function doubled(text: string, quote: string): string {
  if (text.length <= PIECE_LENGTH) return text.replaceAll(quote, quote + quote);
  const pieces: string[] = [];
  for (let at = 0; at < text.length; at += PIECE_LENGTH) {
    pieces.push(text.slice(at, at + PIECE_LENGTH).split(quote).join(quote + quote));
  }
  return pieces.join("");
}
