/**
 * Detects, locates and explains a JSON syntax error. The messages of `JSON.parse` often lack the
 * position, and quote the text, which may contain secrets. Locating is slow, so parse first.
 */

const SPACE = /[ \t\r\n]*/y;
const LITERAL = /(?:true|false|null|-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?)(?![\w.])/y;
const ESCAPE = /\\(?:["\\/bfnrt]|u[\da-fA-F]{4})/y;
/** A quote, a backslash or a control character. */
const STRING_STOP = /[^ !#-[\]-\uffff]/g;
/** Bounds the memory that a text of opening brackets takes. */
const DEPTH_MAX = 10_000;

type Fault = readonly [at: number, cause: string];

/** Returns `line L, column C: cause`, which quotes none of `text`; undefined for valid JSON. */
export function describeJsonError(text: string): string | undefined {
  const fault = findFault(text);
  return fault && `${placeOf(text, fault[0])}: ${fault[1]}`;
}

/** Returns `line L, column C` for an index into `text`. Both count from 1. */
export function placeOf(text: string, at: number): string {
  let [line, start] = [1, 0];
  for (let end = text.indexOf("\n"); end >= 0 && end < at; end = text.indexOf("\n", start)) {
    line++;
    start = end + 1;
  }
  return `line ${line}, column ${at - start + 1}`;
}

function findFault(text: string): Fault | undefined {
  const closers: string[] = [];
  let state: "value" | "key" | "colon" | "separator" = "value";
  let previous = -1;
  for (let at = endOf(SPACE, text, 0);; at = endOf(SPACE, text, at)) {
    const [start, char, closer] = [at, text[at], closers.at(-1)];
    if (state === "separator" && closer === undefined) {
      return char === undefined ? undefined : unexpected(text, at, "the end of the text");
    }
    if (char === undefined) return [at, "unexpected end of JSON"];
    at++;
    if (char === closer && text[previous] === ",") {
      return [previous, `remove the trailing comma before ${closer}`];
    } else if (char === closer && (state === "separator" || "[{".includes(text[previous] ?? " "))) {
      closers.pop();
      state = "separator";
    } else if (state === "separator") {
      if (char !== ",") return unexpected(text, start, `a comma or ${closer}`);
      state = closer === "}" ? "key" : "value";
    } else if (state === "colon") {
      if (char !== ":") return unexpected(text, start, "a colon");
      state = "value";
    } else if (char === '"') {
      const end = endOfString(text, start);
      if (typeof end !== "number") return end;
      at = end;
      state = state === "key" ? "colon" : "separator";
    } else if (state === "key") {
      return unexpected(text, start, "a key in double quotes");
    } else if (char === "[" || char === "{") {
      if (closers.push(char === "[" ? "]" : "}") > DEPTH_MAX) return [start, "nested too deeply"];
      state = char === "[" ? "value" : "key";
    } else {
      at = endOf(LITERAL, text, start);
      if (at === start) return unexpected(text, start, "a value; text needs double quotes");
      state = "separator";
    }
    previous = start;
  }
}

function endOfString(text: string, start: number): number | Fault {
  for (let from = start + 1;;) {
    STRING_STOP.lastIndex = from;
    const at = STRING_STOP.exec(text)?.index;
    if (at === undefined) return [start, "the string has no closing quote"];
    if (text[at] === '"') return at + 1;
    if (text[at] === "\n" || text[at] === "\r") {
      return [at, "line break in a string; close the string, or write \\n"];
    }
    if (text[at] !== "\\") return [at, "control character in a string; write a tab as \\t"];
    from = endOf(ESCAPE, text, at);
    if (from === at) return [at, "invalid escape; write a backslash as \\\\"];
  }
}

function unexpected(text: string, at: number, expected: string): Fault {
  const char = text.charAt(at);
  if ("/#".includes(char)) return [at, "JSON has no comments"];
  if ("'‘’“”„".includes(char)) return [at, 'JSON needs straight double quotes (")'];
  if (char === "\ufeff") return [at, "remove the byte order mark"];
  if (/\s/.test(char)) return [at, "replace the non-breaking or other special space"];
  return [at, `expected ${expected}`];
}

/** The end of the match of a sticky pattern at `at`; `at` if there is none. */
function endOf(pattern: RegExp, text: string, at: number): number {
  pattern.lastIndex = at;
  return pattern.test(text) ? pattern.lastIndex : at;
}

/** The unchecked value; undefined if the text is not JSON. */
export function unlessInvalidJson(text: string): ReturnType<typeof JSON.parse> {
  try {
    return JSON.parse(text);
  } catch (error) {
    if (error instanceof SyntaxError) return undefined;
    throw error;
  }
}
