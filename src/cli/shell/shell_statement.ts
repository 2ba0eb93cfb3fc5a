/**
 * Assembles a statement from input lines. Like rqlite's shell, this shell also runs a complete
 * statement that lacks a semicolon, so one line alone does not show where a statement ends:
 * `DELETE FROM t` may get its WHERE clause on the next line, and a line inside a trigger, comment
 * or string literal may look like a statement without being one.
 *
 * No I/O. Cases that need a real parser are left to the node, which reports "incomplete input".
 */
import { StatementTracker } from "../../base/sql_text/statements.ts";
import { allTokensOf, isIgnored, nextToken, type Token } from "../../base/sql_text/tokenizer.ts";

/** The keywords that can follow the common table expressions of a WITH clause. */
const VERB_AFTER_WITH = /^(SELECT|VALUES|INSERT|REPLACE|UPDATE|DELETE)$/;
const EXPLAIN_PREFIX = /^(EXPLAIN|QUERY|PLAN)$/;

/** A line that starts with one of these, or with a dot command, is no continuation. */
const STARTS_STATEMENT =
  /^(ALTER|ANALYZE|ATTACH|BEGIN|COMMIT|CREATE|DELETE|DETACH|DROP|END|EXIT|EXPLAIN|INSERT|PRAGMA|QUIT|REINDEX|RELEASE|REPLACE|ROLLBACK|SAVEPOINT|SELECT|UPDATE|VACUUM|WITH)$/;
const DOT_COMMAND = /^\.[a-z]/i;

/** One of the statements that were entered together. */
export interface StatementPart {
  /** From its first keyword to its semicolon. */
  readonly sql: string;
  /** Where it starts in `ShellStatement.source`. */
  readonly offset: number;
  /** Whether it is a SELECT, VALUES or EXPLAIN. */
  readonly isQuery: boolean;
}

/** A statement at `[from, to)` in `ShellStatement.source`, as far as it has been read. */
interface Part {
  readonly from: number;
  to?: number;
  readonly isExplain: boolean;
  /** The keyword that says what it does, after any EXPLAIN and WITH clause. */
  verb?: string;
  /** Set inside a WITH clause that precedes the verb: the number of open parentheses. */
  withDepth?: number;
}

/** Accumulates lines until `isDone` returns true. */
export class ShellStatement {
  readonly #lines: string[] = [];
  readonly #tracker = new StatementTracker();
  /** Opening delimiter of the string, identifier or comment that is still open; "" for none. */
  #opening = "";
  /** The key of the last token; "" before the first. */
  #lastKey = "";
  #hasTerminator = false;
  readonly #parts: Part[] = [];
  /** The last of `#parts`, until its semicolon. */
  #current: Part | undefined;
  /** Where the current line starts in `source`. */
  #lineOffset = 0;

  /** The accumulated text, with its original line breaks. */
  get text(): string {
    return this.source.trim();
  }

  /** Like `text`, but not trimmed. */
  get source(): string {
    return this.#lines.join("\n");
  }

  get lineCount(): number {
    return this.#lines.length;
  }

  get parts(): readonly StatementPart[] {
    const { source } = this;
    return this.#parts.map((part) => ({
      sql: source.slice(part.from, part.to).trimEnd(),
      offset: part.from,
      isQuery: isQuery(part),
    }));
  }

  /** Whether the text contains only comments and whitespace. */
  get isEmpty(): boolean {
    return this.#opening === "" && this.#lastKey === "";
  }

  /** Whether tokens follow the last semicolon, so that the next line may be a continuation. */
  get mayContinue(): boolean {
    return this.#current !== undefined;
  }

  /** Whether it has anything but SELECT, VALUES and EXPLAIN. Unknown statements count as writes. */
  get mayWrite(): boolean {
    return !this.#parts.every(isQuery);
  }

  /** Whether the text contains a terminated statement, which must not be executed twice. */
  get hasTerminator(): boolean {
    return this.#hasTerminator;
  }

  /** The text after the last terminated statement, as a statement of its own. */
  rest(): ShellStatement {
    const rest = new ShellStatement();
    for (const line of this.source.slice(this.#current?.from).split("\n")) rest.add(line);
    return rest;
  }

  /** The CR of a CRLF is dropped, except inside a string literal, where it is data. */
  add(line: string): void {
    this.#scan(line);
    const kept = this.#opening === "'" ? line : line.replace(/\r$/, "");
    this.#lines.push(kept);
    this.#lineOffset += kept.length + 1;
  }

  /** @param nextLine the next line, if it is already available. */
  isDone(nextLine: string | undefined): boolean {
    if (this.#opening !== "" || !this.#tracker.mayEnd) return false;
    if (this.#current === undefined || nextLine === undefined) return true;
    // A DELETE on the next line would otherwise run without its EXPLAIN or WITH clause.
    const { verb, withDepth } = this.#current;
    const mayPrecedeVerb = withDepth === undefined || (withDepth === 0 && this.#lastKey === ")");
    if (verb === undefined && mayPrecedeVerb) return false;
    const first = nextToken(nextLine, 0);
    if (first === undefined) return false;
    return STARTS_STATEMENT.test(first.key) || DOT_COMMAND.test(nextLine.slice(first.from));
  }

  /** An open token continues from its delimiter alone, so that no line is scanned twice. */
  #scan(line: string): void {
    const prefix = this.#opening === "" ? "" : `${this.#opening}\n`;
    const text = `${prefix}${line}\n`;
    this.#opening = "";
    for (const token of allTokensOf(text)) {
      const { kind, key, from, to } = token;
      // Apart from whitespace, only an unclosed token includes the final line break.
      if (to === text.length && kind !== "space") {
        this.#opening = kind === "comment" ? "/*" : kind === "blob" ? "'" : key;
      }
      if (isIgnored(kind) || from < prefix.length) continue;
      this.#addToken(text, token, this.#lineOffset + from - prefix.length);
    }
  }

  #addToken(text: string, { key, from, to }: Token, offset: number): void {
    this.#lastKey = key;
    if (this.#tracker.add(text, from, to)) {
      if (this.#current !== undefined) this.#current.to = offset + 1;
      this.#current = undefined;
      this.#hasTerminator = true;
      return;
    }
    if (this.#current === undefined) {
      this.#current = { from: offset, isExplain: key === "EXPLAIN" };
      this.#parts.push(this.#current);
    }
    if (this.#current.verb === undefined) findVerb(this.#current, key);
  }
}

/** Reads one token of a statement whose verb is not known yet. */
function findVerb(part: Part, key: string): void {
  if (part.withDepth === undefined) {
    if (key === "WITH") part.withDepth = 0;
    else if (!part.isExplain || !EXPLAIN_PREFIX.test(key)) part.verb = key;
  } else if (key === "(" || key === ")") part.withDepth += key === "(" ? 1 : -1;
  else if (part.withDepth === 0 && VERB_AFTER_WITH.test(key)) part.verb = key;
}

function isQuery({ isExplain, verb }: Part): boolean {
  return isExplain || verb === "SELECT" || verb === "VALUES";
}
