/** Random tables survive `.export` and `.import` in each format, through a real node. */
import { deepStrictEqual, doesNotMatch, match, ok } from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as fc from "fast-check";
import { foldName } from "../../../src/base/names/same_name.ts";
import { quoteName } from "../../../src/base/names/quote_name.ts";
import { assertProperty } from "../../../src/base/testing/property.ts";
import { createClient } from "../../../src/tools/client/node_client.ts";
import { runDotCommand } from "../../../src/cli/shell/shell_commands.ts";
import { ShellSession } from "../../../src/cli/shell/shell_session.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { startNode } from "../../support/process.ts";

const TABLE_COUNT = 25;

/** Pieces of text that an importer or a spreadsheet could take for something else. */
const PIECES = [
  ...[
    "",
    " ",
    "'",
    '"',
    ",",
    ";",
    "|",
    "\t",
    "\r",
    "\n",
    "\r\n",
    "\\",
    "\ufeff",
    "=",
    "+55 11",
    "-",
  ],
  ...[
    "@",
    "1",
    "007",
    "1.0",
    ".5",
    "1,5",
    "9e999",
    "NA",
    "NULL",
    "x'00'",
    "a",
    "A",
    "é😀",
    "sep=;",
  ],
  ...["{", "}", "[", "]", "__proto__", '{"$base64":true,"encoded":"AA=="}', "column1", "a_2"],
];

const name = fc.array(fc.constantFrom(...PIECES), { maxLength: 3 }).map((each) => each.join(""));

/** Parameters in the JSON form of libSQL. */
const VALUES = {
  TEXT: fc.oneof(name, name, fc.string({ unit: "binary" }), fc.constant("a\0b"))
    .map((value) => ({ type: "text", value })),
  INTEGER: fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n })
    .map((value) => ({ type: "integer", value: String(value) })),
  // JSON has no infinity, so the INSERT makes one of 1e308.
  REAL: fc.oneof(
    fc.double({ noNaN: true, noDefaultInfinity: true }),
    fc.constantFrom(1, 1e15, 1e21, 1e308, -1e308),
  ).map((value) => ({ type: "float", value })),
  BLOB: fc.uint8Array().map((bytes) => ({
    type: "blob",
    base64: Buffer.from(bytes).toString("base64"),
  })),
};

const table = fc.uniqueArray(
  fc.record({
    name: fc.oneof(name, fc.constantFrom("id", "b", "c")),
    type: fc.constantFrom("", "TEXT", "INTEGER", "REAL", "BLOB", "DATETIME", "BOOLEAN"),
    kinds: fc.subarray(Object.values<fc.Arbitrary<object>>(VALUES)),
  }),
  { minLength: 1, maxLength: 4, selector: (column) => foldName(column.name) },
).chain((columns) =>
  fc.record({
    definitions: fc.constant(columns.map(({ name, type }) => `${quoteName(name)} ${type}`)),
    rows: fc.array(
      fc.tuple(
        ...columns.map(({ kinds }) => fc.oneof(fc.constant({ type: "null" }), ...kinds, ...kinds)),
      ),
    ),
  })
);

function placeholder(parameter: object): string {
  const isInfinite = "value" in parameter &&
    [1e308, -1e308].some((each) => each === parameter.value);
  return isInfinite ? "? * 10" : "?";
}

/** @returns the column names and rows of the last statement, with their types. */
async function run(url: string, statements: readonly object[]) {
  const requests = statements.map((stmt) => ({ type: "execute", stmt }));
  const body = JSON.stringify({ requests });
  const response = await fetch(`${url}/v3/pipeline?infinity`, { method: "POST", body });
  const { results } = await response.json();
  for (const result of results) ok(result.type === "ok", JSON.stringify(result));
  const { cols, rows } = results.at(-1).response.result;
  return { names: cols.map((each: { name: string }) => each.name), rows };
}

Deno.test("random tables are equal in value and type after .export and .import", async (test) => {
  using folder = new TemporaryFolder();
  await using node = await startNode();
  const client = createClient({
    ...{ origins: [node.url], prefix: "/", authorization: undefined, timeoutMs: 0 },
    ...{ isUnverified: false, caFile: undefined, certificateFile: undefined, keyFile: undefined },
  });
  if (typeof client === "string") throw new Error(client);
  let output = "";
  const print = (text: string): void => void (output += text);
  const session = new ShellSession({
    ...{ client, runDotCommand, bails: false, isInteractive: false },
    output: { print, printError: print, appendFile: print },
  });
  const shell = async (line: string): Promise<string> => {
    output = "";
    await session.runLine(line);
    return output;
  };
  const contents = (name: string) => run(node.url, [{ sql: `SELECT * FROM ${name}` }]);

  for (const format of ["csv", "tsv", "json", "jsonl"]) {
    const file = folder.file(`t.${format}`);
    const property = fc.property(table, async ({ definitions, rows }) => {
      await run(node.url, [
        ...["source", "existing", "created"].map((each) => ({
          sql: `DROP TABLE IF EXISTS ${each}`,
        })),
        ...["source", "existing"].map((each) => ({ sql: `CREATE TABLE ${each}(${definitions})` })),
        ...rows.map((args) => ({
          sql: `INSERT INTO source VALUES(${args.map(placeholder)})`,
          args,
        })),
      ]);
      const expected = await contents("source");
      const withText = definitions.filter((definition, at) =>
        /(INTEGER|REAL|BOOLEAN)$/.test(definition) &&
        expected.rows.some((row: { type: string }[]) => row[at]?.type === "text")
      );
      match(await shell(`.export ${file} source`), new RegExp(`^exported ${rows.length} row`));
      for (const target of ["existing", "created"]) {
        const report = await shell(`.import ${file} ${target}`);
        if (target === "created" && rows.length === 0 && format.startsWith("json")) {
          return match(report, /it has no rows, and so no columns; create the table first/);
        }
        doesNotMatch(report, /^(ERR!|note:(?![^\n]* though the table declares))/m);
        const noted = report.match(/though the table declares (INTEGER|REAL|BOOLEAN)/g) ?? [];
        deepStrictEqual(noted.length, target === "existing" ? withText.length : 0, report);
        deepStrictEqual(await contents(target), expected);
      }
    });
    await test.step(format, () => assertProperty(property, { numRuns: TABLE_COUNT }));
  }
});
