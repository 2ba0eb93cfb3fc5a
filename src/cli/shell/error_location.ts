/**
 * Shows where an SQL error is. The API returns no offset, so this searches the statement for the
 * token that SQLite's message names.
 */
import stringWidth from "string-width";
import { escapeControls } from "../../base/telemetry/log_text.ts";
import { tokensOf, unquote } from "../../base/sql_text/tokenizer.ts";

const SYNTAX_ERROR = /^near "([^]*)": syntax error$|^unrecognized token: "([^]*)"$/;
const UNKNOWN_NAME =
  /(?:^no such (?:table|column|function|index|view)|^ambiguous column name): (?:\S+\.)?(.+)$|has no column named (.+)$/s;

/** Characters shown on each side of the error. */
const CONTEXT_MAX = 60;

/**
 * Finds the offset of the error in `sql`; undefined if the message does not show it.
 * @param errorOf compiles a prefix of `sql` without running it, to tell equal tokens apart.
 */
export async function findErrorOffset(
  { sql, message }: { readonly sql: string; readonly message: string },
  errorOf: ((prefix: string) => Promise<string | undefined>) | undefined,
): Promise<number | undefined> {
  const syntax = SYNTAX_ERROR.exec(message);
  const [, first, second] = syntax ?? UNKNOWN_NAME.exec(message) ?? [];
  const wanted = first ?? second;
  if (wanted === undefined) return undefined;
  const offsets = tokensOf(sql)
    .filter(({ kind, text }) =>
      (syntax === null && kind === "quoted_name" ? unquote(text) : text) === wanted
    )
    .map(({ from }) => from).toArray();
  if (syntax === null || offsets.length < 2) return offsets[0];
  if (errorOf === undefined) return undefined;
  // Binary search for the shortest prefix that has the error.
  let [low, high] = [0, offsets.length - 1];
  while (low < high) {
    const middle = (low + high) >> 1;
    const prefix = sql.slice(0, (offsets[middle] ?? 0) + wanted.length);
    if (await errorOf(prefix) === message) high = middle;
    else low = middle + 1;
  }
  return offsets[low];
}

/** Quotes the line of `text` that contains `offset`, with its number and optionally a caret. */
export function formatLocation(location: {
  readonly text: string;
  readonly offset: number;
  readonly hasCaret: boolean;
  /** The number of the first line of `text`. */
  readonly firstLine: number;
  readonly file: string | undefined;
}): string {
  const { text, offset, hasCaret, firstLine, file } = location;
  const linesBefore = text.slice(0, offset).split("\n");
  const head = linesBefore.at(-1) ?? "";
  const [tail = ""] = text.slice(offset).split(/\r?\n/, 1);
  const shown = (part: string): string => escapeControls(part.replaceAll("\t", " "));
  const label = `${file === undefined ? "" : `${file}, `}line ${
    firstLine + linesBefore.length - 1
  }`;
  const before = `  ${label}: ${head.length > CONTEXT_MAX ? "..." : ""}` +
    shown(head.slice(-CONTEXT_MAX).trimStart());
  const after = shown(tail.slice(0, CONTEXT_MAX)) + (tail.length > CONTEXT_MAX ? "..." : "");
  return `${before}${after}\n${hasCaret ? `${" ".repeat(stringWidth(before))}^\n` : ""}`;
}
