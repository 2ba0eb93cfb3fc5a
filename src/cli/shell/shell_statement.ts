/**
 * A statement that is given line by line. Like rqlite's shell, this one runs a line that is a whole statement
 * without a semicolon too. So a line alone does not say whether it is the end: `DELETE FROM t` has no WHERE yet
 * where the next line has it, and a line inside a trigger, a comment or a text is no statement, though it may look like one.
 * Pure. What only a parser knows is left to the node, which says "incomplete input".
 */

/** Opens a text, a name or a comment, and what closes it. */
const CLOSING: ReadonlyMap<string, string> = new Map([
  ["'", "'"],
  ['"', '"'],
  ["`", "`"],
  ["[", "]"],
  ["/*", "*/"],
]);
/** Before a word, a byte order mark is a blank, as it is to SQLite. */
const TOKEN = /--.*|\/\*|['"`[;]|(?!\ufeff)[\w$\u0080-\uffff]+|[^\s\w]/g;
const TRIGGER = /^(explain (query plan )?)?create (temp |temporary )?trigger /;
const TRANSACTION_CONTROL = /^(begin|commit|end|rollback|savepoint|release)$/;
/** Words at the beginning that tell a trigger from other statements. */
const FIRST_WORDS_MAX = 6;

/** The keywords that can follow the common table expressions of a WITH clause. */
const VERB_AFTER_WITH = /^(select|values|insert|replace|update|delete)$/;
const EXPLAIN_PREFIX = /^explain (query (plan )?)?$/;
const READ_ONLY = /^(select|values|explain|;)$/;

/** Lines that do not go on with a statement: they begin one, or are for the shell. */
const BEGINS_ANEW =
  /^\s*(?:\.[a-z]|(?:alter|analyze|attach|begin|commit|create|delete|detach|drop|end|exit|explain|insert|pragma|quit|reindex|release|replace|rollback|savepoint|select|update|vacuum|with)\b)/i;
const LEADING_COMMENTS = /\s*\/\*.*?\*\//gy;

/** Takes lines until `isDone`. */
export class ShellStatement {
  readonly #lines: string[] = [];
  /** Closes the text, name or comment that the last line left open; "" for none. */
  #closing = "";
  /** Of the statement that the last semicolon left open, in lower case, each followed by a blank. */
  #firstWords = "";
  #firstWordCount = 0;
  /** The last two tokens: a trigger ends with `; END`. */
  #last: readonly [string, string] = ["", ""];
  #endCount = 0;
  /** The first word of each statement in it, in lower case. */
  readonly #keywords: string[] = [];
  /** Set inside a WITH clause that precedes a statement's verb: the number of open parentheses. */
  #withDepth: number | undefined;
  #mayWrite = false;

  /** With its lines as they came. */
  get text(): string {
    return this.#lines.join("\n").trim();
  }

  /** Whether there is nothing but comments and blanks. */
  get isEmpty(): boolean {
    return this.#closing === "" && this.#last[1] === "";
  }

  /** Whether something stands behind its last semicolon, so that the next line may belong to it. */
  get mayGoOn(): boolean {
    return this.#firstWords !== "";
  }

  /** Whether it holds anything but SELECT, VALUES and EXPLAIN. Unknown statements count as writes. */
  get mayWrite(): boolean {
    return this.#mayWrite || this.#withDepth !== undefined;
  }

  /** Whether a semicolon has ended a part of it, which must not run twice. */
  get hasEnds(): boolean {
    return this.#endCount > 0;
  }

  /** Its first word, if it is nothing but one BEGIN, COMMIT or the like. */
  get transactionControl(): string | undefined {
    const [keyword = ""] = this.#keywords;
    return this.#keywords.length === 1 && TRANSACTION_CONTROL.test(keyword) ? keyword : undefined;
  }

  add(line: string): void {
    this.#lines.push(line);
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
      this.#take(token);
    }
  }

  /** @param following the next line, where it is known already. */
  isDone(following: string | undefined): boolean {
    if (this.#closing !== "") return false;
    if (!this.mayGoOn) return true;
    const [before, last] = this.#last;
    if (this.#isTrigger() && !(before === ";" && last === "end")) return false;
    if (following === undefined) return true;
    // A DELETE on the next line would otherwise run without its EXPLAIN or WITH clause.
    if (EXPLAIN_PREFIX.test(this.#firstWords) || (this.#withDepth === 0 && last === ")")) {
      return false;
    }
    return BEGINS_ANEW.test(following.replace(LEADING_COMMENTS, ""));
  }

  #take(token: string): void {
    if (token.startsWith("--")) return;
    this.#closing = CLOSING.get(token) ?? "";
    if (token === "/*") return;
    const word = token.toLowerCase();
    const isEnd = word === ";" &&
      (!this.#isTrigger() || (this.#last[0] === ";" && this.#last[1] === "end"));
    this.#last = [this.#last[1], word];
    this.#classify(word);
    if (isEnd) {
      this.#withDepth = undefined;
      this.#endCount += 1;
      this.#firstWords = "";
      this.#firstWordCount = 0;
    } else if (this.#firstWordCount < FIRST_WORDS_MAX) {
      if (this.#firstWordCount === 0) this.#keywords.push(word);
      this.#firstWords += `${word} `;
      this.#firstWordCount += 1;
    }
  }

  /** Finds the verb of the current statement. Called before `word` is added to `#firstWords`. */
  #classify(word: string): void {
    const isFirst = this.#firstWords === "";
    if (word === "with" && (isFirst || EXPLAIN_PREFIX.test(this.#firstWords))) {
      this.#withDepth = 0;
    } else if (this.#withDepth === undefined) {
      this.#mayWrite ||= isFirst && !READ_ONLY.test(word);
    } else if (word === "(" || word === ")") {
      this.#withDepth += word === "(" ? 1 : -1;
    } else if (this.#withDepth === 0 && VERB_AFTER_WITH.test(word)) {
      this.#withDepth = undefined;
      this.#mayWrite ||= !READ_ONLY.test(word) && !this.#firstWords.startsWith("explain ");
    }
  }

  #isTrigger(): boolean {
    return TRIGGER.test(this.#firstWords);
  }
}
