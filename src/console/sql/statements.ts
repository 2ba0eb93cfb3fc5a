/** Splits SQL into statements, and builds SQL from names and values. */

/** A string, quoted name, comment, semicolon, word, whitespace, or any other single character. */
const TOKEN =
  /'[^']*'?|"[^"]*"?|`[^`]*`?|\[[^\]]*\]?|--[^\n]*|\/\*.*?(?:\*\/|$)|;|[\w$\u0080-\uffff]+|\s+|./gs;
const IGNORED = /^(?:\s|--|\/\*)/;
const TRIGGER = /^(?:EXPLAIN (?:QUERY PLAN )?)?CREATE (?:TEMP |TEMPORARY )?TRIGGER /;
/** The number of leading tokens needed to recognize CREATE TRIGGER. */
const FIRST_TOKENS = 7;

export interface Statement {
  /** From its first token to its last, without the semicolon. */
  readonly sql: string;
  /** Its first tokens in upper case, separated by spaces. */
  readonly head: string;
}

/** Semicolons inside a trigger do not split it; a trigger ends with `; END;`. */
export function splitStatements(text: string): Statement[] {
  const statements: Statement[] = [];
  let [from, to] = [0, 0];
  let tokens: string[] = [];
  let lastTwo: readonly [string, string] = ["", ""];
  const end = (): void => {
    if (tokens.length > 0) statements.push({ sql: text.slice(from, to), head: tokens.join(" ") });
    tokens = [];
  };
  for (const { 0: token, index } of text.matchAll(TOKEN)) {
    if (IGNORED.test(token)) continue;
    if (token === ";" && (!TRIGGER.test(`${tokens.join(" ")} `) || lastTwo.join() === ";,END")) {
      end();
      continue;
    }
    const word = token.toUpperCase();
    if (tokens.length === 0) from = index;
    if (tokens.length < FIRST_TOKENS) tokens.push(word);
    to = index + token.length;
    lastTwo = [lastTwo[1], word];
  }
  end();
  return statements;
}

export function quoteText(text: string): string {
  // A NUL would end the statement.
  return text.split("\0").map((part) => `'${part.replaceAll("'", "''")}'`).join(" || char(0) || ");
}
