import { deepStrictEqual, match, ok, strictEqual, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as fc from "fast-check";
import { quoteName } from "../../../base/names/quote_name.ts";
import { assertProperty } from "../../../base/testing/property.ts";
import { Connection } from "../../../sqlite/connection.ts";
import {
  openMemory,
  pinnedOnly,
  TemporaryFolder,
  testLibrary,
} from "../../../sqlite/testing/fixtures.ts";
import { dumpDatabase } from "./sql_dump.ts";
import { textLiteral } from "../../shared/schema/sql_literal.ts";
import { BACKUP_CHUNK_BYTES } from "../../shared/limits.ts";

function dump(connection: Connection, tables: readonly string[] = []): string {
  return Buffer.concat([...dumpDatabase(connection, { tables })].map((each) => Buffer.from(each)))
    .toString();
}

/** The schema and all values of all tables, with their exact bytes and types. */
function contentOf(connection: Connection): unknown {
  const schema = connection.query(
    "SELECT type, name, sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite_autoindex%' ORDER BY type, name",
  );
  const tables = schema.filter(([type, name]) => type === "table" && !/_/.test(String(name)));
  return {
    schema,
    rows: tables.map(([, table]) => {
      const name = quoteName(String(table));
      const columns = connection.query("SELECT name FROM pragma_table_info(?)", String(table))
        .map(([column]) => quoteName(String(column)));
      const exact = columns.map((column) => `typeof(${column}), hex(${column}), ${column}`).join();
      return connection.query(`SELECT ${exact} FROM ${name}`);
    }),
  };
}

/**
 * Loads a dump of `made` into another database and compares the two.
 * @returns the dump.
 */
function checkSame(made: Connection): string {
  const text = dump(made);
  using loaded = openMemory();
  loaded.exec(text);
  deepStrictEqual(contentOf(loaded), contentOf(made));
  strictEqual(dump(loaded), text);
  return text;
}

Deno.test("dumpDatabase() writes the format that rqlite's clients expect", () => {
  using made = openMemory();
  made.exec(
    "CREATE TABLE foo (id integer not null primary key, name text); INSERT INTO foo VALUES(1, 'fiona')",
  );
  strictEqual(
    checkSame(made),
    `PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE foo (id integer not null primary key, name text);
INSERT INTO "foo" VALUES(1,'fiona');
COMMIT;
`,
  );
});

Deno.test("dumpDatabase() round-trips every value bit for bit", async () => {
  const value = fc.oneof(
    fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }),
    fc.double({ noNaN: true }).map((real) => ({ value: real })),
    fc.string({ unit: "binary" }),
    fc.string({ unit: fc.constantFrom(..."abc''\n\r\0&(é数😀\ufffd") }),
    fc.constantFrom("", "a\0b", "\r\n", "'", "\ufeff", "\ufffd", "-- x", null),
    fc.uint8Array(),
  );
  await assertProperty(fc.property(fc.array(value, { minLength: 1, maxLength: 30 }), (values) => {
    using made = openMemory();
    made.exec("CREATE TABLE t(a, b TEXT)");
    for (const each of values) {
      made.query("INSERT INTO t VALUES(?, ?)", each, each);
      // Text of any bytes, UTF-8 or not.
      if (each instanceof Uint8Array) made.query("INSERT INTO t(a) VALUES(CAST(? AS TEXT))", each);
    }
    checkSame(made);
  }));
});

Deno.test("dumpDatabase() round-trips values around the size of a chunk", () => {
  using made = openMemory();
  made.exec("CREATE TABLE t(a, b)");
  for (const size of [48 * 1024, BACKUP_CHUNK_BYTES].flatMap((at) => [at - 1, at, at + 1])) {
    for (const end of ["ab", "é", "a'"]) {
      made.query("INSERT INTO t VALUES(?1, CAST(?1 AS BLOB))", "x".repeat(size - 2) + end);
    }
  }
  checkSame(made);
});

Deno.test("dumpDatabase() keeps implicit rowids and rows that fail a CHECK", () => {
  using made = openMemory();
  made.exec(
    `CREATE TABLE t(a CHECK(a > 0)); CREATE TABLE u(a CHECK(a > 0)); INSERT INTO u VALUES(1);
    PRAGMA ignore_check_constraints=ON; INSERT INTO t(rowid, a) VALUES(5, -1);
    PRAGMA ignore_check_constraints=OFF`,
  );
  deepStrictEqual(checkSame(made).split("\n").slice(3, -2), [
    "PRAGMA ignore_check_constraints=ON;",
    'INSERT INTO "t"(rowid,"a") VALUES(5,-1);',
    "PRAGMA ignore_check_constraints=OFF;",
    "CREATE TABLE u(a CHECK(a > 0));",
    'INSERT INTO "u" VALUES(1);',
  ]);
});

