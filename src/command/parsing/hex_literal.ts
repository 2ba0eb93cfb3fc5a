/**
 * Text parameters that look like SQL hex literals, which rqlite's API uses for blobs. After trimming white
 * space, the text must be `x'<hex>'` or `X'<hex>'` with an even number of digits, possibly zero.
 */
import { decodeCommand } from "../command_decoder.ts";
import { encodeCommand } from "../command_encoder.ts";
import { TAG } from "../command_format.ts";
import { CommandReader } from "../command_reader.ts";
import { type HexText, isHexText, type Value } from "../value.ts";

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

/** Only for Dust 0.7, which cannot read a `HexText`: the command with a blob for each. */
export function withoutHexText(payload: Uint8Array): Uint8Array {
  const command = hasHexText(payload) ? decodeCommand(payload) : undefined;
  if (command?.kind !== "execute") return payload;
  const convert = (value: Value): Value => isHexText(value) ? value.blob : value;
  const statements = command.statements.map((each) => ({
    ...each,
    positional: each.positional.map(convert),
    named: each.named.map(({ name, value }) => ({ name, value: convert(value) })),
  }));
  return encodeCommand({ ...command, statements });
}

function hasHexText(payload: Uint8Array): boolean {
  const reader = new CommandReader();
  reader.open(payload);
  while (reader.nextStatement()) {
    while (reader.nextPositional() || reader.nextNamed()) {
      if (reader.tag === TAG.hexText) return true;
    }
  }
  return false;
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
