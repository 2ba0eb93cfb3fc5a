/**
 * Formats values and names as SQL text from which any SQLite version reads back exactly the same
 * value, bit for bit.
 *
 * Text is written as a plain literal where that is safe, and as hex bytes in three cases: a NUL
 * ends the input for SQLite's parser, the shell drops a CR at the end of a line, and invalid UTF-8
 * would not survive conversion to a JavaScript string.
 */
import type { Statement } from "../../../sqlite/statement.ts";
import { ValueType } from "../../../sqlite/values.ts";

/** U+FFFD replaces invalid UTF-8 in a string. Text that really contains it is also safe as hex. */
const NOT_PLAIN = /[\0\r\ufffd]/;

/** Number of characters that `doubled` processes at a time. */
const PIECE_LENGTH = 65_536;

const SAFE_LENGTH_MAX = 15;
const FRACTION_DIGITS = 17;

/** Formats one column of the current row. */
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

/**
 * Older SQLite versions sometimes misread the 16 or 17 digits that are the shortest exact form of
 * some numbers, so long numbers are written with 18.
 */
function realLiteral(value: number): string {
  if (!Number.isFinite(value)) return value > 0 ? "9.0e+999" : "-9.0e+999";
  if (Object.is(value, -0)) return "-0.0";
  const text = String(value);
  if (text.length > SAFE_LENGTH_MAX) return value.toExponential(FRACTION_DIGITS);
  return /[.e]/.test(text) ? text : `${text}.0`;
}

/** Quotes text, which must not contain NUL. */
export function textLiteral(text: string): string {
  return `'${doubled(text, "'")}'`;
}

/**
 * Doubles every quote. Long text is processed in chunks that are flattened immediately: for 32
 * million quotes, replaceAll() takes ten seconds and a gigabyte, because it builds a rope with one
 * node per match.
 */
function doubled(text: string, quote: string): string {
  if (text.length <= PIECE_LENGTH) return text.replaceAll(quote, quote + quote);
  const pieces: string[] = [];
  for (let at = 0; at < text.length; at += PIECE_LENGTH) {
    pieces.push(text.slice(at, at + PIECE_LENGTH).split(quote).join(quote + quote));
  }
  return pieces.join("");
}
