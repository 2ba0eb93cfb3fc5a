/**
 * Tests reads on one connection against rqlite's API: their results, the statements that are
 * refused, and what counts as a write on `/db/request`.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { reasonText } from "../../base/errors/error_reasons.ts";
import { FORMAT } from "../../command/request.ts";
import { parseRequest } from "../../command/parsing/statement_parser.ts";
import { Connection } from "../../sqlite/connection.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { pinnedOnly, TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { JsonWriter } from "../results/json_writer.ts";
import { QueryRunner } from "./query_runner.ts";
import { openReader } from "./reader.ts";
import { nestedQuery, TestWriter } from "../testing/fixtures.ts";

/** A state with a table `foo`, a writer and a reader on it. */
class ReadTest implements Disposable {
  readonly writer: TestWriter;
  readonly #folder = new TemporaryFolder();
  readonly #session: ReturnType<typeof openReader>;
  readonly #json = new JsonWriter();
  readonly #runner: QueryRunner;
  /** Sizes of the chunks sent before the end of the result. */
  readonly chunks: number[] = [];
  /** The message that the host returns when a statement is interrupted. */
  stopMessage: string | undefined = undefined;

  constructor() {
    const path = this.#folder.file("db.sqlite");
    this.writer = new TestWriter(path);
    this.writer.run([
      "CREATE TABLE foo (id INTEGER NOT NULL PRIMARY KEY, name TEXT)",
      "INSERT INTO foo VALUES(1, 'fiona'), (2, 'declan')",
    ]);
    this.#session = openReader(testLibrary(), { path });
    this.#runner = new QueryRunner(this.#session, this.#json, {
      onChunk: () => this.chunks.push(this.#json.take().length),
      sentCount: 0,
      stopMessage: () => this.stopMessage,
      memoryBytes: 32 * 1024 * 1024,
      nowMs: () => 0,
    });
  }

  get stateIndex(): number {
    return this.#runner.stateIndex;
  }

  query(json: string, options: { readonly format?: number } = {}): string {
    this.#json.clear();
    this.#runner.run(parseRequest({ kind: "json", text: json }), {
      format: options.format ?? 0,
    });
    return this.#json.text();
  }

  sql(sql: string): string {
    return this.query(JSON.stringify([sql]));
  }

  isRead(...sql: readonly string[]): boolean {
    return this.#runner.isRead(parseRequest({ kind: "json", text: JSON.stringify(sql) }));
  }

  /** Runs `work` once, during the next statement that runs long enough. */
  whileRunning(work: () => void): void {
    let isDue = true;
    setProgressHandler(this.#session.connection, 1000, () => {
      if (isDue) work();
      isDue = false;
      return true;
    });
  }

  /** Changes the schema all the time, also while the reader loads it. */
  whileMigrating<T>(work: () => T): T {
    const path = this.#folder.file("db.sqlite");
    using other = Connection.open(testLibrary(), { path, mode: "readwrite" });
    other.exec("PRAGMA synchronous=OFF");
    // Prepared now, because one thread cannot prepare two statements at once.
    const steps = ["CREATE TABLE next(a)", "DROP TABLE IF EXISTS next"].map((sql) =>
      other.prepare(sql)
    );
    const migrate = (): boolean => {
      for (const statement of steps) {
        statement.step();
        statement.reset();
      }
      return true;
    };
    migrate();
    setProgressHandler(this.#session.connection, 20, migrate);
    try {
      return work();
    } finally {
      setProgressHandler(this.#session.connection, 1000, () => true);
    }
  }

  /** Interrupts the next statement that runs long enough, once. */
  interruptOnce(): void {
    let isDue = true;
    setProgressHandler(this.#session.connection, 1000, () => {
      const shouldContinue = !isDue;
      isDue = false;
      return shouldContinue;
    });
  }

  get isInTransaction(): boolean {
    return !this.#session.connection.isAutocommit;
  }

  [Symbol.dispose](): void {
    this.#session.connection.close();
    this.writer[Symbol.dispose]();
    this.#folder[Symbol.dispose]();
  }
}

const FOO =
  '{"columns":["id","name"],"types":["integer","text"],"values":[[1,"fiona"],[2,"declan"]]}';

