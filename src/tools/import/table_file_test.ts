import { deepStrictEqual, match, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { importNotes, importScript, type ImportTarget } from "./import_script.ts";
import { ImportError, scanTableFile, type TableFile } from "./table_file.ts";
import type { ImportOptions } from "./table_reader.ts";

function scan(
  content: string | Uint8Array,
  chunkBytes = 1 << 20,
  options: ImportOptions = {},
): Promise<TableFile> {
  const bytes = Buffer.from(content);
  function* chunks(): Generator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  }
  return scanTableFile({ name: "f", open: () => ReadableStream.from(chunks()) }, options);
}

/** @param columns each a name, and after a colon its type. */
function targetOf(columns?: readonly string[]): ImportTarget {
  const existingColumns = columns?.map((each) => {
    const [name = "", type = ""] = each.split(":");
    return { name, type, isGenerated: type === "generated" };
  });
  return { table: 't"', existingColumns };
}

async function scriptOf(file: TableFile, columns?: readonly string[]): Promise<string> {
  return (await Array.fromAsync(importScript(file, targetOf(columns)))).join("");
}

async function tuplesOf(file: TableFile, columns?: readonly string[]): Promise<string | undefined> {
  return /VALUES (.*);/s.exec(await scriptOf(file, columns))?.[1];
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
    [
      '[{"zip":"01234","name":"Zoë, \\"Z\\"",\r\n"price":1.5} ,\n{"name":"a\\nb","zip":"99999"}]',
      "JSON",
    ],
  ];
  for (const [content, description] of cases) {
    for (const chunkBytes of [1, 7, 4096]) {
      const file = await scan(content, chunkBytes);
      deepStrictEqual(
        [file.description, columnsOf(file), file.rowCount, file.sample],
        [description, "zip TEXT, name TEXT, price REAL", 2, [
          ["01234", 'Zoë, "Z"', 1.5],
          ["99999", "a\nb", null],
        ]],
        String(content),
      );
    }
  }
});

