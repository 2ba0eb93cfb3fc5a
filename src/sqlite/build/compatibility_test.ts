/**
 * Statements keep the outcomes that they have in released versions of Dust, where SQLite has since
 * changed them. These tests are ignored on the system's library, which is used when there is no C
 * compiler.
 */
import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import { setSwitches } from "../settings.ts";
import { StatementStatus } from "../statement.ts";
import { openMemory, pinnedOnly } from "../testing/fixtures.ts";

function testPinned(name: string, fn: () => void): void {
  Deno.test({ ...pinnedOnly(name), fn });
}

testPinned("Patch json-of-subqueries: JSON from a subquery nests as JSON, not as a string", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a); INSERT INTO t VALUES (1), (2)");
  const sql = "SELECT json_object('items', (SELECT json_group_array(a) FROM t))";
  deepStrictEqual(db.query(sql), [['{"items":[1,2]}']]);
});

testPinned("Patch rtree-rounding: an R-Tree stores the coordinates that it always has", () => {
  using db = openMemory();
  db.exec(`CREATE VIRTUAL TABLE r USING rtree(id, a, b);
    INSERT INTO r VALUES (1, 0.1, 0.7), (2, -0.7, -0.1)`);
  deepStrictEqual(db.query("SELECT a, b FROM r ORDER BY id"), [
    [0.09999998658895493, 0.7000001072883606],
    [-0.7000001072883606, -0.09999998658895493],
  ]);
});

testPinned("Patch union-order: UNION with LIMIT 1 returns the smallest row", () => {
  using db = openMemory();
  deepStrictEqual(db.query("SELECT 3 UNION SELECT 1 LIMIT 1"), [[1]]);
});

testPinned("Patch dropped-foreign-keys: DROP CONSTRAINT refuses a foreign key", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a PRIMARY KEY, b, CONSTRAINT k FOREIGN KEY (b) REFERENCES t)");
  throws(() => db.exec("ALTER TABLE t DROP CONSTRAINT k"), /constraint may not be dropped: k/);
});

testPinned("Patch rowid-names: a column named oid can be added, renamed and dropped", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a); INSERT INTO t VALUES (1); ALTER TABLE t ADD oid DEFAULT 7");
  db.exec("ALTER TABLE t RENAME oid TO b; ALTER TABLE t RENAME b TO oid");
  deepStrictEqual(db.query("SELECT oid FROM t"), [[7]]);
  db.exec("ALTER TABLE t DROP oid");
  deepStrictEqual(db.query("SELECT oid FROM t"), [[1]]);
});

testPinned("SQLITE_MAX_CTES: each of 1,500 inserted rows can look up a value", () => {
  using db = openMemory();
  const rows = Array(1500).fill("((SELECT id FROM owner))").join(", ");
  db.exec(`CREATE TABLE t(a); WITH owner(id) AS (SELECT 2) INSERT INTO t VALUES ${rows}`);
  deepStrictEqual(db.query("SELECT sum(a) FROM t"), [[3000]]);
  const SQLITE_LIMIT_CTES = 15;
  strictEqual(db.library.symbols.sqlite3_limit(db.pointer, SQLITE_LIMIT_CTES, -1), 0);
});

testPinned("Patch added-check-of-nulls: a CHECK that is NULL for a row cannot be added", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a); INSERT INTO t VALUES (NULL)");
  throws(() => db.exec("ALTER TABLE t ADD CHECK (a > 0)"), /constraint failed/);
  db.exec("ALTER TABLE t ADD CHECK (a IS NULL OR a > 0)");
});

testPinned("Patch plans-without-parameters: a sorted lookup is compiled only once", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a, b); INSERT INTO t VALUES (1, 2)");
  using statement = db.prepare("SELECT b FROM t WHERE a = ? ORDER BY b");
  for (const value of [0, 1, 2]) {
    statement.clearBindings();
    statement.bindInteger(1, value);
    statement.run();
  }
  strictEqual(statement.status(StatementStatus.REPREPARE), 0);
});

testPinned("Patch trigger-depth-message: a cascade that is too deep keeps its error", () => {
  using db = openMemory();
  db.exec(`PRAGMA foreign_keys = ON;
    CREATE TABLE t(id INTEGER PRIMARY KEY, parent REFERENCES t ON DELETE CASCADE);
    WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n LIMIT 1100)
      INSERT INTO t SELECT x, nullif(x - 1, 0) FROM n`);
  throws(() => db.exec("DELETE FROM t WHERE id = 1"), {
    message: "too many levels of trigger recursion",
  });
});

