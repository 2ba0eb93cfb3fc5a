/**
 * Counts the rows that ON DELETE actions change during one migration. A table is counted before a
 * statement that may set off its action, and again before the file itself next writes to it, so the
 * file's own changes are left out. Rows are only counted, never compared. A loss to a DROP TABLE fails
 * the file: that is how a rebuild of a parent table empties its children.
 */
import { plural } from "../../../base/messages/plural.ts";
import { firstKeyword } from "../../../base/sql_text/statements.ts";
import { unquote } from "../../../base/sql_text/tokenizer.ts";
import type { MigrationStatement } from "../migration_script.ts";
import { MigrationError, type MigrationStream } from "../migration_stream.ts";
import {
  canCount,
  countRows,
  type DeleteAction,
  readDeleteActions,
  type RowCounts,
} from "./delete_actions.ts";
import type { Cascades } from "./key_modes.ts";
import { KeyScope } from "./key_scope.ts";
import { definitionTokens, nameAt, plainInsertOf, writesOf } from "./table_writes.ts";

/** Statements between two counts of a table. */
interface Span {
  readonly action: DeleteAction;
  readonly before: RowCounts;
  /** Of those that may set off the action. */
  readonly lines: number[];
  /** Whether one of them is a DROP TABLE. */
  readonly isDrop: boolean;
}

interface Loss extends Omit<Span, "isDrop"> {
  /** All that the table has had since, the latest first. */
  readonly names: string[];
  count: number;
  /** The part of `count` that statements other than DROP TABLE have caused. */
  intendedCount: number;
  isUpperBound: boolean;
  /** Whether the file has since filled the table from another. */
  isRefilled: boolean;
  /** Whether the file has since read the table, so that the loss may outlive it. */
  isCopied: boolean;
}

/** The tables of a statement, in lower case. */
interface TableUse {
  readonly written: readonly string[];
  readonly read: readonly string[];
  readonly newName?: string;
  readonly isDrop?: boolean;
}

export class KeyLosses {
  readonly #stream: MigrationStream;
  readonly #cascades: Cascades;
  /** Both by effect and table. */
  readonly #spans = new Map<string, Span>();
  readonly #losses = new Map<string, Loss>();

  constructor(stream: MigrationStream, cascades: Cascades) {
    this.#stream = stream;
    this.#cascades = cascades;
  }

