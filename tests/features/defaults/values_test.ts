/** A value arrives and returns as it is, or its statement fails. */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { inBothDatabases } from "./databases.ts";

const test = inBothDatabases();

test("a parameter without a value fails", async (db) => {
  await db.write("CREATE TABLE u(name, email)");
  const missing = /^no value for parameter (:email|2): check the names/;
  for (
    const statement of [
      ["INSERT INTO u(email) VALUES(:email)", { e_mail: "a" }],
      ["INSERT INTO u VALUES(:name, :email)", { name: "a", Email: "b" }],
      ["INSERT INTO u VALUES(?, :email)", "a", { e_mail: "b" }],
      ["INSERT INTO u VALUES(:name, ?)", { name: "a", email: "b" }],
      ["SELECT 1; INSERT INTO u(email) VALUES(:email)", { e_mail: "a" }],
    ]
  ) match(await db.errorOf("execute", statement), missing);
  match(await db.errorOf("query", ["SELECT :email", { e_mail: "a" }]), missing);
  const value = { type: "null" };
  const stmt = {
    sql: "INSERT INTO u VALUES(?, :email)",
    args: [value],
    named_args: [{ name: "e_mail", value }],
  };
  match(await db.stream().send([{ type: "execute", stmt }]), /:email not found.*ARGS_INVALID/);
  deepStrictEqual(await db.rows("SELECT * FROM u"), []);
  await db.write(["INSERT INTO u VALUES(:name, :name)", { name: null, unused: 1 }]);
});

test("a string that reads like a blob is text in a text column, and a blob in others", async (db) => {
  await db.write(
    "CREATE TABLE t(id INTEGER PRIMARY KEY, name VARCHAR(9), data BLOB, plain)",
    "CREATE VIRTUAL TABLE search USING fts5(body)",
  );
  const hex = "X'4a'";
  for (
    const statement of [
      ["INSERT INTO t VALUES(1, ?, ?, ?)", hex, hex, hex],
      [
        'INSERT INTO main."t" AS x (plain, data, name) VALUES(?, ?, ?), (?2, ?2, ?3)',
        hex,
        hex,
        hex,
      ],
      ["REPLACE INTO t(data, name, plain) SELECT :a, :b, :a WHERE 1", { a: hex, b: hex }],
      [
        "UPDATE t SET name = ?, data = ?, plain = ? WHERE t.name IN ('', ?) AND ? = data",
        hex,
        hex,
        hex,
        hex,
        hex,
      ],
      ["INSERT INTO t(id) VALUES(1) ON CONFLICT DO UPDATE SET name = trim(CAST(? AS TEXT))", hex],
      ["INSERT INTO search VALUES(?)", hex],
    ]
  ) await db.write(statement);
  deepStrictEqual(await db.rows("SELECT DISTINCT name, quote(data), quote(plain) FROM t"), [[
    hex,
    "X'4A'",
    "X'4A'",
  ]]);
  deepStrictEqual(await db.rows("SELECT typeof(body), body FROM search"), [["text", hex]]);
  deepStrictEqual(
    await db.rows(["SELECT count(*) FROM t WHERE name = ? AND data IS ?", hex, hex]),
    [[4]],
  );
  deepStrictEqual(await db.rows(["SELECT hex(?)", hex]), [["4A"]]);
  for (
    const sql of [
      "INSERT INTO t(name) VALUES(trim(?))",
      "INSERT INTO t(name, data) VALUES(?1, ?1)",
      "UPDATE t SET name = ? || 'a'",
      "UPDATE t SET (name, data) = (?, 1)",
      "WITH v(a) AS (VALUES(?)) INSERT INTO t(name) SELECT a FROM v",
    ]
  ) match(await db.errorOf("request", [sql, hex]), /may be text or a blob: write CAST/, sql);
  await db.write(["UPDATE t SET name = ? WHERE id = 1", [255]], "DROP TABLE search");
  deepStrictEqual(await db.rows("SELECT typeof(name) FROM t WHERE id = 1"), [["blob"]]);
});