Deno.test("a column is numeric only if none of its values loses anything", async () => {
  const types = {
    INTEGER: ["0 -7", "123456789012345"],
    REAL: ["1 2.50", "1,5 1,234", "0.30000000000000004", "1.5E+10 1e-05"],
    TEXT: [
      ...["1 01234", "1234567890123456", "+4912", "12E3", "1 x", "0.1234567890123456789"],
      ...["1,234 5", "1.234", "1,5 2.5", "2024-01-02", "1,23,4.5", "12.34,5", "NA N/A"],
      ...["192.168.100.200", "1,234,567", "5.", "."],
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
    [Buffer.from("a,b\n1,2\n3,Zoë\n4,5\n", "latin1"), /line 3 is not valid UTF-8; set --encoding/],
    [Buffer.from("a,b\n1,ë").subarray(0, -1), /line 2 is not valid UTF-8/],
    ['a,b\n1,"x\ny"\n2\n3,4\n', /line 4 has 1 field, but the header on line 1 has 2/],
    ["a,b\nx,y,z\nx,y,z\n", /line 2 has 3 fields/],
    ["a;b\nx\ny\n", /line 2 has 1 field/],
    ['a,b\n1,2\n3,"x\n4,5\n', /line 3 has a quoted field without a closing quote/],
    ['a,b\n1,"x"y"\n', /line 2 has a quoted field/],
    ["Who,,Sum,\nid,name,net,tax\n1,Al,2,3\n", /lines 1 and 2 both look like a header/],
    ["1,Al\n2,Bo\n", /line 1 starts with 1, not with a column name.* --no-header/],
    ['[{"a":1},\n[2]]', /line 2 has \[ where a JSON array of objects has an object/],
    ['[{"a":1}\n{"a":2}]', /line 2 has \{ where .* has , or \]/],
    ['[{"a":1}]\n[{"a":2}]', /line 2 has \[ where .* has nothing/],
    ['[{"a":1},\n{"a":"}', /line 2 is not a complete JSON object/],
    ['[{"a":1},\n{"a":2}\n', /lacks the closing \]/],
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

Deno.test("numbers are read with the marks that their column shows", async () => {
  const cases = [
    [".5|1.25|-.25", "REAL", [0.5, 1.25, -0.25]],
    [",5|2", "REAL", [0.5, 2]],
    ["1.234,50|7,25|1.000", "REAL", [1234.5, 7.25, 1000]],
    ["-1,234,567.5|12,34,567.5|1,000", "REAL", [-1234567.5, 1234567.5, 1000]],
    ["1 234,5|1\u202f234\u202f567|1\xa0000", "REAL", [1234.5, 1234567, 1000]],
    ["1'234.50|3", "REAL", [1234.5, 3]],
    ["NA|9| N/A |10|#N/A|NULL", "INTEGER", [null, 9, null, 10, null, null]],
    ["NA|DE", "TEXT", ["NA", "DE"]],
    ["NA|01234", "TEXT", ["NA", "01234"]],
  ] as const;
  for (const [column, type, values] of cases) {
    const file = await scan(`a;b\n${column.split("|").map((each) => `x;${each}\n`).join("")}`);
    deepStrictEqual([file.columns[1]?.type, file.sample.map(([, b]) => b)], [type, values], column);
  }
  deepStrictEqual((await scan('{"a":1}\n{"a":"N/A"}')).sample, [[1], [null]]);
});

Deno.test("NA and separators stay in a table's TEXT column, and what changes is reported", async () => {
  const file = await scan("a;b;c;d\nNA;1.234,50;NA;1.234\n5;7,25;NA;5\n");
  strictEqual(await tuplesOf(file), "(NULL,1234.50,'NA','1.234'),(5,7.25,'NA','5')");
  deepStrictEqual(importNotes(file, targetOf()), [
    "column a: NA read as NULL in 1 row",
    "column b: 1.234,50 read as 1234.5",
    "column d: 1.234 is ambiguous and read as text; for numbers, set --decimal to . or ,",
  ]);
  const columns = ["a:TEXT", "b:VARCHAR(9)", "c:INT", "d:generated"];
  strictEqual(await tuplesOf(file, columns), "('NA','1.234,50',NULL),('5','7,25',NULL)");
  deepStrictEqual(importNotes(file, targetOf(columns)), [
    "column c: NA read as NULL in 2 rows",
    "column d is generated, so its values are ignored",
  ]);
});

Deno.test("a stray value that makes a column of numbers TEXT is reported", async () => {
  const file = await scan("a,zip,name\n-,01234,x\n1,10115,y\n2,20095,3\n");
  deepStrictEqual(importNotes(file, targetOf()), [
    'column a: "-" on line 2 is text among numbers; if it means no value, set --null to it',
  ]);
});

Deno.test("a repeated name is numbered, and a header with a number is refused", async () => {
  const file = await scan("a,A,a_2,a\nw,x,y,z\n");
  strictEqual(columnsOf(file), "a TEXT, A_3 TEXT, a_2 TEXT, a_4 TEXT");
  strictEqual(file.notes[0], "column 2 repeats the name A, and is renamed A_3");
  strictEqual(columnsOf(await scan('{"a":1,"A":2}')), "a INTEGER, A_2 INTEGER");
  const [data, years] = [await scan("Al,30\nBo,25\n"), await scan("country,2024\nDE,25\n")];
  throws(() => importNotes(data, targetOf()), /has the number 30; .* --no-header/);
  deepStrictEqual(importNotes(years, targetOf()), []);
});

Deno.test("options override what is detected", async () => {
  const cases: readonly (readonly [string | Uint8Array, ImportOptions, string, unknown])[] = [
    [Buffer.from("a\n\x80 Zoë\n", "latin1"), { encoding: "cp1252" }, "a TEXT", [["€ Zoë"]]],
    // The second byte of 表 is a backslash.
    [Buffer.from("610a955c0a", "hex"), { encoding: "Shift JIS" }, "a TEXT", [["表"]]],
    ["\ufeffa\në\n", { encoding: "latin-1" }, "a TEXT", [["ë"]]],
    ["1,,x\n2,,\n", { hasNoHeader: true }, "column1 INTEGER, column2 TEXT, column3 TEXT", [
      [1, null, "x"],
      [2, null, null],
    ]],
    ["a:b,c\n1:2,x\n", { delimiter: ":" }, "a INTEGER, b,c TEXT", [[1, "2,x"]]],
    ["a,b\tc\nx,y\tz\n", { delimiter: "\\t" }, "a,b TEXT, c TEXT", [["x,y", "z"]]],
    ['5" disks,x\r\n\r\nk,v\r\na,b\r\n1,2\r\n', { skipLines: 3 }, "a INTEGER, b INTEGER", [[1, 2]]],
    ['# note\r{"a":1}', { skipLines: 1 }, "a INTEGER", [[1]]],
    ["2023,2024\n1,2\n", { skipLines: 0 }, "2023 INTEGER, 2024 INTEGER", [[1, 2]]],
    ["a,b\n-,?\n1,x\n", { nullTexts: ["-", "?"] }, "a INTEGER, b TEXT", [[null, null], [1, "x"]]],
    ["a,b\n1.50,NA\n2,3\n", { textColumns: "all" }, "a TEXT, b TEXT", [["1.50", "NA"], ["2", "3"]]],
    ["a,b\n1,2\n", { textColumns: ["B"] }, "a INTEGER, b TEXT", [[1, "2"]]],
    ["a;b\n1.234;1,234\n", { decimalMark: "," }, "a INTEGER, b REAL", [[1234, 1.234]]],
  ];
  for (const [content, options, columns, sample] of cases) {
    for (const chunkBytes of [1, 4096]) {
      const file = await scan(content, chunkBytes, options);
      deepStrictEqual([columnsOf(file), file.sample], [columns, sample], String(content));
    }
  }
  const failures: readonly (readonly [ImportOptions, RegExp])[] = [
    [{ encoding: "klingon" }, /the encoding klingon is unknown/],
    [{ delimiter: '"' }, /--delimiter must not be/],
    [{ textColumns: ["z"] }, /--text names "z", but its columns are a, b/],
    [{ skipLines: 1 }, /line 3 has 1 field, but the header on line 2 has 2/],
    [{ skipLines: 9 }, /it is empty/],
    [{ skipLines: NaN }, /--skip must be a number/],
  ];
  for (const [options, message] of failures) {
    await rejects(scan(`a,b\n1,2\n${options.skipLines ? "3\n" : ""}`, 1, options), message);
  }
});

Deno.test("without a header, columns match by position", async () => {
  const file = await scan("x,1\n", 4096, { hasNoHeader: true });
  match(await scriptOf(file, ["n", "g:generated", "m"]), /\("n","m"\) VALUES \('x',1\)/);
  await rejects(scriptOf(file, ["n"]), /it has 2 columns, but table t" has 1/);
});

Deno.test("quotes and apostrophes in other programs' files say nothing about types", async () => {
  const cases = [
    // PowerShell, and Python with QUOTE_ALL or QUOTE_NONNUMERIC.
    ['"a","b"\n"1",""\n"2","\'=x"\n', "(1,NULL),(2,'''=x')"],
    ['"a","b"\n1,""\n2.5,"\'+55"\n', "(1,NULL),(2.5,'''+55')"],
    ['a,b\n"1",""\n"2","x\'00\'"\n', "(1,NULL),(2,'x''00''')"],
    ['"a"\n"1"\n""\n', "(1)"],
  ] as const;
  for (const [text, tuples] of cases) {
    for (const each of [text, text.replaceAll("\n", "\r\n")]) {
      for (const content of [each, `\ufeff${each}`, `\ufeff${each.trimEnd()}`]) {
        strictEqual(await tuplesOf(await scan(content)), tuples, content);
      }
    }
  }
  // Excel quotes only where it must, which can look like the header of an export.
  strictEqual(columnsOf(await scan("\ufeffa\r\n1\r\n2.5\r\n")), "a REAL");
  strictEqual(await tuplesOf(await scan('\ufeffa,"b, c"\r\n1,"1.5"\r\n')), "(1,1.5)");
  strictEqual(await tuplesOf(await scan('\ufeffa,"b, c"\r\n1,"1,5"\r\n')), "(1,'1,5')");
  strictEqual(
    columnsOf(await scan('{ "a": 1.0, "b":1 }\n{ "a":2.0,"b":"x"}')),
    "a INTEGER, b TEXT",
  );
});

Deno.test("an export that was edited is read as any other file, with a note", async () => {
  const file = await scan('\ufeffa,"b"\r\n1,"\'+55"\r\n2,x\r\n');
  deepStrictEqual([file.description, file.sample], ["CSV", [[1, "'+55"], [2, "x"]]]);
  match(
    file.notes.join("\n"),
    /^line 3 is not as an export.*\nvalues such as '\+55 on line 2 stay/,
  );
});
