import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { importScript } from "./import_script.ts";
import { ImportError, scanTableFile, type TableFile } from "./table_file.ts";

function scan(content: string | Uint8Array, chunkBytes = 1 << 20): Promise<TableFile> {
  const bytes = Buffer.from(content);
  function* chunks(): Generator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  }
  return scanTableFile({ name: "f", open: () => ReadableStream.from(chunks()) });
}

async function scriptOf(file: TableFile, existingColumns?: readonly string[]): Promise<string> {
  return (await Array.fromAsync(importScript(file, { table: 't"', existingColumns }))).join("");
}

function columnsOf({ columns }: TableFile): string {
  return columns.map(({ name, type }) => `${name} ${type}`).join(", ");
}

const PLAIN = 'zip,name,price\n01234,"Zoë, ""Z""",1.5\n99999,"a\nb",\n';
const SEMICOLONS = 'zip;name;price\r\n01234;"Zoë, ""Z""";1,5\r\n99999;"a\nb";\r\n';
const TABS = SEMICOLONS.replaceAll(";", "\t");

Deno.test("a table is the same however it was saved, and wherever its chunks end", async () => {
  const cases: readonly (readonly [string | Uint8Array, string])[] = [
    [PLAIN, "CSV"],
    [PLAIN.trimEnd(), "CSV"],
    [`\ufeff${PLAIN}`, "CSV"],
    [PLAIN.replace("\n", "\r\n"), "CSV"],
    [SEMICOLONS, "CSV with semicolons"],
    [SEMICOLONS.replaceAll("\r\n", "\r"), "CSV with semicolons"],
    [`\ufeffsep=;\r\n${SEMICOLONS}`, "CSV with semicolons"],
    [`\r\n${SEMICOLONS.replaceAll("\r\n", "\r\n;;\r\n\r\n")}`, "CSV with semicolons"],
    [SEMICOLONS.replace(/^(zip|\d)/gm, ";$1").replaceAll("\r", ";;\r"), "CSV with semicolons"],
    [`Orders, 2024\r\n${SEMICOLONS}`, "CSV with semicolons; 1 title line skipped"],
    [`Orders,,\nExported,today,\n,,\n${PLAIN}`, "CSV; 2 title lines skipped"],
    [Buffer.from(`\ufeff${TABS}`, "utf16le"), "TSV, UTF-16"],
    [Buffer.from(TABS, "utf16le"), "TSV, UTF-16"],
    [Buffer.from(`\ufeff${TABS}`, "utf16le").swap16(), "TSV, UTF-16"],
    [
      '{"zip":"01234","name":"Zoë, \\"Z\\"","price":1.5}\r\n\n{"name":"a\\nb","zip":"99999"}',
      "JSON lines",
    ],
  ];
  for (const [content, description] of cases) {
    for (const chunkBytes of [1, 7, 4096]) {
      const file = await scan(content, chunkBytes);
      deepStrictEqual([file.description, columnsOf(file), file.rowCount, file.sample], [
        description,
        "zip TEXT, name TEXT, price REAL",
        2,
        [["01234", 'Zoë, "Z"', 1.5], ["99999", "a\nb", null]],
      ], String(content));
    }
  }
});

Deno.test("a column is numeric only if none of its values loses anything", async () => {
  const types = {
    INTEGER: ["0 -7", "123456789012345"],
    REAL: ["1 2.50", "1,5 1,234", "0.30000000000000004", "1.5E+10 1e-05"],
    TEXT: [
      ...["1 01234", "1234567890123456", "+4912", "12E3", "1 x", "0.1234567890123456789"],
      ...["1,234 5", "1.234", "1,5 2.5", "1.234,5", "2024-01-02"],
    ],
  };
  for (const [type, columns] of Object.entries(types)) {
    for (const column of columns) {
      const file = await scan(`a;b\n${column.split(" ").map((each) => `x;${each}\n`).join("")}`);
      strictEqual(file.columns[1]?.type, type, column);
    }
  }
  strictEqual(columnsOf(await scan("a,b\n1.234,\n")), "a REAL, b TEXT");
});

Deno.test("the last row of a large file still decides a type", async () => {
  const file = await scan(`a,b\n${"12345,1\n".repeat(30_000)}01234,2\n`);
  deepStrictEqual([file.rowCount, file.sample.length, file.sample[0]], [30_001, 20, ["12345", 1]]);
  const script = await scriptOf(file);
  strictEqual(script.split("('12345',1)").length - 1, 30_000);
  ok(script.endsWith("('01234',2);\n"));
});