test("a request sees no rowid and no count of another", async (db) => {
  await db.write("CREATE TABLE t(id INTEGER PRIMARY KEY, n UNIQUE)", "INSERT INTO t VALUES(7, 0)");
  for (const route of ["execute", "request?transaction"]) {
    match(
      await db.errorOf(route, "INSERT INTO t(n) VALUES(last_insert_rowid())"),
      /use last_insert_id from the result/,
    );
    match(
      await db.errorOf(route, "INSERT INTO t(n) SELECT 1 WHERE changes() = 0"),
      /use rows_affected/,
    );
  }
  match(await db.errorOf("query", "SELECT last_insert_rowid()"), /use last_insert_id/);
  match(await db.errorOf("request", "SELECT changes()"), /use rows_affected/);
  deepStrictEqual(await db.send("execute", "INSERT OR IGNORE INTO t(n) VALUES(0)"), [{}]);
  await db.write(
    "CREATE TABLE seen(id, count)",
    `CREATE TRIGGER g AFTER INSERT ON t BEGIN
      DELETE FROM seen WHERE 0; INSERT INTO seen VALUES(last_insert_rowid(), changes()); END`,
    "INSERT INTO t(n) VALUES(1)",
    "INSERT INTO seen VALUES(last_insert_rowid(), changes())",
  );
  deepStrictEqual(await db.rows("SELECT * FROM seen"), [[8, 0], [8, 1]]);
  strictEqual(await db.stream().run("SELECT last_insert_rowid() + changes()"), "0");
  const results = await db.send(
    "request",
    "INSERT INTO t VALUES(20, 2)",
    "INSERT OR IGNORE INTO t(n) VALUES(2)",
    "INSERT INTO t(n) VALUES(0) ON CONFLICT DO UPDATE SET n = last_insert_rowid()",
    "REPLACE INTO t VALUES(20, 3)",
    "INSERT INTO t VALUES(0, 4)",
    "SELECT last_insert_rowid(), n FROM t WHERE id = 7",
  );
  deepStrictEqual(results.slice(0, 5), [
    { last_insert_id: 20, rows_affected: 1 },
    {},
    { rows_affected: 1 },
    { last_insert_id: 20, rows_affected: 1 },
    { rows_affected: 1 },
  ]);
  deepStrictEqual(results[5].values, [[0, 20]]);
});

test("a result has the stored value, unless a conversion keeps its meaning", async (db) => {
  await db.write("CREATE TABLE t(at DATETIME, flag BOOLEAN, plain, text TEXT)");
  const long = "ff".repeat(60_000);
  const cases: [string, string, unknown][] = [
    ["at", "'31/12/2024'", "31/12/2024"],
    ["at", "'2024-02-30'", "2024-02-30"],
    ["at", "''", ""],
    ["at", "1700000000000000", 1700000000000000],
    ["at", "900000000000", 900000000000],
    ["at", "'2024-12-31 10:00'", "2024-12-31T10:00:00Z"],
    ["at", "1700000000", "2023-11-14T22:13:20Z"],
    ["flag", "-1", -1],
    ["flag", "2", 2],
    ["flag", "1", true],
    ["flag", "0", false],
    ["plain", "x'ff00'", "/wA="],
    ["plain", "x'c3a9'", "é"],
    ["plain", `x'41${long}'`, Uint8Array.fromHex(`41${long}`).toBase64()],
    ["text", "x'ff00'", "/wA="],
    ["text", "CAST(x'41e9' AS TEXT)", "Qek="],
    ["text", "char(65533)", "\ufffd"],
  ];
  for (const [column, literal, expected] of cases) {
    const [, { values }] = await db.send(
      "request",
      "DELETE FROM t",
      `INSERT INTO t(${column}) VALUES(${literal}) RETURNING ${column}`,
    );
    deepStrictEqual(
      [values, await db.rows(`SELECT ${column} FROM t`)],
      [
        [[expected]],
        [[
          expected,
        ]],
      ],
    );
  }
  deepStrictEqual(await db.send("query?blob_array", "SELECT x'ff00' AS b"), [{
    columns: ["b"],
    types: ["blob"],
    values: [[[255, 0]]],
  }]);
  match(await db.stream().attempt("SELECT CAST(x'41e9' AS TEXT)"), /"type":"blob","base64":"Qek"/);
});

test("a pragma that would promise too much fails", async (db) => {
  for (const route of ["execute", "request", "query"]) {
    for (const value of ["ON", "1", "FAST"]) {
      match(await db.errorOf(route, `PRAGMA secure_delete=${value}`), /not supported: .* VACUUM/);
    }
    strictEqual(await db.errorOf(route, "PRAGMA secure_delete=OFF"), "ok");
    match(await db.errorOf(route, "PRAGMA max_page_count=10"), /not authorized/);
    match(await db.errorOf(route, "PRAGMA recursive_triggers=ON"), /lasts only for its request/);
  }
  match(await db.stream().attempt("PRAGMA main.secure_delete(true)"), /not supported/);
  match(await db.post("/db/load", "PRAGMA secure_delete=ON; SELECT 1;"), /not supported/);
});

test("a check finds an intact full-text index intact after further writes", async (db) => {
  await db.write("CREATE VIRTUAL TABLE f USING fts5(a)");
  for (let round = 0; round < 6; round++) {
    await db.write("INSERT INTO f VALUES('a b')", "INSERT INTO f(f) VALUES('optimize')");
    deepStrictEqual(await db.rows("PRAGMA integrity_check"), [["ok"]]);
  }
  await db.write("DROP TABLE f");
});
