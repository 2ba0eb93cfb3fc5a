/** Reads JSON lines: one object per line, whose keys are the columns. */
import { addName, type Row, type TableReader } from "./table_reader.ts";
import { FormatError, RECORD_CHARACTERS_MAX } from "./text_chunks.ts";

/** "JSON.parse source text access", which TypeScript does not declare. */
const EXACT_JSON = JSON as JSON & { readonly rawJSON?: (text: string) => unknown };

/** Lines without a match skip the reviver, which is several times slower. */
const MAY_LOSE_DIGITS = /\d{16}|\d[eE]\+?\d{3}/;

export function jsonLinesReader(): TableReader {
  const names: string[] = [];
  const positions = new Map<string, number>();
  const toRow = (text: string, line: number): Row => {
    const values: Row["values"][number][] = [];
    for (const [key, value] of Object.entries(parseObject(text, line))) {
      const at = positions.get(key) ?? names.length;
      if (at === names.length) {
        addName(names, key, line);
        positions.set(key, at);
      }
      while (values.length < at) values.push(null);
      values[at] = toValue(value, line);
    }
    return { line, values };
  };
  async function* rows(chunks: AsyncIterable<string>): AsyncGenerator<readonly Row[]> {
    let rest = "";
    let line = 1;
    for await (const chunk of chunks) {
      const lines = chunk.split("\n");
      lines[0] = rest + lines[0];
      rest = lines.pop() ?? "";
      yield lines.flatMap((text, at) => text.trim() === "" ? [] : [toRow(text, line + at)]);
      line += lines.length;
      if (rest.length > RECORD_CHARACTERS_MAX) throw new FormatError(`line ${line} is too long`);
    }
    if (rest.trim() !== "") yield [toRow(rest, line)];
  }
  return { format: "JSON lines", delimiter: undefined, titleLines: 0, names, rows };
}

function parseObject(text: string, line: number): object {
  let value: unknown;
  try {
    value = JSON.parse(text, MAY_LOSE_DIGITS.test(text) ? keepDigits : undefined);
  } catch (cause) {
    if (!(cause instanceof SyntaxError)) throw cause;
    const reason = cause.message.replace(/ \(line \d+ column \d+\)/, "");
    throw new FormatError(`line ${line} is not a complete JSON object: ${reason}`, { cause });
  }
  if (typeof value !== "object" || value === null || Array.isArray(value) || isExact(value)) {
    throw new FormatError(`line ${line} is not a JSON object`);
  }
  return value;
}

/** The source text of a number that a double cannot hold. */
class ExactNumber {
  readonly text: string;

  constructor(text: string) {
    this.text = text;
  }

  toJSON(): unknown {
    return EXACT_JSON.rawJSON?.(this.text);
  }
}

function isExact(value: unknown): value is ExactNumber {
  return value instanceof ExactNumber;
}

function keepDigits(_key: string, value: unknown, context?: { source?: string }): unknown {
  if (typeof value !== "number" || Math.abs(value) <= Number.MAX_SAFE_INTEGER) return value;
  if (context?.source === undefined) {
    throw new FormatError("this browser cannot read its large numbers exactly; use dust shell");
  }
  const isDouble = Number.isFinite(value) && !/^-?\d+$/.test(context.source);
  return isDouble ? value : new ExactNumber(context.source);
}

/** Booleans become 1 and 0, arrays and objects JSON text, and integers over 64 bits text. */
function toValue(value: unknown, line: number): Row["values"][number] {
  if (value === null || typeof value === "number") return value;
  if (typeof value === "boolean") return Number(value);
  if (typeof value === "string") {
    if (value.isWellFormed()) return value;
    throw new FormatError(`line ${line} has a string with half of a UTF-16 surrogate pair`);
  }
  if (!isExact(value)) return JSON.stringify(value);
  const integer = /^-?\d+$/.test(value.text) ? BigInt(value.text) : undefined;
  return integer !== undefined && BigInt.asIntN(64, integer) === integer ? integer : value.text;
}
