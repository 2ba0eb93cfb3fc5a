/** A write in a history, as text and as JSON. Neither contains a control character. */
import { floatText } from "../../base/formats/sql_literals.ts";
import type { Statement } from "../../command/command.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { isHexText, Real, textOfHex, type Value } from "../../command/value.ts";
import { quotedEnd, tokensOf, unquote } from "../../base/sql_text/tokenizer.ts";
import { escapeControls, sanitizeText } from "../../base/telemetry/log_text.ts";
import { momentText } from "./moment.ts";
import type { TimedEntry } from "./segment.ts";
import { undoComment, type UndoneRange, undoneRangeOf } from "./undo_mark.ts";

export const LOAD_TEXT = "-- load of a database file";

export interface ListedWrite {
  readonly index: number;
  readonly timeMs: number;
  /** Empty for the load of a database file. */
  readonly statements: readonly Statement[];
  readonly isLoad: boolean;
  /** Set if it creates or drops its database. */
  readonly isOfCatalog?: boolean;
  /** Set if it is an undo. */
  readonly undone: UndoneRange | undefined;
  /** Its idempotency key, or "". */
  readonly key: string;
  /** Why the cluster aborted it, if it did. */
  readonly abortReason: string | undefined;
}

export function listedWrite(entry: TimedEntry, abortReason: string | undefined): ListedWrite {
  const command = decodeCommand(entry.payload);
  if (command.kind !== "execute") {
    const sql = `-- the database is ${command.kind === "drop_database" ? "dropped" : "created"}`;
    const isLoad = command.kind === "create_database" && command.replaces !== undefined;
    const statements = isLoad ? [] : [{ sql, positional: [], named: [] }];
    return {
      index: entry.index,
      timeMs: entry.timeMs,
      statements,
      isLoad,
      isOfCatalog: !isLoad,
      undone: undefined,
      key: "",
      abortReason,
    };
  }
  const isLoad = command.options.loadedFile !== undefined;
  const statements = isLoad ? [] : command.statements;
  const key = command.retry?.kind === "key" ? command.retry.key : "";
  const undone = undoneRangeOf(statements.length === 1 ? statements[0]?.sql ?? "" : key);
  return { index: entry.index, timeMs: entry.timeMs, statements, isLoad, undone, key, abortReason };
}

/** One text per statement that contains `wanted`, which is in lower case. Its SQL may be spelled otherwise. */
export function statementTexts(write: ListedWrite, wanted: string): readonly string[] {
  const has = (text: string): boolean => text.toLowerCase().includes(wanted);
  const undo = write.undone === undefined ? undefined : undoComment(write.undone);
  if (write.isLoad) return [undo === undefined ? LOAD_TEXT : `${undo}  ${LOAD_TEXT}`].filter(has);
  const end = write.abortReason === undefined
    ? ""
    : sanitizeText(`  -- aborted: ${write.abortReason}`);
  return write.statements.filter(({ sql, positional, named }) =>
    has(sql) || hasInAnySpelling(sql, wanted) ||
    [...positional, ...named.map(({ value }) => value)].some((value) =>
      has(typeof value === "string" ? value : literalOf(value))
    )
  ).map(({ sql, positional, named }) => {
    const values = [
      ...positional.map(literalOf),
      ...named.map(({ name, value }) => `${name}=${literalOf(value)}`),
    ];
    const parameters = values.length === 0 ? "" : `  -- ${sanitizeText(values.join(", "))}`;
    return sanitizeText(undo ?? sql.trim()) + parameters + end;
  });
}

/** An ORM sends `delete from "main"."orders"` for `DELETE FROM orders`. */
function hasInAnySpelling(sql: string, wanted: string): boolean {
  // Most SQL lacks one of the words, and need not be tokenized.
  const text = sql.toLowerCase();
  if (wanted.match(/\w+/g)?.every((word) => word === "main" || text.includes(word)) !== true) {
    return false;
  }
  const plain = plainSpelling(wanted);
  // A closing quote or a space ends the name, so "orders" does not find orders_archive.
  const [start, end] = [/^[\s"'`[]/.test(wanted) ? " " : "", /[\s"'`\]]$/.test(wanted) ? " " : ""];
  return plain !== "" && ` ${plainSpelling(text)} `.includes(start + plain + end);
}

/** The tokens with one space between them, and without quotes, comments and `main.`. */
function plainSpelling(sql: string): string {
  const words: string[] = [];
  for (const { kind, text, from } of tokensOf(sql)) {
    const isQuoted = kind === "quoted_name" || kind === "string";
    if (text === "." && words.at(-1) === "main") words.pop();
    else words.push(isQuoted && quotedEnd(sql, from) === undefined ? text.slice(1) : unquote(text));
  }
  return words.join(" ");
}

/** @param rows becomes the member of that name. */
export function writeJson(write: ListedWrite, clusterId: string, rows?: object | null): string {
  const statements = write.statements.map(({ sql, positional, named }) => {
    const pairs = named.map(({ name, value }) => `${jsonText(name)}:${jsonOf(value)}`);
    return `{"sql":${jsonText(sql)},"parameters":[${positional.map(jsonOf).join()}],` +
      `"named_parameters":{${pairs.join()}}}`;
  });
  const aborted = write.abortReason === undefined
    ? ""
    : `,"aborted":${jsonText(write.abortReason)}`;
  const counts = rows === undefined ? "" : `,"rows":${jsonText(rows)}`;
  return `{"cluster":"${clusterId}","index":${write.index},"time":"${momentText(write.timeMs)}",` +
    `"statements":[${statements.join()}]${write.isLoad ? ',"load":true' : ""}${aborted}${counts}}`;
}

function literalOf(value: Value): string {
  if (value === null) return "NULL";
  if (isHexText(value)) return literalOf(textOfHex(value));
  if (typeof value === "string") return `'${value.replaceAll("'", "''")}'`;
  if (value instanceof Uint8Array) return `x'${value.toHex()}'`;
  if (!(value instanceof Real)) return String(value);
  return Number.isNaN(value.value) ? "NaN" : floatText(value.value);
}

function jsonOf(value: Value): string {
  if (value === null || (value instanceof Real && Number.isNaN(value.value))) return "null";
  if (typeof value === "string") return jsonText(value);
  if (isHexText(value)) return jsonText(textOfHex(value));
  return value instanceof Uint8Array ? `{"base64":"${value.toBase64()}"}` : literalOf(value);
}

/** JSON.stringify leaves DEL, C1 controls and bidirectional overrides as they are. */
function jsonText(value: unknown): string {
  return JSON.stringify(value).replace(
    /[^ -~]/gu,
    (character) =>
      escapeControls(character) === character ? character : character.split("")
        .map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`).join(""),
  );
}
