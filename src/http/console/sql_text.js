/**
 * The console's helpers for SQL and results. They use no DOM, so they run in any JavaScript engine.
 */

/** A string, quoted name, comment, semicolon, word, whitespace, or any other single character. */
const TOKEN =
  /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|--[^\n]*|\/\*.*?(?:\*\/|$)|;|[\w$\u0080-\uffff]+|\s+|./gs;
const IGNORED = /^(?:\s|--|\/\*)/;
const TRIGGER = /^(?:EXPLAIN (?:QUERY PLAN )?)?CREATE (?:TEMP |TEMPORARY )?TRIGGER /;
/** The number of leading tokens needed to recognize CREATE TRIGGER. */
const FIRST_TOKENS = 7;

/** Longer blobs are truncated for display. */
const BLOB_BYTES_SHOWN = 32;

/**
 * Splits SQL into statements, without the separators, so that each gets its own result. Semicolons
 * inside a trigger do not split it; a trigger ends with `; END;`.
 * @param {string} text
 * @returns {string[]}
 */
export function splitStatements(text) {
  const statements = [];
  let begin = 0;
  let tokens = [];
  let lastTwo = "";
  const end = (at) => {
    if (tokens.length > 0) statements.push(text.slice(begin, at).trim());
    begin = at + 1;
    tokens = [];
    lastTwo = "";
  };
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (IGNORED.test(token)) continue;
    const isWithin = TRIGGER.test(`${tokens.join(" ")} `) && lastTwo !== "; END";
    if (token === ";" && !isWithin) {
      end(index);
      continue;
    }
    const word = token.toUpperCase();
    if (tokens.length < FIRST_TOKENS) tokens.push(word);
    lastTwo = `${lastTwo.split(" ").at(-1)} ${word}`;
  }
  end(text.length);
  return statements;
}

/**
 * Parses JSON, keeping numbers that JavaScript could round as their source text.
 * @param {string} json
 */
export function parseExactly(json) {
  return JSON.parse(json, (_key, value, context) => {
    const isExact = typeof value !== "number" || Number.isSafeInteger(value);
    // Older browsers do not provide the source text.
    return isExact ? value : context?.source ?? value;
  });
}

/**
 * Formats a column value for display, and classifies it.
 * @param {unknown} value Blobs are arrays of bytes.
 * @returns {{ text: string, kind: "null" | "blob" | "number" | "text" }}
 */
export function showValue(value, type) {
  if (value === null) return { text: "NULL", kind: "null" };
  if (Array.isArray(value)) return { text: showBlob(value), kind: "blob" };
  const isNumber = typeof value === "number" || type === "integer" || type === "real";
  return { text: String(value), kind: isNumber ? "number" : "text" };
}

function showBlob(bytes) {
  const shown = bytes.slice(0, BLOB_BYTES_SHOWN);
  const hex = shown.map((byte) => byte.toString(16).padStart(2, "0")).join("");
  return bytes.length > shown.length ? `x'${hex}…' (${bytes.length} bytes)` : `x'${hex}'`;
}

/**
 * Quotes any name as an SQL identifier.
 * @param {string} name
 */
export function quoteName(name) {
  return `"${name.replaceAll('"', '""')}"`;
}
