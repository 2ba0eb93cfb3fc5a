/** What the SQL of the writes after the undone one tells, and their states do not. */
import { firstKeyword } from "../../sql_text/statements.ts";
import { tokensOf, unquote } from "../../sql_text/tokenizer.ts";
import { undoneIndexOf } from "../../history/undo_mark.ts";

const MAY_REMOVE_ROWS = /\b(?:DELETE|REPLACE|DROP)\b/i;

export interface LaterWrites {
  /** Whether the rows of any table without a key may have other rowids, as after a VACUUM. */
  mayRenumber: boolean;
  /** The names, in lower case, in all SQL that may remove rows. A new row may then get an old rowid. */
  readonly removingNames: Set<string>;
  /** The indexes of the writes for which an undo was submitted. It may have failed. */
  readonly undone: Set<number>;
}

export function noLaterWrites(): LaterWrites {
  return { mayRenumber: false, removingNames: new Set(), undone: new Set() };
}

/** Also takes the SQL of the schema, for its triggers, cascades and conflict clauses. */
export function noteSql(later: LaterWrites, sql: string): void {
  later.mayRenumber ||= firstKeyword(sql) === "VACUUM";
  const index = undoneIndexOf(sql);
  if (index !== undefined) later.undone.add(index);
  if (!MAY_REMOVE_ROWS.test(sql)) return;
  for (const { kind, text } of tokensOf(sql)) {
    if (kind === "word" || kind === "quoted_name") {
      later.removingNames.add(unquote(text).toLowerCase());
    }
  }
}
