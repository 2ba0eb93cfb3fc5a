/**
 * Assembles a statement from input lines. Like rqlite's shell, this shell also runs a complete
 * statement that lacks a semicolon, so one line alone does not show where a statement ends:
 * `DELETE FROM t` may get its WHERE clause on the next line, and a line inside a trigger, comment
 * or string literal may look like a statement without being one.
 *
 * No I/O. Cases that need a real parser are left to the node, which reports "incomplete input".
 */

/** Opening delimiters of strings, quoted identifiers and comments, with their closing ones. */
const CLOSING: ReadonlyMap<string, string> = new Map([
  ["'", "'"],
  ['"', '"'],
  ["`", "`"],
  ["[", "]"],
  ["/*", "*/"],
]);
/** As in SQLite, a byte order mark before a word counts as whitespace. */
const TOKEN = /--.*|\/\*|['"`[;]|(?!\ufeff)[\w$\u0080-\uffff]+|[^\s\w]/g;
const TRIGGER = /^(explain (query plan )?)?create (temp |temporary )?trigger /;
/** Number of leading words needed to recognize CREATE TRIGGER. */
const FIRST_WORDS_MAX = 6;

/** The keywords that can follow the common table expressions of a WITH clause. */
const VERB_AFTER_WITH = /^(select|values|insert|replace|update|delete)$/;
const EXPLAIN_PREFIX = /^explain (query (plan )?)?$/;
const READ_ONLY = /^(select|values|explain|;)$/;

/** Matches a line that starts a new statement or a shell command, and so is no continuation. */
const STARTS_NEW_STATEMENT =
  /^\s*(?:\.[a-z]|(?:alter|analyze|attach|begin|commit|create|delete|detach|drop|end|exit|explain|insert|pragma|quit|reindex|release|replace|rollback|savepoint|select|update|vacuum|with)\b)/i;
const LEADING_COMMENTS = /\s*\/\*.*?\*\//gy;

/** One of the statements that were entered together. */
export interface StatementPart {
  /** From its first keyword to its semicolon. */
  readonly sql: string;
  /** Where it starts in `ShellStatement.source`. */
  readonly offset: number;
  /** Whether it is a SELECT, VALUES or EXPLAIN. */
  readonly isQuery: boolean;
}

/** Accumulates lines until `isDone` returns true. */
export class ShellStatement {
  readonly #lines: string[] = [];
  /** Closing delimiter of the string, identifier or comment that is still open; "" for none. */
  #closing = "";
  /** Leading words after the last terminating semicolon, in lower case, each with a space after. */
  #firstWords = "";
  #firstWordCount = 0;
  /** The last two tokens: a trigger ends with `; END`. */
  #last: readonly [string, string] = ["", ""];
  #terminatorCount = 0;
  readonly #parts: { readonly from: number; to?: number; mayWrite: boolean }[] = [];
  /** Where the current line starts in `source`. */
  #lineOffset = 0;
  /** Set inside a WITH clause that precedes a statement's verb: the number of open parentheses. */
  #withDepth: number | undefined;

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
    return this.#parts.map(({ from, to, mayWrite }) => ({
      sql: source.slice(from, to).trimEnd(),
      offset: from,
      isQuery: !mayWrite,
    }));
  }

  /** Whether the text contains only comments and whitespace. */
  get isEmpty(): boolean {
    return this.#closing === "" && this.#last[1] === "";
  }

  /** Whether tokens follow the last semicolon, so that the next line may be a continuation. */
  get mayContinue(): boolean {
    return this.#firstWords !== "";
  }

  /** Whether it has anything but SELECT, VALUES and EXPLAIN. Unknown statements count as writes. */
  get mayWrite(): boolean {
    return this.#parts.some(({ mayWrite }) => mayWrite) || this.#withDepth !== undefined;
  }

  /** Whether the text contains a terminated statement, which must not be executed twice. */
  get hasTerminator(): boolean {
    return this.#terminatorCount > 0;
  }

  /** The CR of a CRLF is dropped, except inside a string literal, where it is data. */
  add(line: string): void {
    this.#scan(line);
    const kept = this.#closing === "'" ? line : line.replace(/\r$/, "");
    this.#lines.push(kept);
    this.#lineOffset += kept.length + 1;
  }

  #scan(line: string): void {
    for (let at = 0; at < line.length;) {
      if (this.#closing !== "") {
        const end = line.indexOf(this.#closing, at);
        if (end < 0) return;
        at = end + this.#closing.length;
        this.#closing = "";
        continue;
      }
      TOKEN.lastIndex = at;
      const token = TOKEN.exec(line)?.[0];
      if (token === undefined) return;
      at = TOKEN.lastIndex;
      this.#addToken(token, this.#lineOffset + at - token.length);
    }
  }

  /** @param nextLine the next line, if it is already available. */
  isDone(nextLine: string | undefined): boolean {
    if (this.#closing !== "") return false;
    if (!this.mayContinue) return true;
    const [before, last] = this.#last;
    if (this.#isTrigger() && !(before === ";" && last === "end")) return false;
    if (nextLine === undefined) return true;
    // A DELETE on the next line would otherwise run without its EXPLAIN or WITH clause.
    if (EXPLAIN_PREFIX.test(this.#firstWords) || (this.#withDepth === 0 && last === ")")) {
      return false;
    }
    return STARTS_NEW_STATEMENT.test(nextLine.replace(LEADING_COMMENTS, ""));
  }

  #addToken(token: string, offset: number): void {
    if (token.startsWith("--")) return;
    this.#closing = CLOSING.get(token) ?? "";
    if (token === "/*") return;
    const word = token.toLowerCase();
    const isEnd = word === ";" &&
      (!this.#isTrigger() || (this.#last[0] === ";" && this.#last[1] === "end"));
    this.#last = [this.#last[1], word];
    if (!isEnd && !this.mayContinue) this.#parts.push({ from: offset, mayWrite: false });
    const part = this.#parts.at(-1);
    if (this.#isWriteVerb(word) && part !== undefined) part.mayWrite = true;
    if (isEnd) {
      if (part !== undefined) part.to ??= offset + 1;
      this.#withDepth = undefined;
      this.#terminatorCount += 1;
      this.#firstWords = "";
      this.#firstWordCount = 0;
    } else if (this.#firstWordCount < FIRST_WORDS_MAX) {
      this.#firstWords += `${word} `;
      this.#firstWordCount += 1;
    }
  }

  /** Finds the verb of the current statement. Called before `word` is added to `#firstWords`. */
  #isWriteVerb(word: string): boolean {
    const isFirst = this.#firstWords === "";
    if (word === "with" && (isFirst || EXPLAIN_PREFIX.test(this.#firstWords))) {
      this.#withDepth = 0;
    } else if (this.#withDepth === undefined) {
      return isFirst && !READ_ONLY.test(word);
    } else if (word === "(" || word === ")") {
      this.#withDepth += word === "(" ? 1 : -1;
    } else if (this.#withDepth === 0 && VERB_AFTER_WITH.test(word)) {
      this.#withDepth = undefined;
      return !READ_ONLY.test(word) && !this.#firstWords.startsWith("explain ");
    }
    return false;
  }

  #isTrigger(): boolean {
    return TRIGGER.test(this.#firstWords);
  }
}
