/** A write in a history, as text and as JSON. Neither contains a control character. */
import type { Statement } from "../command/command.ts";
import { decodeCommand } from "../command/command_decoder.ts";
import { Real, type Value } from "../command/value.ts";
import type { TimedEntry } from "./segment.ts";
import { escapeControls, sanitizeText } from "../telemetry/log_text.ts";
import { undoComment, undoneIndexOf } from "./undo_mark.ts";
import { momentText } from "./moment.ts";

export const LOAD_TEXT = "-- load of a database file";

export interface ListedWrite {
  readonly index: number;
  readonly timeMs: number;
  /** Empty for the load of a database file. */
  readonly statements: readonly Statement[];
  readonly isLoad: boolean;
  /** Set if it is an undo. */
  readonly undoneIndex: number | undefined;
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
      undoneIndex: undefined,
      abortReason,
    };
  }
  const isLoad = command.options.loadedFile !== undefined;
  const statements = isLoad ? [] : command.statements;
  const key = command.retry?.kind === "key" ? command.retry.key : "";
  const undoneIndex = undoneIndexOf(statements.length === 1 ? statements[0]?.sql ?? "" : key);
  return { index: entry.index, timeMs: entry.timeMs, statements, isLoad, undoneIndex, abortReason };
}

/** One text per statement that contains `wanted`, which is in lower case. */
export function statementTexts(write: ListedWrite, wanted: string): readonly string[] {
  const has = (text: string): boolean => text.toLowerCase().includes(wanted);
  const undo = write.undoneIndex === undefined ? undefined : undoComment(write.undoneIndex);
  if (write.isLoad) return [undo === undefined ? LOAD_TEXT : `${undo}  ${LOAD_TEXT}`].filter(has);
  const end = write.abortReason === undefined
    ? ""
    : sanitizeText(`  -- aborted: ${write.abortReason}`);
  return write.statements.filter(({ sql, positional, named }) =>
    has(sql) ||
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

export function writeJson(write: ListedWrite, clusterId: string): string {
  const statements = write.statements.map(({ sql, positional, named }) => {
    const pairs = named.map(({ name, value }) => `${jsonText(name)}:${jsonOf(value)}`);
    return `{"sql":${jsonText(sql)},"parameters":[${positional.map(jsonOf).join()}],` +
      `"named_parameters":{${pairs.join()}}}`;
  });
  const aborted = write.abortReason === undefined
    ? ""
    : `,"aborted":${jsonText(write.abortReason)}`;
  return `{"cluster":"${clusterId}","index":${write.index},"time":"${momentText(write.timeMs)}",` +
    `"statements":[${statements.join()}]${write.isLoad ? ',"load":true' : ""}${aborted}}`;
}

function literalOf(value: Value): string {
  if (value === null) return "NULL";
  if (typeof value === "string") return `'${value.replaceAll("'", "''")}'`;
  if (value instanceof Uint8Array) return `x'${value.toHex()}'`;
  if (!(value instanceof Real)) return String(value);
  return String(value.value).replace(/^-?\d+$/, "$&.0").replace("Infinity", "9e999");
}

function jsonOf(value: Value): string {
  if (value === null || (value instanceof Real && Number.isNaN(value.value))) return "null";
  if (typeof value === "string") return jsonText(value);
  return value instanceof Uint8Array ? `{"base64":"${value.toBase64()}"}` : literalOf(value);
}

/** JSON.stringify leaves DEL, C1 controls and bidirectional overrides as they are. */
function jsonText(text: string): string {
  return JSON.stringify(text).replace(
    /[^ -~]/gu,
    (character) =>
      escapeControls(character) === character ? character : character.split("")
        .map((unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`).join(""),
  );
}
