/**
 * Selects the tables whose change events are sent: those whose name matches a regular expression.
 * The syntax is Go's (RE2), as in rqlite's settings file, and matching takes linear time. A
 * JavaScript expression can take hours on 50 characters, and any user who can create a table
 * controls those characters.
 */
import { RE2JS, RE2JSException } from "re2js";

/** Returns a predicate on table names. @throws {Error} if the pattern is invalid. */
export function tableFilter(pattern: string): (table: string) => boolean {
  const expression = RE2JS.compile(pattern);
  return (table) => expression.test(table);
}

/** Returns why a pattern is invalid, or undefined if it is valid. */
export function tableFilterError(pattern: string): string | undefined {
  try {
    RE2JS.compile(pattern);
    return undefined;
  } catch (error) {
    if (!(error instanceof RE2JSException)) throw error;
    return error.message;
  }
}