Deno.test("a header that lacks names is not taken for a title", async () => {
  strictEqual(columnsOf(await scan(",a\n0,x\n1,y\n")), "column1 INTEGER, a TEXT");
  strictEqual(columnsOf(await scan("a,b,\nx,y,z\nx,y,z\n")), "a TEXT, b TEXT, column3 TEXT");
  deepStrictEqual((await scan('name\n"Doe, J"\na;b\nAl\n')).sample, [["Doe, J"], ["a;b"], ["Al"]]);
  strictEqual(columnsOf(await scan("a;b")), "a TEXT, b TEXT");
});

Deno.test("JSON lines keep large integers, nested values and late keys", async () => {
  const file = await scan(
    '{"a":9007199254740993,"b":[12345678901234567890123],"c":18446744073709551616}\n{"d":true}\n',
  );
  strictEqual(columnsOf(file), "a INTEGER, b TEXT, c TEXT, d INTEGER");
  deepStrictEqual(file.sample, [
    [9007199254740993n, "[12345678901234567890123]", "18446744073709551616", null],
    [null, null, null, 1],
  ]);
});

Deno.test("invalid content is rejected with its cause and line", async () => {
  const cases: readonly (readonly [string | Uint8Array, RegExp])[] = [
    [" \n", /it is empty/],
    [",,\n", /it has no header/],
    ["PK\x03\x04rest", /workbook/],
    [Buffer.from("a,b\n1,2\n3,Zoë\n4,5\n", "latin1"), /line 3 is not valid UTF-8/],
    [Buffer.from("a,b\n1,ë").subarray(0, -1), /line 2 is not valid UTF-8/],
    ['a,b\n1,"x\ny"\n2\n3,4\n', /line 4 has 1 field, but the header on line 1 has 2/],
    ["a,b\nx,y,z\nx,y,z\n", /line 2 has 3 fields/],
    ["a;b\nx\ny\n", /line 2 has 1 field/],
    ['a,b\n1,2\n3,"x\n4,5\n', /line 3 has a quoted field without a closing quote/],
    ['a,b\n1,"x"y"\n', /line 2 has a quoted field/],
    ["a,A\n1,2\n", /line 1 repeats the column name "A"/],
    ["Who,,Sum,\nid,name,net,tax\n1,Al,2,3\n", /lines 1 and 2 both look like a header/],
    ["1,Al\n2,Bo\n", /line 1 starts with 1, not with a column name/],
    ['[{"a":1}]', /JSON array/],
    ['{"a":1}\n\n{"a":', /line 3 is not a complete JSON object/],
    ['{"a":1}\n[1]\n', /line 2 is not a JSON object/],
    ['{"a":"\\ud800"}', /line 1 .* surrogate/],
    ["{}\n", /it has no columns/],
  ];
  for (const [content, message] of cases) {
    for (const chunkBytes of [1, 4096]) {
      await rejects(scan(content, chunkBytes), (error) => {
        ok(error instanceof ImportError, String(error));
        match(error.message, message);
        return true;
      }, String(content));
    }
  }
  await rejects(scan(`a,b\n1,"${"x".repeat(40e6)}`), /line 2 is too long/);
});

Deno.test("the script creates a table, or matches its columns by name", async () => {
  const file = await scan("a,b c\nit's,1.10\n,2.5\n");
  strictEqual(
    await scriptOf(file),
    `CREATE TABLE "t""" ("a" TEXT, "b c" REAL);\n` +
      `INSERT INTO "t""" ("a","b c") VALUES ('it''s',1.10),(NULL,2.5);\n`,
  );
  strictEqual(
    await scriptOf(file, ["id", "B C", "a"]),
    `INSERT INTO "t""" ("a","B C") VALUES ('it''s','1.10'),(NULL,2.5);\n`,
  );
  await rejects(scriptOf(file, ["a", "b"]), /has no column "b c"; its columns are a, b/);
});

Deno.test("a file that changes between the passes is rejected", async () => {
  for (const changed of ["a,b\n1,2\n3,4\n", "a,b\n1,x\n"]) {
    let text = "a,b\n1,2\n";
    const file = await scanTableFile({ name: "f", open: () => new Blob([text]).stream() });
    text = changed;
    await rejects(scriptOf(file), /it changed while it was being read/);
  }
});

Deno.test("long runs of zeros or carriage returns in a field take linear time", async () => {
  const file = await scan(`a,b\n1.5,c\n1.${"0".repeat(1e6)}1,d${"\r".repeat(1e6)}e\r\n`);
  strictEqual(columnsOf(file), "a TEXT, b TEXT");
});
