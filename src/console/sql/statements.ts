/** Splits SQL into statements. */
import { firstTokens, nextStatement, skipBlank } from "../../base/sql_text/statements.ts";
import { tokensOf } from "../../base/sql_text/tokenizer.ts";

/** Enough to tell ROLLBACK TRANSACTION from a rollback to a savepoint, and EXPLAIN QUERY PLAN. */
const HEAD_TOKENS = 3;

export interface Statement {
  /** From its first token to its last, without the semicolon. */
  readonly sql: string;
  /** Its first tokens in upper case, separated by spaces. */
  readonly head: string;
}

export function splitStatements(text: string): Statement[] {
  const statements: Statement[] = [];
  for (let at = skipBlank(text), next = at; at < text.length; at = next) {
    next = nextStatement(text, at);
    const source = text.slice(at, next);
    let end = 0;
    for (const { key, to } of tokensOf(source)) if (key !== ";") end = to;
    const head = firstTokens(source, HEAD_TOKENS).map(({ key }) => key).join(" ");
    statements.push({ sql: source.slice(0, end), head });
  }
  return statements;
}