  /** Call before each batch runs. @throws {ClientError} */
  async before(batch: readonly MigrationStatement[]): Promise<void> {
    const acting = batch.filter((each) => this.#cascades.has(each));
    if (acting.length + this.#spans.size + this.#losses.size === 0) return;
    const uses = batch.map(({ sql }) => tableUseOf(sql));
    const written = new Set(uses.flatMap((use) => use.written));
    await this.#endSpans((table, span) =>
      written.has(table) || span.isDrop && acting.length > 0 ||
      uses.some(({ read, isDrop }) => isDrop || read.includes(table))
    );
    for (const loss of this.#losses.values()) for (const use of uses) follow(loss, use);
    if (acting.length === 0) return;
    const isDrop = acting.some(({ sql }) => firstKeyword(sql) === "DROP");
    const isReached = await new KeyScope(acting).read(this.#stream);
    for (const action of await readDeleteActions(this.#stream)) {
      const { child, parent, effect } = action;
      if (!isReached(parent) || !isReached(child) || written.has(child.toLowerCase())) continue;
      const key = `${effect} ${child}`;
      const span = this.#spans.get(key) ??
        { action, before: await countRows(this.#stream, action, child), lines: [], isDrop };
      span.lines.push(...acting.map(({ line }) => line));
      this.#spans.set(key, span);
    }
  }

  /** Call after the last batch. Leaves out the rows that were put back. @throws {ClientError} */
  async describe(path: string, keysOffFlags: string): Promise<string[]> {
    await this.#endSpans(() => true);
    const notes: string[] = [];
    let hasDropLoss = false;
    for (const loss of this.#losses.values()) {
      const { table, count } = await this.#remainderOf(loss);
      if (count <= 0) continue;
      const lines = [...new Set([loss.lines[0], loss.lines.at(-1)])].join("-");
      const rows = `${loss.isUpperBound ? "up to " : ""}${plural(count, "row")}`;
      const text =
        `${path}:${lines}: foreign key actions ${loss.action.effect} ${rows} of ${table}`;
      hasDropLoss ||= count > loss.intendedCount;
      notes.push(text);
    }
    if (hasDropLoss) {
      // With keys off, a file that puts rows back would add them a second time.
      const keep = this.#losses.values().some(({ isRefilled }) => isRefilled)
        ? "have the file save all of them before the DROP TABLE and put them back"
        : `apply the file with ${keysOffFlags}`;
      throw new MigrationError(
        `${
          [...new Set(notes)].join("; ")
        }. The file was rolled back, because a DROP TABLE caused that. ` +
          `To keep the rows, ${keep}; otherwise delete or update them in the file first`,
      );
    }
    // A table and the copy that replaces it may have lost the same rows.
    return [...new Set(notes)];
  }

  async #endSpans(isEnded: (table: string, span: Span) => boolean): Promise<void> {
    for (const [key, span] of this.#spans) {
      const { action, before } = span;
      if (!isEnded(action.child.toLowerCase(), span)) continue;
      this.#spans.delete(key);
      const after = await countRows(this.#stream, action, action.child);
      const count = changedCount(span, after);
      if (count <= 0) continue;
      const loss: Loss = this.#losses.get(key) ?? {
        ...{ action, before, lines: [], names: [action.child], count: 0, intendedCount: 0 },
        ...{ isUpperBound: false, isRefilled: false, isCopied: false },
      };
      loss.lines.push(...span.lines.slice(0, 1), ...span.lines.slice(-1));
      loss.count += count;
      if (!span.isDrop) loss.intendedCount += count;
      // Another key has deleted rows, of which some may have been set already.
      loss.isUpperBound ||= action.columns.length > 0 && count > after.set - before.set;
      this.#losses.set(key, loss);
    }
  }

  async #remainderOf(loss: Loss): Promise<{ readonly table: string; readonly count: number }> {
    const { action, count } = loss;
    for (const table of loss.names) {
      if (!await canCount(this.#stream, loss.isRefilled ? action : { columns: [] }, table)) {
        continue;
      }
      if (!loss.isRefilled) return { table, count };
      const after = await countRows(this.#stream, action, table);
      return { table, count: Math.min(count, changedCount(loss, after)) };
    }
    return { table: action.child, count: loss.isCopied ? count : 0 };
  }
}

function changedCount(
  { action, before }: Pick<Span, "action" | "before">,
  after: RowCounts,
): number {
  return Math.min(before.intact - after.intact, action.columns.length > 0 ? after.set : Infinity);
}

function follow(loss: Loss, { written, read, newName }: TableUse): void {
  const isOwn = (table: string): boolean =>
    loss.names.some((name) => name.toLowerCase() === table.toLowerCase());
  loss.isCopied ||= read.some(isOwn);
  loss.isRefilled ||= newName === undefined
    ? written.some(isOwn) && !read.every(isOwn)
    : isOwn(newName);
  if (newName !== undefined && written.some(isOwn)) loss.names.unshift(newName);
}

function tableUseOf(sql: string): TableUse {
  const inserted = plainInsertOf(sql);
  if (inserted !== undefined) return { written: [inserted], read: [] };
  const tokens = definitionTokens(sql);
  const read = tokens.flatMap(({ key }, at) =>
    key === "JOIN" || key === "FROM" && tokens[at - 1]?.key !== "DELETE"
      ? [nameAt(tokens, at + 1).name]
      : []
  );
  if (tokens[1]?.key !== "TABLE") {
    return { written: writesOf(tokens).map(({ table }) => table), read };
  }
  const { name, end } = nameAt(tokens, 2);
  return tokens[end + 1]?.key === "TO"
    ? { written: [name], read, newName: unquote(tokens[end + 2]?.text ?? "") }
    : { written: [name], read, isDrop: tokens[0]?.key === "DROP" };
}
