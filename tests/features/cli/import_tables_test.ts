/** `.import` into the tables of an application, whose types, defaults and keys decide. */
import { deepStrictEqual, match } from "node:assert";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { get, mustExecute } from "../../support/cluster.ts";
import { dustWith, startNode } from "../../support/process.ts";

const SIZES = 'a,b\n"2,4",1.50\n"1,10",3\n';
const THOUSANDS = "a;b\nx;45.000\n";
const AMBIGUOUS = /cannot import .*column b: 45.000 is ambiguous.* --decimal/;
const DEFAULTS = "a, b TEXT NOT NULL DEFAULT 'x', c INT NOT NULL DEFAULT (1 + 1), d DEFAULT word";
const TREE = "a INTEGER PRIMARY KEY, b REFERENCES t";
const children = (parent: number) =>
  `a,"b"\r\n${Array.from({ length: 150 }, (_, at) => `${at + 1},${parent}\r\n`).join("")}`;
const indented = (value: unknown) => JSON.stringify(value, null, 2);
const SONGS = 'a\tb\tc\n1\t"Weird Al\t1999\n2\tPlain\t2000\n3\tThe 12"\t2001\n';
const NAMES = "name\nSmith, Bob\nDoe, Jane\nRoe, Kim\n";
const TWO_ARRAYS = indented({ data: { users: [{ a: "]" }] }, tags: ["x"], errors: [] });

