/**
 * Text parameters that look like SQL hex literals, which rqlite's API uses for blobs. After trimming white
 * space, the text must be `x'<hex>'` or `X'<hex>'` with an even number of digits, possibly zero.
 */
import type { HexText } from "../value.ts";

const APOSTROPHE = 0x27;

/** Undefined for any other text. */
export function parseHexLiteral(text: string): HexText | undefined {
  if (!maybeHexLiteral(text)) return undefined;
  const literal = text.trim();
  if (literal.length < 3 || !/^x'/i.test(literal) || !literal.endsWith("'")) return undefined;
  const digits = literal.slice(2, -1);
  const blob = bytesOf(digits);
  if (blob === undefined) return undefined;
  // A search for one character is many times as fast as a regular expression.
  const lacks = (letters: string): boolean => ![...letters].some((each) => digits.includes(each));
  const example = lacks("ABCDEF") ? "a" : lacks("abcdef") ? "A" : undefined;
  const isUsual = example !== undefined && literal.length === text.length;
  return { blob, spelling: isUsual ? `${literal[0]}'${example}'` : text };
}

function bytesOf(digits: string): Uint8Array | undefined {
  try {
    return Uint8Array.fromHex(digits);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** A cheap pre-check, run on every text: it starts with x and ends with ', or may need trimming. */
function maybeHexLiteral(text: string): boolean {
  const last = text.charCodeAt(text.length - 1);
  if (last !== APOSTROPHE && !isMaybeBlank(last)) return false;
  const first = text.charCodeAt(0);
  return first === 0x78 || first === 0x58 || isMaybeBlank(first);
}

function isMaybeBlank(code: number): boolean {
  return code <= 0x20 || code >= 0x80;
}