Deno.test("Queries return one result per statement, as rqlite's API specifies", () => {
  using test = new ReadTest();
  strictEqual(test.sql("SELECT * FROM foo"), `[${FOO}]`);
  strictEqual(
    test.query('["", "SELECT * FROM foo", ";", "-----", "SELECT * FROM bar", "nonsense"]'),
    `[${FOO},{},{},{"error":"no such table: bar"},{"error":"near \\"nonsense\\": syntax error"}]`,
  );
  strictEqual(
    test.query('["-----","SELECT * FROM bar"]', { format: FORMAT.associative }),
    '[{"rows":[]},{"rows":[],"error":"no such table: bar"}]',
  );
  strictEqual(
    test.query('[["SELECT * FROM foo WHERE name=?", "\\"baz\\";DROP TABLE FOO"]]'),
    '[{"columns":["id","name"],"types":["integer","text"]}]',
  );
  strictEqual(
    test.query('[["SELECT id FROM foo WHERE name=:name", {"name":"fiona"}]]'),
    '[{"columns":["id"],"types":["integer"],"values":[[1]]}]',
  );
  strictEqual(
    test.query('[["SELECT ?", 1], ["SELECT ?, ?", 1]]'),
    '[{"columns":["?"],"types":["integer"],"values":[[1]]},' +
      '{"error":"not enough args to execute query: want 2 got 1"}]',
  );
});

Deno.test("An open reader uses new statistics immediately (Q5)", () => {
  using test = new ReadTest();
  const plan = "EXPLAIN QUERY PLAN SELECT * FROM t WHERE a=1 AND b=1";
  test.writer.run([
    "CREATE TABLE t(a, b)",
    "CREATE INDEX by_a ON t(a)",
    "CREATE INDEX by_b ON t(b)",
    "INSERT INTO t WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 999) SELECT i%2, i FROM n",
    "ANALYZE",
  ]);
  match(test.sql(plan), /USING INDEX by_b/);
  test.writer.run(["UPDATE t SET a=b, b=a", "ANALYZE t"]);
  match(test.sql(plan), /USING INDEX by_a/);
});

Deno.test("Only the last statement of a string is run, ignoring trailing whitespace", () => {
  using test = new ReadTest();
  strictEqual(
    test.sql("SELECT 1 AS a; SELECT 2 AS b"),
    '[{"columns":["b"],"types":["integer"],"values":[[2]]}]',
  );
  strictEqual(
    test.sql("SELECT 1 AS a;; -- end"),
    '[{"columns":["a"],"types":["integer"],"values":[[1]]}]',
  );
  strictEqual(
    test.query('[["SELECT ? AS a; SELECT ? AS b", 1, 2]]'),
    '[{"columns":["b"],"types":["integer"],"values":[[2]]}]',
  );
  strictEqual(
    test.sql("INSERT INTO foo VALUES(9, 'x'); SELECT 1"),
    `[{"error":"${reasonText("write_refused")}"}]`,
  );
  strictEqual(test.sql("SELECT 1; SELECT * FROM bar"), '[{"error":"no such table: bar"}]');
});

Deno.test("A write on the query path gets the specified error and changes nothing", () => {
  using test = new ReadTest();
  const writes = [
    "INSERT INTO foo VALUES(9, 'x')",
    "INSERT INTO foo VALUES(9, 'x') RETURNING *",
    "WITH w AS (SELECT 1) DELETE FROM foo",
    "UPDATE foo SET name=1",
    "DROP TABLE foo",
    "CREATE TABLE temp.x(a)",
    "CREATE TEMP TABLE x(a)",
    "VACUUM",
    "VACUUM INTO '/tmp/dust-must-not-exist'",
    "ANALYZE",
    "PRAGMA user_version=5",
    "BEGIN IMMEDIATE; DELETE FROM foo",
  ];
  for (const sql of writes) {
    strictEqual(test.sql(sql), `[{"error":"${reasonText("write_refused")}"}]`, sql);
  }
  strictEqual(test.sql("SELECT * FROM foo"), `[${FOO}]`);
});