testPinned("Patch negative-zero: a numeric column stores -0.0 as zero", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a INTEGER, b REAL) STRICT; INSERT INTO t VALUES (-0.0, -0.0)");
  deepStrictEqual(db.query("SELECT typeof(a), b FROM t"), [["integer", 0]]);
});

testPinned("Patch rounding: a result of zero keeps its sign", () => {
  using db = openMemory();
  deepStrictEqual(db.query("SELECT round(-0.2), round(-0.001, 2)"), [[0, -0]]);
});

testPinned("Patch too-big: a value that is too large leaves the transaction open", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a); BEGIN; INSERT INTO t VALUES (1)");
  throws(() => db.exec("INSERT INTO t VALUES (zeroblob(2000000000))"), /too big/);
  db.exec("COMMIT");
  deepStrictEqual(db.query("SELECT a FROM t"), [[1]]);
});

testPinned("Patch dropped-quoted-columns: a column can be dropped before its view", () => {
  using db = openMemory();
  db.exec(`CREATE TABLE t(a, b); CREATE VIEW v AS SELECT "a", "b" FROM t; ALTER TABLE t DROP b`);
  deepStrictEqual(db.query("SELECT name FROM pragma_table_info('t')"), [["a"]]);
});

testPinned("Patch indexes-of-shadow-tables: only a unique index is refused", () => {
  using db = openMemory();
  setSwitches(db, { defensive: true });
  db.exec("CREATE VIRTUAL TABLE f USING fts5(a); CREATE INDEX plain ON f_content(c0)");
  throws(() => db.exec("CREATE UNIQUE INDEX one ON f_content(c0)"), /may not have a unique index/);
});

testPinned("Patch fts5-rebuild: 'rebuild' keeps the version number of the settings", () => {
  using db = openMemory();
  db.exec("CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f(f) VALUES ('rebuild')");
  const cookie = "SELECT hex(substr(block, 1, 4)) FROM f_data WHERE id = 10";
  deepStrictEqual(db.query(cookie), [["00000000"]]);
});

testPinned("Patch fts5-secure-delete: an index with contentless_delete=1 takes the setting", () => {
  using db = openMemory();
  db.exec(`CREATE VIRTUAL TABLE f USING fts5(a, content='', contentless_delete=1);
    INSERT INTO f(f, rank) VALUES ('secure-delete', 1)`);
  deepStrictEqual(db.query("SELECT v FROM f_config WHERE k = 'secure-delete'"), [[1]]);
});

testPinned("Patch percentiles: median() adds half of the difference to the lower value", () => {
  using db = openMemory();
  const [low, high] = [5.11, 13.55];
  const sql = `SELECT median(column1) FROM (VALUES (${low}), (${high}))`;
  deepStrictEqual(db.query(sql), [[low + (high - low) / 2]]);
});

testPinned("Patch text-defaults: existing rows read an added default as it was written", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a); INSERT INTO t VALUES (1); ALTER TABLE t ADD price TEXT DEFAULT 1.50");
  deepStrictEqual(db.query("SELECT price FROM t"), [["1.50"]]);
});

testPinned("Patch fts5-tokenizer-error: a transaction commits without the row that failed", () => {
  using db = openMemory();
  setSwitches(db, { writableSchema: true });
  db.exec(`CREATE TABLE t(a); CREATE VIRTUAL TABLE f USING fts5(a, tokenize=porter);
    UPDATE sqlite_schema SET sql = replace(sql, 'porter', 'missing');
    PRAGMA writable_schema = RESET;
    BEGIN; INSERT INTO t VALUES (1)`);
  throws(() => db.exec("INSERT INTO f VALUES ('text')"), /no such tokenizer/);
  db.exec("COMMIT");
  deepStrictEqual(db.query("SELECT a FROM t UNION ALL SELECT id FROM f_content"), [[1]]);
});

testPinned("Patch text-infinity: the text 'inf' is no number", () => {
  using db = openMemory();
  deepStrictEqual(db.query("SELECT CAST('inf' AS REAL), 'Inf' + 1"), [[0, 1]]);
  throws(() => db.query("SELECT vector32('[inf]')"), /invalid float at position 0/);
});
