import { deepStrictEqual, ok } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { rewriteFile } from "./file_rewrite.ts";
import { JobControl } from "../../channels/prepare_messages.ts";
import { WorkFile } from "./work_file.ts";

Deno.test("rewriteFile() leaves no deleted text in a fork, and changes no row", () => {
  for (const [pageBytes, vacuum] of [[512, 0], [1024, 2], [4096, 0], [65536, 1]] as const) {
    using folder = new TemporaryFolder();
    const path = folder.file("fork");
    const file = new WorkFile({
      library: testLibrary(),
      path,
      control: new JobControl(),
      nowMs: () => 0,
    });
    const run = (...all: string[]) => {
      using connection = file.open();
      return all.map((sql) => connection.query(sql));
    };
    // The lengths pass every limit for what a cell holds itself.
    const step = Math.max(1, pageBytes / 512) ** 1.2;
    const fill = (word: string) =>
      ["plain(rowid, a)", "keyed"].map((table) => `INSERT INTO ${table}
        SELECT random(), substr(replace(hex(zeroblob(value * ${step} / 4)), '0', '${word}'), 1, value * ${step})
        FROM generate_series(0, ${Math.ceil(2.2 * pageBytes / step)})`)
        .concat(["f4", "f5"].map((table) => `INSERT INTO ${table} VALUES('${word}')`));
    const tables = ["plain", "keyed", "f4", "f5"];
    run(
      ...[`PRAGMA page_size=${pageBytes}`, `PRAGMA auto_vacuum=${vacuum}`, "CREATE TABLE empty(a)"],
      ...[
        "CREATE TABLE plain(a)",
        "CREATE INDEX by_a ON plain(a)",
        "CREATE TABLE keyed(k PRIMARY KEY, a) WITHOUT ROWID",
      ],
      ...[
        "CREATE VIRTUAL TABLE f4 USING fts4(a)",
        "CREATE VIRTUAL TABLE f5 USING fts5(a)",
        "CREATE TABLE marker(a)",
      ],
      ...[...fill("marker"), ...fill("live"), "DROP TABLE marker"],
      ...tables.map((table) => `DELETE FROM ${table} WHERE a LIKE 'm%'`),
      "INSERT INTO plain SELECT a FROM keyed WHERE k % 3 = 0",
    );
    const queries = [
      ...tables.map((table) => `SELECT * FROM ${table}`),
      "SELECT rowid FROM plain",
      "SELECT * FROM f5('live')",
    ];
    const before = run(...queries);
    ok(readFileSync(path).includes("marker"));
    rewriteFile(file, { hasChecksums: true, isFork: true });
    ok(!readFileSync(path).includes("marker"), `${pageBytes}`);
    deepStrictEqual(run("PRAGMA integrity_check", ...queries), [[["ok"]], ...before]);
  }
});