Deno.test("Reads may see node-local information but cannot leave connection state behind", () => {
  using test = new ReadTest();
  strictEqual(
    test.sql("PRAGMA journal_mode"),
    '[{"columns":["journal_mode"],"types":["text"],"values":[["wal"]]}]',
  );
  match(test.sql("SELECT sqlite_version()"), /"values":\[\["3\./);
  match(test.sql("SELECT random() IS NOT NULL AS r"), /\[\[1\]\]/);
  match(test.sql("PRAGMA foreign_keys=ON; PRAGMA foreign_keys"), /\[\[1\]\]/);
  match(test.sql("PRAGMA foreign_keys"), /\[\[0\]\]/);
  match(
    test.sql("EXPLAIN QUERY PLAN DELETE FROM foo"),
    /"columns":\["id","parent","notused","detail"\]/,
  );
  match(test.sql("EXPLAIN INSERT INTO foo VALUES(1, 2)"), /"columns":\["addr","opcode"/);
  for (
    const sql of [
      "PRAGMA reverse_unordered_selects=1",
      "PRAGMA writable_schema=1",
      "SELECT load_extension('x')",
    ]
  ) {
    match(test.sql(sql), /not authorized/, sql);
  }
  match(test.sql("ATTACH ':memory:' AS x"), /error/);
  for (const sql of ["BEGIN", "SAVEPOINT a", "COMMIT", "ROLLBACK", "RELEASE a"]) {
    match(test.sql(sql), /still open|no transaction is active|no such savepoint/, sql);
  }
  ok(!test.isInTransaction);
});

Deno.test("Reads report the current foreign key setting, not the one at startup", () => {
  using test = new ReadTest();
  const answer = (value: number): string =>
    `[{"columns":["foreign_keys"],"types":["integer"],"values":[[${value}]]}]`;
  for (const value of [0, 1, 0]) {
    test.writer.run([`PRAGMA default_foreign_keys=${value}`]);
    strictEqual(test.sql("PRAGMA foreign_keys"), answer(value));
    strictEqual(test.sql("SELECT 1; PRAGMA main.Foreign_Keys"), answer(value));
  }
});

Deno.test("Statements that clients send when they connect are harmless and succeed", () => {
  using test = new ReadTest();
  // SQLAlchemy checks both schemas for a table before it creates one.
  for (const schema of ["main", "temp"]) {
    match(test.sql(`PRAGMA ${schema}.table_info("no one")`), /"columns":\["cid","name"/, schema);
  }
  for (
    const sql of [
      "PRAGMA legacy_alter_table=OFF",
      "PRAGMA cache_size=1",
      "PRAGMA no_such_pragma=1",
    ]
  ) {
    strictEqual(test.sql(sql), "[{}]", sql);
  }
  match(test.sql("PRAGMA recursive_triggers"), /"values":\[\[0\]\]/);
  strictEqual(
    test.sql("PRAGMA temp.user_version=5"),
    `[{"error":"${reasonText("write_refused")}"}]`,
  );
});

Deno.test("A user table may be named like a pragma function", () => {
  using test = new ReadTest();
  test.writer.run(["CREATE TABLE pragma_notes(a)", "INSERT INTO pragma_notes VALUES(1)"]);
  doesNotMatch(test.writer.run(["UPDATE pragma_notes SET a=a+1"]), /error/);
  match(test.sql("SELECT a FROM pragma_notes"), /"values":\[\[2\]\]/);
});

Deno.test("A pragma finds a table that the reader did not know when it classified the request", () => {
  using test = new ReadTest();
  for (
    const [at, pragma] of ["index_list(tN)", "foreign_key_list(tN)", "index_info(iN)"].entries()
  ) {
    test.writer.run([`CREATE TABLE t${at}(a REFERENCES foo)`, `CREATE INDEX i${at} ON t${at}(a)`]);
    const sql = `PRAGMA ${pragma.replace("N", `${at}`)}`;
    ok(test.isRead(sql));
    match(test.sql(sql), /"values":\[\[0,/);
  }
});

Deno.test("A description has the columns that a table has now", () => {
  using test = new ReadTest();
  const describe = () => test.query('["SELECT * FROM foo"]', { format: FORMAT.description });
  doesNotMatch(describe(), /added/);
  test.writer.run(["ALTER TABLE foo ADD added"]);
  match(describe(), /added/);
});

Deno.test("QueryRunner does not cache EXPLAIN, which would not notice a dropped table", () => {
  using test = new ReadTest();
  // A cached plain EXPLAIN would read the table name from freed memory.
  for (const kind of ["EXPLAIN QUERY PLAN", "EXPLAIN"]) {
    test.writer.run(["CREATE TABLE bar(a)"]);
    test.sql("SELECT * FROM foo");
    match(test.sql(`${kind} INSERT INTO bar VALUES(1)`), /"columns"/);
    test.writer.run(["DROP TABLE bar"]);
    test.sql("SELECT * FROM foo");
    match(test.sql(`${kind} INSERT INTO bar VALUES(1)`), /no such table: bar/);
  }
});

Deno.test("System tables are hidden from reads (Q7)", () => {
  using test = new ReadTest();
  strictEqual(
    test.sql("SELECT * FROM sqlite_master"),
    '[{"columns":["type","name","tbl_name","rootpage","sql"],"types":["text","text","text","int","text"],' +
      '"values":[["table","foo","foo",2,"CREATE TABLE foo (id INTEGER NOT NULL PRIMARY KEY, name TEXT)"]]}]',
  );
  for (
    const sql of [
      "SELECT name FROM sqlite_schema WHERE type='table'",
      "SELECT tbl_name AS name FROM main.sqlite_master",
      "SELECT name FROM (SELECT name FROM sqlite_master)",
      // Rails sends this query.
      "SELECT name FROM pragma_table_list WHERE schema <> 'temp' AND type IN ('table') " +
      "AND name NOT IN ('sqlite_sequence', 'sqlite_schema')",
      "SELECT l.name AS t FROM pragma_table_list l WHERE name NOT IN ('sqlite_schema', 'sqlite_temp_schema')",
    ]
  ) {
    match(test.sql(sql), /"values":\[\["foo"\]\]/, sql);
  }
  doesNotMatch(test.sql("PRAGMA table_list"), /dust/);
  match(test.sql("SELECT * FROM sqlite_dust_state"), /prohibited/);
});

Deno.test({
  ...pinnedOnly("System tables are not counted in the schema, so an empty database looks empty"),
  fn(): void {
    using test = new ReadTest();
    const cases: readonly (readonly [string, string])[] = [
      ["SELECT count(*) AS n FROM sqlite_master", "[1]"],
      ["SELECT name FROM sqlite_schema LIMIT 1", '["foo"]'],
      ["SELECT sql IS NOT NULL AS n FROM main.sqlite_master ORDER BY rowid", "[1]"],
      ["SELECT group_concat(name) AS n FROM (SELECT name FROM sqlite_master)", '["foo"]'],
      ["SELECT count(*) AS n FROM sqlite_master a, sqlite_master b", "[1]"],
      [
        "SELECT a.x, m.name FROM (SELECT 1 AS x) a LEFT JOIN sqlite_master m ON m.name='-'",
        "[1,null]",
      ],
    ];
    for (const [sql, row] of cases) ok(test.sql(sql).includes(`"values":[${row}]`), sql);
    doesNotMatch(test.sql("SELECT name AS shown FROM pragma_table_list"), /dust/);
    match(test.sql("SELECT count(*) AS n FROM pragma_table_list('foo')"), /\[\[1\]\]/);
    test.writer.run(["DROP TABLE foo"]);
    match(test.sql("SELECT EXISTS(SELECT 1 FROM sqlite_master) AS n"), /\[\[0\]\]/);
    match(
      test.writer.run(["SELECT count(*) AS n FROM sqlite_master"], { rows: true }),
      /\[\[0\]\]/,
    );
    test.writer.run(["VACUUM"]);
    test.writer.run(["CREATE TABLE after_vacuum(a)"]);
    match(test.sql("SELECT name FROM sqlite_master"), /\[\["after_vacuum"\]\]/);
  },
});

Deno.test("New columns are visible after the writer has added them", () => {
  using test = new ReadTest();
  test.sql("SELECT * FROM foo");
  test.writer.run(["ALTER TABLE foo ADD COLUMN age DEFAULT 7"]);
  match(test.sql("SELECT * FROM foo"), /"columns":\["id","name","age"\]/);
});

Deno.test("All statements see one snapshot, whose index is known, and all run after errors", () => {
  using test = new ReadTest();
  strictEqual(
    test.query('["SELECT count(*) AS n FROM foo", "nonsense", "SELECT 1 AS a"]'),
    '[{"columns":["n"],"types":["integer"],"values":[[2]]},' +
      '{"error":"near \\"nonsense\\": syntax error"},{"columns":["a"],"types":["integer"],"values":[[1]]}]',
  );
  ok(!test.isInTransaction);
  strictEqual(test.stateIndex, 2);
  test.writer.run(["INSERT INTO foo VALUES(3, 'x')"]);
  test.query('["SELECT 1"]');
  strictEqual(test.stateIndex, 3);
});

Deno.test("A request sees one state and reports its index, despite concurrent writes", () => {
  using test = new ReadTest();
  test.whileRunning(() => test.writer.run(["INSERT INTO foo VALUES(3, 'x')"]));
  const long = "SELECT count(*) AS n FROM foo a, foo b, foo c, foo d, foo e, foo f, foo g, foo h";
  match(
    test.query(JSON.stringify([long, "SELECT count(*) AS n FROM foo"])),
    /\[\[256\]\].*\[\[2\]\]/,
  );
  strictEqual(test.stateIndex, 2);
  match(test.sql("SELECT count(*) AS n FROM foo"), /\[\[3\]\]/);
  strictEqual(test.stateIndex, 3);
});

Deno.test("isRead() uses SQLite's classification of every statement", () => {
  using test = new ReadTest();
  const reads = [
    "SELECT * FROM foo",
    "VALUES(1)",
    "WITH w AS (SELECT 1) SELECT * FROM w",
    "PRAGMA table_info(foo)",
    "PRAGMA journal_mode",
    "-- nothing",
    "",
    "BEGIN",
    "EXPLAIN DELETE FROM foo",
    "SELECT 1; SELECT 2",
  ];
  const writes = [
    "SELECT * FROM missing",
    "nonsense",
    "INSERT INTO foo VALUES(1, 2)",
    "SELECT 1; DELETE FROM foo",
    "CREATE TABLE x(a)",
    "PRAGMA user_version=1",
    "PRAGMA foreign_keys=ON",
    "DELETE FROM foo RETURNING *",
    "ATTACH 'x' AS y",
  ];
  deepStrictEqual(reads.filter((sql) => !test.isRead(sql)), []);
  deepStrictEqual(writes.filter((sql) => test.isRead(sql)), []);
  ok(!test.isRead("SELECT 1", "DELETE FROM foo"));
});

Deno.test("A query that exceeds its memory limit fails only its statement", () => {
  using test = new ReadTest();
  const sort = (
    rows: number,
  ): string => `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT ${rows})
      SELECT count(*) AS n FROM (SELECT DISTINCT zeroblob(1000000) || x AS b FROM c)`;
  const few = '{"columns":["n"],"types":["integer"],"values":[[5]]}';
  const sent = JSON.stringify([sort(5), sort(100), sort(5)]);
  strictEqual(test.query(sent), `[${few},{"error":"out of memory"},${few}]`);
  // It cannot even be compiled.
  const long = `SELECT 1 IN (${"1,".repeat(600_000)}1)`;
  strictEqual(test.sql(long), '[{"error":"out of memory"}]');
  ok(test.isRead(long));
  strictEqual(test.query(JSON.stringify([sort(5)])), `[${few}]`);
});

Deno.test("A query nested too deeply for the stack fails only its statement, not the process", () => {
  using test = new ReadTest();
  const few = '{"columns":["a"],"types":["integer"],"values":[[1],[2],[2]]}';
  const sent = JSON.stringify([nestedQuery(200), nestedQuery(990), nestedQuery(200)]);
  strictEqual(test.query(sent), `[${few},{"error":"out of memory"},${few}]`);
  ok(test.isRead(nestedQuery(990)));
});

Deno.test("A query hit by an interrupt meant for another query is retried (Q12)", () => {
  using test = new ReadTest();
  const count =
    "SELECT count(*) AS n FROM foo a, foo b, foo c, foo d, foo e, foo f, foo g, foo h, foo i";
  test.interruptOnce();
  match(test.sql(count), /\[\[512\]\]/);
  test.interruptOnce();
  test.stopMessage = "query timeout";
  strictEqual(test.sql(count), '[{"error":"query timeout"}]');
});

Deno.test("Results of many statements are streamed, so their total is not limited to 256 MB", () => {
  using test = new ReadTest();
  const rest = test.query(JSON.stringify(Array(10).fill("SELECT printf('%040000d', 1)")));
  deepStrictEqual(test.chunks.length, 5);
  ok(rest.endsWith("]") && test.chunks.every((length) => length < 100_000));
});

for (
  const [sql, isRead] of [
    ["SELECT * FROM words", true],
    ["INSERT INTO words VALUES('a')", false],
    ["SELECT * FROM missing", false],
  ] as const
) {
  Deno.test(`A request is classified while the schema keeps changing: ${sql}`, () => {
    using test = new ReadTest();
    doesNotMatch(test.writer.run(["CREATE VIRTUAL TABLE words USING fts5(a)"]), /error/);
    strictEqual(test.whileMigrating(() => test.isRead(sql)), isRead);
    test.writer.run(["INSERT INTO foo VALUES(3, 'later')"]);
    match(test.sql("SELECT * FROM foo"), /later/);
  });
}