/** The table's columns, the file, what the shell says, the first rows, and options. */
const CASES: readonly (readonly [string, string, RegExp, unknown[][], string?])[] = [
  ["", SIZES, /2,4 is ambiguous[^]*1.50 read as 1.5/, [["2,4", 1.5], ["1,10", 3]]],
  ["a REAL, b TEXT", SIZES, /a: 2,4 read as 2.4\n$/, [[2.4, "1.50"], [1.1, "3"]]],
  ["a TEXT, b INT", "a;b\n7,25;007\n", /b: 007 read as 7/, [["7,25", 7]]],
  ["a, b INTEGER", THOUSANDS, AMBIGUOUS, []],
  ["a, b INTEGER", THOUSANDS, /45.000 read as 45000\n/, [["x", 45000]], "--decimal ,"],
  ["a, b INTEGER", THOUSANDS, /45.000 read as 45\n/, [["x", 45]], "--decimal ."],
  ["a, b INTEGER", THOUSANDS, AMBIGUOUS, [], "--text"],
  ["a, b", THOUSANDS, /read as text/, [["x", "45.000"]]],
  ["a, b MONEY", `${THOUSANDS}y;1.234.567\n`, AMBIGUOUS, []],
  ["a, b REAL", `${THOUSANDS}y;-\n`, AMBIGUOUS, []],
  [
    "a, b INT",
    `${THOUSANDS}y;-\n`,
    /45.000 read as 45000\n/,
    [["x", 45000], ["y", null]],
    "--decimal , --null -",
  ],
  ["a, b INT", "a;b\nx;+45.000\n", /read as 45000\n/, [["x", 45000]], "--decimal ,"],
  ["a, b INT", "a\tb\n7,25\t45.000\n", AMBIGUOUS, []],
  ["a, b INT", 'a,b\nx,"45,000"\n', AMBIGUOUS, []],
  ["a, b REAL", "a;b\nx;1\ny;7,25\nz;1.5\n", /"7,25" on line 3 is text/, []],
  ["a BOOLEAN, b INTEGER, c TEXT", "a,b,c\ntrue,True,true\nFALSE,0,f\n", /true read as 1/, [
    [true, 1, "true"],
    [false, 0, "f"],
  ]],
  ["a DECIMAL", "a\n$12.50\n", /cannot import .*"\$12.50" on line 2 is text.*--text=a/, []],
  ["a DECIMAL", "a\n$12.50\n", /1 row/, [["$12.50"]], "--text=a"],
  ["a INTEGER", "a\n1\n12345678901234567890\n", /on line 3 has more digits/, []],
  ["a UUID", "a\n12345678123456781234567812345678\n", /on line 2 has more digits/, []],
  ["a DECIMAL(30,2)", "a\n12345678901234567.89\n", /on line 2 has more digits/, []],
  ["a DECIMAL", "a\n0.10000000000000001\n1.500000000000000000\n", /2 rows/, [[0.1], [1.5]]],
  ["a REAL", "a\n3.14159265358979323846\n", /1 row/, [[Math.PI]]],
  ["a BOOLEAN", '[{"a":"true"},{"a":false}]', /2 rows/, [[true], [false]]],
  [DEFAULTS, 'a,b,c,d\n1,"","",""\n2,,,\n', /2 rows/, [[1, "", 2, null], [2, "x", 2, null]]],
  [DEFAULTS, '{"a":1,"b":"","c":0,"d":null}\n{"a":2}', /2 rows/, [
    [1, "", 0, null],
    [2, "x", 2, "word"],
  ]],
  [DEFAULTS, '{"b":null}', /NOT NULL constraint failed/, []],
  [TREE, children(150), /150 rows/, [[1, 150], [2, 150]]],
  [TREE, children(151), /without a parent in table t: 150; nothing/, []],
  ["", indented({ total: 2, data: [{ id: 1 }, { id: 2 }] }), /2 rows/, [[1], [2]]],
  ["", '{"data": [{"id": 1}, {"id": 2}]}', /2 rows/, [[1], [2]]],
  ["", '{"a":1,"items":[{"b":2}]}', /set --array to items/, [[1, '[{"b":2}]']]],
  ["a", TWO_ARRAYS, /arrays data.users, errors; set --array/, []],
  ["a", TWO_ARRAYS, /1 row/, [["]"]], "--array data.users"],
  ["", SONGS, /cannot import .*lines 2 to 4 are one row or 3.* --quotes/, []],
  ["", SONGS, /3 rows/, [[1, '"Weird Al', 1999], [2, "Plain", 2000]], "--quotes text"],
  ["", SONGS, /1 row/, [[1, "Weird Al\t1999\n2\tPlain\t2000\n3\tThe 12", 2001]], "--quotes csv"],
  ["a, b", `a,b\n1,"x\n${"2,y\n".repeat(20)}3,12"\n`, /lines 2 to 23 are one row or 22/, []],
  ["a, b", 'a,b\n1,"5 Main St\nAmes, IA"\n', /1 row/, [["1", "5 Main St\nAmes, IA"]], "--text"],
  ["a, b", 'a\tb\n"Al" Y\t""\n', /not doubled.* --quotes/, []],
  ["a, b", 'a\tb\n"Al" Y\t""\n', /1 row/, [['"Al" Y', '""']], "--quotes text"],
  ["name", NAMES, /cannot import .*line 1 is a title, or the header of one column/, []],
  ["name", NAMES, /3 rows/, [["Smith, Bob"], ["Doe, Jane"]], "--delimiter tab"],
  ["", "Staff\nlast, first\nDoe, Jane\n", /1 row/, [["Doe", " Jane"]], "--skip 1"],
  ["a UNIQUE ON CONFLICT IGNORE", "a\nx\nx\ny\n", /^read 3 rows .* may keep fewer/, [["x"], ["y"]]],
  ["a UNIQUE on conflict replace", "a\nx\nx\n", /^read 2 rows .* may keep fewer/, [["x"]]],
];

Deno.test("An import follows the table, and says what it has changed", async () => {
  using folder = new TemporaryFolder();
  await using node = await startNode({ flags: ["--fk"] });
  for (const [columns, text, said, rows, options = ""] of CASES) {
    await mustExecute({ node }, [
      "DROP TABLE IF EXISTS t",
      ...columns ? [`CREATE TABLE t(${columns})`] : [],
    ]);
    Deno.writeTextFileSync(folder.file("file"), text);
    const command = `.import ${folder.file("file")} t ${options}`;
    const { stdout, stderr } = await dustWith({ DUST_HOST: node.url }, "shell", command);
    match(stdout + stderr, said);
    const { results } = JSON.parse(await get({ node }, "/db/query?q=SELECT+*+FROM+t+LIMIT+2"));
    deepStrictEqual(results[0].values ?? [], rows, text);
    if (columns.includes("BOOLEAN")) {
      match(await get({ node }, "/db/query?q=SELECT+sum(a)+FROM+t"), /\[\[1\]\]/);
    }
  }
});
