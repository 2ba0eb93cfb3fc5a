/** Tells in an error message on which line of a script the failed statement begins. */
import { skipBlank } from "../../../base/sql_text/statements.ts";

const NEWLINE = 0x0a;
const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** The line, from 1, of the first statement at or after byte `from`. */
export function lineOfStatement(script: Uint8Array, from: number): number {
  let line = 1;
  for (
    let at = script.indexOf(NEWLINE);
    at >= 0 && at < from;
    at = script.indexOf(NEWLINE, at + 1)
  ) {
    line++;
  }
  const rest = UTF8.decode(script.subarray(from));
  return line + rest.slice(0, skipBlank(rest)).split("\n").length - 1;
}
