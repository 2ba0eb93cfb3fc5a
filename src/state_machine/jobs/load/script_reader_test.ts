import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import { ScriptReader } from "./script_reader.ts";

function readerOf(script: string | Uint8Array, stepBytes: number, max = 2 ** 30): ScriptReader {
  let rest = typeof script === "string" ? new TextEncoder().encode(script) : script;
  return new ScriptReader((target) => {
    const part = rest.subarray(0, Math.min(stepBytes, target.length));
    target.set(part);
    rest = rest.subarray(part.length);
    return part.length;
  }, max);
}

Deno.test("ScriptReader finds each statement and its line, wherever a read ends", () => {
  const statements = [
    [1, "SELECT 'a;''\n€', \"b;\", `c;`, [d;'], 4-1, 4/2;"],
    [4, " -- it's;\n/*/ ; ' **/\nSELECT 2;"],
    [
      5,
      "\n\ufeffcreate /**/ temp TRIGGER t AFTER INSERT ON x BEGIN\nSELECT CASE 1 WHEN 1 THEN 2 END; end ;",
    ],
    [6, "CREATE TABLE trigger_log(a);"],
    [7, "\nSELECT 3 -- no semicolon"],
  ] as const;
  const script = statements.map(([, sql]) => sql).join(" ;");
  for (const stepBytes of [1, 2, 3, 7, 1000]) {
    const reader = readerOf(script, stepBytes);
    const found: unknown[] = [];
    for (let sql = reader.next(); sql !== undefined; sql = reader.next()) {
      found.push([reader.line, sql]);
    }
    deepStrictEqual(found, statements);
    strictEqual(reader.doneBytes, new TextEncoder().encode(script).length);
  }
});

Deno.test("ScriptReader reads a statement longer than its buffer, up to the limit", () => {
  const long = `SELECT '${";".repeat(5_000_000)}';`;
  const reader = readerOf(`SELECT 1;${long}SELECT 2`, Infinity);
  deepStrictEqual(
    [reader.next(), reader.next() === long, reader.next()],
    [...["SELECT 1;", true, "SELECT 2"]],
  );
  throws(() => readerOf(long, Infinity, 2_000_000).next(), /longer than 2000000 bytes/);
});

Deno.test("ScriptReader names the line of a statement that is not UTF-8", () => {
  const reader = readerOf(Uint8Array.of(...new TextEncoder().encode("\n\nSELECT '"), 0xff), 100);
  throws(() => reader.next(), /not valid UTF-8/);
  strictEqual(reader.line, 3);
});