Deno.test("dumpDatabase() creates objects in dependency order", () => {
  using made = openMemory();
  made.exec(`
    CREATE TABLE "odd ""name"""("a b" INTEGER PRIMARY KEY AUTOINCREMENT, "from", g AS ("a b" * 2) STORED);
    INSERT INTO "odd ""name""" VALUES(1, 2), (9, 3);
    DELETE FROM "odd ""name""" WHERE "a b"=9;
    CREATE TABLE child(p /* no AUTOINCREMENT */ REFERENCES parent(id)); INSERT INTO child VALUES(1);
    CREATE TABLE parent(id INTEGER PRIMARY KEY, n UNIQUE); INSERT INTO parent VALUES(1, 2);
    CREATE TABLE keyed(a INT, b INT, PRIMARY KEY(b, a)) WITHOUT ROWID, STRICT;`);
  made.exec(`
    INSERT INTO keyed VALUES(1, 2), (2, 1);
    CREATE VIEW first AS SELECT * FROM second; CREATE VIEW second AS SELECT id FROM parent;
    CREATE TRIGGER onview INSTEAD OF INSERT ON second BEGIN INSERT INTO parent VALUES(new.id, 0); END;
    CREATE TRIGGER ontable AFTER INSERT ON parent BEGIN INSERT INTO child VALUES(new.id); END;
    CREATE INDEX late ON parent(n, id) WHERE n > 1;
    PRAGMA user_version=7; ANALYZE`);
  match(checkSame(made), /PRAGMA user_version=7;/);
});

Deno.test("dumpDatabase() recreates virtual tables with their content", () => {
  using made = openMemory();
  made.exec(`
    CREATE TABLE text(id INTEGER PRIMARY KEY, a, b); INSERT INTO text VALUES(3, 'one', 'two');
    CREATE VIRTUAL TABLE five USING fts5(a, b UNINDEXED, prefix='2'); INSERT INTO five(rowid, a, b) VALUES(7, 'x y', 1);
    INSERT INTO five(five, rank) VALUES('pgsz', 1000);
    CREATE VIRTUAL TABLE elsewhere USING fts5(a, b, content=text, content_rowid=id);
    INSERT INTO elsewhere(elsewhere) VALUES('rebuild');
    CREATE VIRTUAL TABLE four USING fts4(a, languageid="l"); INSERT INTO four(docid, a, l) VALUES(5, 'x', 3);
    CREATE VIRTUAL TABLE tree USING rtree(id, x0, x1, +note); INSERT INTO tree VALUES(1, 1.1, 2.2, 'n');
    CREATE VIRTUAL TABLE shapes USING geopoly(a); INSERT INTO shapes(rowid, _shape, a) VALUES(9, '[[0,0],[1,0],[0,1],[0,0]]', 1);
    CREATE VIRTUAL TABLE words USING fts5vocab(five, row);
    CREATE VIRTUAL TABLE "a USING fts5(" USING rtree(id, x0, x1); INSERT INTO "a USING fts5(" VALUES(1, 1, 2)`);
  const text = checkSame(made);
  using loaded = openMemory();
  loaded.exec(text);
  deepStrictEqual(loaded.query("SELECT rowid FROM elsewhere WHERE elsewhere MATCH 'two'"), [[3]]);
  deepStrictEqual(loaded.query("SELECT rowid, l FROM four WHERE four MATCH 'x' AND l=3"), [[5, 3]]);
  deepStrictEqual(loaded.query("SELECT rowid, a FROM shapes"), [[9, 1]]);
  deepStrictEqual(loaded.query("SELECT term FROM words"), [["x"], ["y"]]);
  // VACUUM moves virtual tables after their shadow tables in the schema.
  made.exec("VACUUM");
  strictEqual(dump(made).length, text.length);
});

Deno.test("dumpDatabase() keeps the rowids of a full-text index whose name begins with using", () => {
  for (const name of ['"using_guide"', "using_guide", '"a""using rtree"', '"using rtree"']) {
    using made = openMemory();
    made.exec(`CREATE VIRTUAL TABLE ${name} USING fts5(a);
      INSERT INTO ${name}(rowid, a) VALUES(5, 'five'), (9, 'nine')`);
    using loaded = openMemory();
    loaded.exec(dump(made));
    const rows = loaded.query(`SELECT rowid, a FROM ${name}`);
    deepStrictEqual(rows, [[5, "five"], [9, "nine"]], name);
  }
});

Deno.test("dumpDatabase() creates full-text indexes after their content, even if that is gone", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("made");
  {
    using making = Connection.open(testLibrary(), { path, mode: "create" });
    making.exec(
      `CREATE TABLE "te xt"(a, b); INSERT INTO "te xt" VALUES('one', 'two'); CREATE TABLE gone(a);
      CREATE VIRTUAL TABLE a4 USING fts4(content="te xt"); CREATE VIRTUAL TABLE a5 USING fts5(a, content='TE xt');
      CREATE VIRTUAL TABLE b4 USING fts4(content="gone"); CREATE VIRTUAL TABLE b5 USING fts5(a, content=gone);
      DROP TABLE gone; INSERT INTO a4(a4) VALUES('rebuild'); INSERT INTO a5(a5) VALUES('rebuild')`,
    );
  }
  // Index b4 took its columns from there, so it can no longer be used or even dropped.
  using made = Connection.open(testLibrary(), { path, mode: "readwrite" });
  using loaded = openMemory();
  loaded.exec(dump(made));
  deepStrictEqual(loaded.query("SELECT docid FROM a4 WHERE a4 MATCH 'two'"), [[1]]);
  deepStrictEqual(loaded.query("SELECT rowid FROM a5 WHERE a5 MATCH 'one'"), [[1]]);
  deepStrictEqual(loaded.query("SELECT name FROM sqlite_schema WHERE name LIKE 'b_'"), [
    ["b4"],
    ["b5"],
  ]);
});

Deno.test("dumpDatabase() does not fill a full-text index with unreadable content, which would fail to load", () => {
  using made = openMemory();
  made.exec(`
    CREATE TABLE x(a); CREATE VIEW broken AS SELECT rowid, a FROM x; CREATE TABLE t(a); INSERT INTO t VALUES('one');
    CREATE VIRTUAL TABLE a4 USING fts4(a, content="broken"); CREATE VIRTUAL TABLE a5 USING fts5(a, content='broken');
    CREATE VIRTUAL TABLE b5 USING fts5(b, content='t');
    CREATE VIEW endless AS WITH RECURSIVE n(rowid, a) AS (SELECT 1, 1 UNION ALL SELECT rowid + 1, 1 FROM n) SELECT * FROM n;
    CREATE VIRTUAL TABLE e5 USING fts5(a, content='endless');
    CREATE VIRTUAL TABLE z5 USING fts5(a, content='t'); CREATE VIEW texts AS SELECT rowid, a FROM z5;
    CREATE VIRTUAL TABLE c5 USING fts5(a, content='texts');
    CREATE VIEW late AS WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 200000)
      SELECT i AS rowid, json(CASE i WHEN 200000 THEN 'x' ELSE 1 END) AS a FROM n;
    CREATE VIRTUAL TABLE d5 USING fts5(a, content='late');
    INSERT INTO z5(z5) VALUES('rebuild'); INSERT INTO c5(rowid, a) SELECT rowid, a FROM t;
    DROP TABLE x`);
  const text = dump(made);
  deepStrictEqual(text.match(/(?<=INSERT INTO ")\w5(?="\((?!"rank))/g), ["z5"]);
  using loaded = openMemory();
  loaded.exec(text);
  deepStrictEqual(loaded.query("SELECT rowid FROM c5 WHERE c5 MATCH 'one'"), [[1]]);
});

Deno.test(
  pinnedOnly("dumpDatabase() accounts for the shadow tables and options that FTS3 lacks"),
  () => {
    using made = openMemory();
    made.exec(`CREATE TABLE d_stat(a); INSERT INTO d_stat VALUES(1);
    CREATE VIRTUAL TABLE d USING fts3(a, content=x); INSERT INTO d VALUES('one', 'two')`);
    using loaded = openMemory();
    loaded.exec(dump(made));
    deepStrictEqual(loaded.query("SELECT a, content FROM d WHERE d MATCH 'two'"), [["one", "two"]]);
    deepStrictEqual(loaded.query("SELECT a FROM d_stat"), [[1]]);
  },
);

Deno.test(
  pinnedOnly("dumpDatabase() derives from an index's options which shadow tables it lacks"),
  () => {
    for (const table of ["fts4(a, matchinfo=fts3)", "fts5(a, columnsize='0')"]) {
      using made = openMemory();
      made.exec(`CREATE TABLE d_docsize(a); CREATE VIRTUAL TABLE d USING ${table}`);
      made.exec("INSERT INTO d_docsize VALUES(1)");
      using loaded = openMemory();
      loaded.exec(dump(made));
      deepStrictEqual(loaded.query("SELECT a FROM d_docsize"), [[1]]);
    }
  },
);

Deno.test("dumpDatabase() parses the content option as SQLite does and ignores lookalikes", () => {
  using made = openMemory();
  made.exec(
    `CREATE TABLE y(a); INSERT INTO y VALUES('from y'); CREATE TABLE z(a); INSERT INTO z VALUES('from z');
    CREATE VIEW v AS SELECT 1 AS a;
    CREATE VIRTUAL TABLE twice USING fts4(a, content=v, content=z); INSERT INTO twice(twice) VALUES('rebuild');
    CREATE VIRTUAL TABLE gone USING "fts4"(content="", a, content=y); INSERT INTO gone(gone) VALUES('rebuild');
    CREATE VIRTUAL TABLE own USING fts5(a, tokenize="unicode61 tokenchars ',content=y'"); INSERT INTO own VALUES('kept')`,
  );
  using loaded = openMemory();
  loaded.exec(dump(made));
  deepStrictEqual(loaded.query("SELECT a FROM twice WHERE twice MATCH 'z'"), [["from z"]]);
  deepStrictEqual(loaded.query("SELECT a FROM gone WHERE gone MATCH 'y'"), [["from y"]]);
  deepStrictEqual(loaded.query("SELECT a FROM own WHERE own MATCH 'kept'"), [["kept"]]);
});

Deno.test("dumpDatabase() copies a full-text index that is contentless or out of sync", () => {
  for (
    const table of [
      ...[
        "fts5(a, content='')",
        'fts4(content="", a)',
        "fts5(a, content='', contentless_delete=1)",
      ],
      ...["fts5(a, content=other)", "fts4(a, content=other)"],
    ]
  ) {
    using made = openMemory();
    made.exec(`CREATE TABLE other(a); INSERT INTO other VALUES('one'), ('one two');
      CREATE VIRTUAL TABLE bare USING ${table}; INSERT INTO bare(rowid, a) VALUES(2, 'one two')`);
    for (const tables of [[], ["bare", "other"]]) {
      using loaded = openMemory();
      loaded.exec(dump(made, tables));
      deepStrictEqual(loaded.query("SELECT rowid FROM bare WHERE a MATCH 'one'"), [[2]], table);
    }
    ok(!dump(made, ["other"]).includes("bare"));
  }
});

Deno.test("dumpDatabase() copies virtual tables whose module or tokenizer is missing", () => {
  using made = openMemory();
  made.exec(`CREATE VIRTUAL TABLE w USING fts5(a, tokenize=porter); INSERT INTO w VALUES('x');
    CREATE VIRTUAL TABLE m USING rtree(i, x, y); INSERT INTO m VALUES(1, 2, 3);
    PRAGMA writable_schema=ON;
    UPDATE sqlite_schema SET sql=replace(replace(sql, 'porter', 'mecab'), 'rtree', 'vec0');
    PRAGMA writable_schema=RESET`);
  using loaded = openMemory();
  loaded.exec(dump(made, ["w", "m"]));
  deepStrictEqual(loaded.query("SELECT c0, nodeno FROM w_content, m_rowid"), [["x", 1]]);
  throws(() => loaded.query("SELECT * FROM m"), /no such module: vec0/);
});

Deno.test("dumpDatabase() refuses a table that only its application could create again", () => {
  for (
    const sql of [
      "CREATE TABLE t(a CHECK(lower(a)))",
      "CREATE TABLE t(a COLLATE NOCASE)",
      "CREATE TABLE t(a); CREATE INDEX i ON t(lower(a))",
      "CREATE TABLE t(a); CREATE INDEX i ON t(a COLLATE NOCASE)",
    ]
  ) {
    using made = openMemory();
    made.exec(`${sql}; CREATE TABLE other(a); PRAGMA writable_schema=ON;
      UPDATE sqlite_schema SET sql=replace(replace(sql, 'lower', 'slug'), 'NOCASE', 'german');
      PRAGMA writable_schema=RESET`);
    throws(
      () => dump(made),
      { code: "bad_request", message: /table t as SQL.*(slug|german)/ },
      sql,
    );
    match(dump(made, ["other"]), /CREATE TABLE other/);
  }
});

Deno.test("dumpDatabase() dumps selected tables with their dependent objects", () => {
  using made = openMemory();
  made.exec(`CREATE TABLE a(x); CREATE TABLE b(x); CREATE INDEX ai ON a(x); CREATE INDEX bi ON b(x);
    CREATE VIEW v AS SELECT * FROM b; PRAGMA user_version=3`);
  throws(() => dump(made, ["a", "nope"]), { code: "bad_request", message: /no such table: nope$/ });
  const text = dump(made, ["A"]);
  deepStrictEqual(text.split("\n").slice(2, -2), [
    "CREATE TABLE a(x);",
    "CREATE INDEX ai ON a(x);",
  ]);
});

Deno.test("dumpDatabase() is not misled by tables named like pragma functions", () => {
  using made = openMemory();
  made.exec(
    `CREATE TABLE t(a, b AS (a)); INSERT INTO t(rowid, a) VALUES(2, 1); CREATE TABLE pragma_table_list(a);
    CREATE TABLE pragma_table_xinfo(a); CREATE TABLE pragma_index_list(a); CREATE TABLE pragma_table_info(a)`,
  );
  const text = dump(made);
  match(text, /INSERT INTO "t"\(rowid,"a"\) VALUES\(2,1\);/);
});

Deno.test("dumpDatabase() puts the semicolon after a statement's trailing comment", () => {
  using made = openMemory();
  for (
    const sql of [
      `CREATE TABLE t(a TEXT DEFAULT '--', "/*" INT /* -- */) STRICT -- rows`,
      "CREATE INDEX i ON t(a) -- it's",
      "CREATE INDEX j ON t(a) /* -- it",
      "CREATE VIEW v AS SELECT 1 -- /* one",
      "CREATE VIEW w AS SELECT 1 /* one */",
    ]
  ) {
    made.exec(sql);
  }
  const text = dump(made);
  using loaded = openMemory();
  loaded.exec(text);
  strictEqual(loaded.query("SELECT * FROM sqlite_schema").length, 5);
});

Deno.test("dumpDatabase() scans a long comment in linear time", () => {
  using made = openMemory();
  for (const [name, start] of [["v", "["], ["w", "/*"], ["x", "'"]]) {
    made.exec(`CREATE VIEW ${name} AS SELECT 1 AS a /*${`${start} `.repeat(100_000)}`);
  }
  const startMs = performance.now();
  ok(dump(made).endsWith("*/;\nCOMMIT;\n"));
  ok(performance.now() - startMs < 5_000);
});

Deno.test("textLiteral() doubles millions of quotes in little more memory than the text takes", () => {
  const count = 16_000_000;
  const before = Deno.memoryUsage().rss;
  const literal = textLiteral("'".repeat(count));
  const grown = Deno.memoryUsage().rss - before;
  strictEqual(literal.length, 2 * count + 2);
  ok(!/[^']/.test(literal));
  ok(grown < 200 * 1024 * 1024, `${grown} bytes more`);
});

Deno.test("dumpDatabase() prevents SQL injection through AUTOINCREMENT counters", () => {
  using made = openMemory();
  made.exec(`CREATE TABLE t(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO t VALUES(1);
    UPDATE sqlite_sequence SET seq='1); DROP TABLE t; --'`);
  checkSame(made);
});

Deno.test("dumpDatabase() dumps a table with the maximum number of columns", () => {
  using made = openMemory();
  const columns = Array.from({ length: 2000 }, (_, at) => `c${at}`);
  made.exec(`CREATE TABLE t(${columns}); INSERT INTO t(rowid, c0, c1999) VALUES(7, 1, 2)`);
  match(dump(made), /INSERT INTO "t" VALUES\(1,(?:NULL,){1998}2\);/);
});

Deno.test("dumpDatabase() ignores keywords and commas in comments and quoted text", () => {
  using made = openMemory();
  made.exec(
    `CREATE TABLE t(a CHECK(a <> 'random') /* CHECK(random()) */); INSERT INTO t VALUES('x');
    CREATE VIRTUAL TABLE f /* USING rtree( */ USING fts5(a -- , content=''
    , /* ) */ content=t); INSERT INTO f(f) VALUES('rebuild')`,
  );
  const text = dump(made);
  strictEqual(/ignore_check_constraints|writable_schema/.exec(text), null);
  using loaded = openMemory();
  loaded.exec(text);
  deepStrictEqual(loaded.query("SELECT a FROM f('x')"), [["x"]]);
});

Deno.test("dumpDatabase() reads a virtual table's name and options of many megabytes", () => {
  using made = openMemory();
  const name = "a".repeat(12e6);
  made.exec(`CREATE VIRTUAL TABLE ${name} USING dbstat`);
  made.exec(`CREATE TABLE ${name}b(a); CREATE VIRTUAL TABLE f USING fts4(a, content='${name}b')`);
  ok(dump(made).includes(`INSERT INTO "f"("f") VALUES('rebuild');`));
});
