/**
 * Bugs of SQLite that ordinary SQL reached in a release of Dust. Each is fixed by SQLite itself or by
 * a hunk of 03-upstream-bugs.patch, and its test stays when SQLite's fix replaces the hunk.
 */
import { deepStrictEqual, throws } from "node:assert/strict";
import { type FlatQuery, testInMemory } from "../testing/fixtures.ts";

/** The numbers 1 to `count`, as the table `n(i)`. */
function numbers(count: number): string {
  return `WITH RECURSIVE n(i) AS (VALUES (1) UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`;
}

function assertIntact(query: FlatQuery): void {
  deepStrictEqual(query("PRAGMA integrity_check"), ["ok"]);
}

testInMemory("A trigger can delete a large row and then insert into its table", (db, query) => {
  db.exec(`CREATE TABLE t(a PRIMARY KEY, b, c) WITHOUT ROWID;
    CREATE INDEX tc ON t(c);
    CREATE TABLE u(x);
    ${numbers(9)} INSERT INTO t SELECT i, zeroblob(iif(i < 9, 420, 10400)), i FROM n;
    CREATE TRIGGER r AFTER INSERT ON u BEGIN
      DELETE FROM t WHERE c IS NULL OR a > 8;
      INSERT INTO t VALUES (0, 0, 0);
    END;
    INSERT INTO u VALUES (1)`);
  deepStrictEqual(query("SELECT a FROM t ORDER BY a"), [0, 1, 2, 3, 4, 5, 6, 7, 8]);
  assertIntact(query);
});

testInMemory("A descending index does not change a row value's NOT IN", (db, query) => {
  db.exec(`CREATE TABLE pair(a, b); INSERT INTO pair VALUES (5, NULL), (2, 5), (5, 8);
    CREATE TABLE probe(a, b); INSERT INTO probe VALUES (NULL, 5), (5, 1), (2, 1), (9, 9), (2, 5);
    CREATE INDEX descending ON pair(a DESC, b DESC)`);
  // (NULL, 5) may equal (2, 5), and (5, 1) may equal (5, NULL).
  const sql = "SELECT a, b FROM probe WHERE (a, b) NOT IN (SELECT a, b FROM pair) ORDER BY a";
  deepStrictEqual(query(sql), [2, 1, 9, 9]);
  db.exec("DELETE FROM pair; INSERT INTO pair VALUES (NULL, 1), (7, 7), (1, 3)");
  deepStrictEqual(query(sql), [null, 5, 2, 5, 9, 9]);
});

for (const detail of ["none", "column", "full"]) {
  testInMemory(`FTS5 with detail=${detail} deletes a replaced row securely`, (db, query) => {
    db.exec(`CREATE VIRTUAL TABLE f USING fts5(body, detail=${detail});
      INSERT INTO f(rowid, body) VALUES (1, 'pear'), (2, 'apple');
      REPLACE INTO f(rowid, body) VALUES (1, 'pear');
      INSERT INTO f(f, rank) VALUES ('secure-delete', 1);
      DELETE FROM f WHERE rowid = 1`);
    deepStrictEqual(query("SELECT rowid FROM f('pear OR apple')"), [2]);
    assertIntact(query);
  });
}

testInMemory("FTS5 finds no other rows after a secure delete of a long row", (db, query) => {
  db.exec(`CREATE VIRTUAL TABLE f USING fts5(body);
    INSERT INTO f(f, rank) VALUES ('pgsz', 32), ('secure-delete', 1)`);
  const rows = ["ab", "ab", "ab", "ab", "yz", "yz"].map((word) => `('${`${word} `.repeat(40)}')`);
  db.exec(`INSERT INTO f VALUES ${rows.join()}; DELETE FROM f WHERE rowid = 4`);
  deepStrictEqual(query("SELECT rowid FROM f('ab AND yz')"), []);
  deepStrictEqual(query("SELECT rowid FROM f('yz NOT ab')"), [5, 6]);
});

testInMemory("FTS5 with trigrams finds LIKE in a column without an index", (db, query) => {
  db.exec(`CREATE VIRTUAL TABLE f USING fts5(title, path UNINDEXED, tokenize=trigram);
    INSERT INTO f VALUES ('notes', '/home/ann')`);
  deepStrictEqual(query("SELECT title FROM f WHERE path LIKE '%home%'"), ["notes"]);
});

testInMemory("FTS5 finds no row for a rowid that is no integer", (db, query) => {
  db.exec("CREATE VIRTUAL TABLE f USING fts5(body); INSERT INTO f VALUES ('pear'), ('pear')");
  deepStrictEqual(query("SELECT rowid FROM f('pear') WHERE rowid = ?", "none"), []);
});

testInMemory("FTS5 renames and drops the unindexed columns of a contentless index", (db, query) => {
  db.exec(`CREATE VIRTUAL TABLE f
      USING fts5(body, path UNINDEXED, content='', contentless_unindexed=1);
    INSERT INTO f(rowid, body, path) VALUES (1, 'pear', '/a');
    ALTER TABLE f RENAME TO g`);
  deepStrictEqual(query("SELECT path FROM g('pear')"), ["/a"]);
  db.exec("DROP TABLE g");
  deepStrictEqual(query("SELECT name FROM sqlite_schema"), []);
});

testInMemory("Patch jsonb-cache: json_set() keeps an index on jsonb() right", (db, query) => {
  db.exec(`CREATE TABLE invoice(doc); CREATE INDEX by_doc ON invoice(jsonb(doc));
    INSERT INTO invoice VALUES (json_object('state', 'sent', 'text', '${"x".repeat(200)}'));
    UPDATE invoice SET doc = json_set(doc, '$.state', 'paid')`);
  assertIntact(query);
});

testInMemory("Patch deleted-overflow: a trigger can delete a long key and insert", (db, query) => {
  db.exec(`CREATE TABLE file(id PRIMARY KEY, content, owner) WITHOUT ROWID;
    CREATE TABLE archive(content);
    CREATE TABLE event(name);
    INSERT INTO file VALUES (1, zeroblob(1200), 7), (2, zeroblob(300000), 7), (3, '', 7),
      (10, zeroblob(480), 7), (11, zeroblob(480), 7);
    CREATE TRIGGER rotate AFTER INSERT ON event BEGIN
      DELETE FROM file WHERE id IN (0, 1) AND owner = 7;
      INSERT INTO archive VALUES (zeroblob(300000));
      INSERT INTO file VALUES (4, '', 7);
    END;
    INSERT INTO event VALUES ('rotate')`);
  deepStrictEqual(query("SELECT id FROM file"), [2, 3, 4, 10, 11]);
  assertIntact(query);
});

testInMemory("Patch self-reference: a row that is its own parent can be updated", (db, query) => {
  db.exec(`PRAGMA foreign_keys = ON;
    CREATE TABLE folder(id INTEGER PRIMARY KEY, name, parent REFERENCES folder(id));
    CREATE INDEX by_name ON folder(lower(name)) WHERE parent IS NOT NULL;
    INSERT INTO folder VALUES (1, 'Root', 1), (2, 'Mail', 1);
    UPDATE folder SET id = 1, parent = 1 WHERE id = 1`);
  assertIntact(query);
});

testInMemory("Patch unique-recheck: a row that a trigger keeps still conflicts", (db, query) => {
  db.exec(`PRAGMA recursive_triggers = ON;
    CREATE TABLE seat(hall, number, guest UNIQUE, PRIMARY KEY (hall, number)) WITHOUT ROWID;
    CREATE TRIGGER keep BEFORE DELETE ON seat BEGIN SELECT RAISE(IGNORE); END;
    INSERT INTO seat VALUES (1, 1, 'Ann'), (2, 2, 'Bo')`);
  throws(() => db.exec("UPDATE OR REPLACE seat SET guest = 'Ann' WHERE hall = 2"), /UNIQUE/);
  assertIntact(query);
});

/** A schema with rows, a query, and the values that it must return. */
const QUERIES: Readonly<Record<string, readonly [string, string, readonly unknown[]]>> = {
  "partial-constants: an UPDATE sees what its trigger has changed": [
    `CREATE TABLE job(round INT, goal INT, is_due INT);
      INSERT INTO job VALUES (1, 1, NULL), (1, 1, NULL);
      CREATE INDEX first_round ON job(goal) WHERE round = 1;
      CREATE TRIGGER advance AFTER UPDATE OF is_due ON job
        BEGIN UPDATE job SET round = 5, goal = 5; END;
      UPDATE job SET is_due = (round = goal) WHERE round = 1`,
    "SELECT is_due FROM job",
    [1, 1],
  ],
  "unsorted-cte: max() of a sorted common table expression that is used twice": [
    "CREATE TABLE bid(name, amount); INSERT INTO bid VALUES ('Ann', 20), ('Bo', 90), ('Cy', 50)",
    `WITH b AS (SELECT DISTINCT name, amount FROM bid ORDER BY amount)
      SELECT name FROM b WHERE amount = (SELECT max(amount) FROM b) ORDER BY name`,
    ["Bo"],
  ],
  "distinct-filter: count(DISTINCT) finds the few rows that pass its FILTER": [
    `CREATE TABLE visit(user, has_paid, page);
      ${numbers(200)} INSERT INTO visit SELECT i % 2, i > 198, zeroblob(50) FROM n;
      CREATE INDEX by_user ON visit(user, has_paid); ANALYZE`,
    "SELECT count(DISTINCT user) FILTER (WHERE has_paid) FROM visit",
    [2],
  ],
  "distinct-offset: a subquery is NULL if its OFFSET skips all rows": [
    "CREATE TABLE a(x); CREATE TABLE b(x); INSERT INTO a VALUES (1), (1), (2)",
    "SELECT (SELECT DISTINCT x FROM a UNION ALL SELECT x FROM b LIMIT 1 OFFSET 2)",
    [null],
  ],
  "nulls-last: min() over an IN passes over NULL": [
    `CREATE TABLE bug(team, state, day);
      INSERT INTO bug VALUES (1, 'a', 30), (1, 'b', NULL), (1, 'b', 10), (2, 'a', NULL),
        (2, 'c', 5), (3, 'a', 20);
      CREATE INDEX by_team ON bug(team, state, day); ANALYZE`,
    "SELECT min(day) FROM bug WHERE team = 1 AND state IN ('a', 'b')",
    [10],
  ],
  "in-collation: min() uses its own collation, and not that of an IN": [
    `CREATE TABLE tag(name TEXT COLLATE NOCASE); CREATE INDEX by_name ON tag(name);
      INSERT INTO tag VALUES ('sql'), ('SQL')`,
    "SELECT min(name COLLATE BINARY) FROM tag WHERE name IN ('sql', 'raft')",
    ["SQL"],
  ],
  "subquery-in-or: two conditions with OR find the row of a view": [
    `CREATE TABLE item(id INT, shelf INT); CREATE TABLE label(id INT, color TEXT);
      INSERT INTO item VALUES (4, 9); INSERT INTO label VALUES (4, 'red');
      CREATE INDEX by_shelf ON item(shelf, id); CREATE INDEX by_id ON item(id);
      CREATE VIEW stock AS
        SELECT id, shelf, (SELECT color FROM label WHERE label.id = item.id) AS color FROM item`,
    "SELECT id FROM stock WHERE (shelf = 1 OR id = 4) AND (color = 'red' OR color = 'blue')",
    [4],
  ],
  "or-of-right-join: a RIGHT JOIN has no row that fails both sides of an OR": [
    "CREATE TABLE t(id INTEGER PRIMARY KEY, v); INSERT INTO t VALUES (1, 7), (2, 7), (3, 7); ANALYZE",
    `SELECT DISTINCT b.v FROM t a JOIN t b ON b.id > a.id RIGHT JOIN t c JOIN t d
      WHERE b.v = 8 OR b.v IS 9`,
    [],
  ],
  "window-skip: a frame of following rows with a FILTER has all its rows": [
    `CREATE TABLE t(x); ${numbers(5)} INSERT INTO t SELECT i FROM n`,
    `SELECT sum(x) FILTER (WHERE x > 1) OVER (ORDER BY x ROWS BETWEEN 2 FOLLOWING AND 3 FOLLOWING)
      FROM t`,
    [3 + 4, 4 + 5, 5, null, null],
  ],
  "window-group: a query with a window function can group by a constant": [
    "CREATE TABLE t(x); INSERT INTO t VALUES (1), (2), (2)",
    "SELECT 2030 AS year, count(*), sum(count(*)) OVER () FROM t GROUP BY year, x ORDER BY x",
    [2030, 1, 3, 2030, 2, 3],
  ],
  "window-json: an aggregate's JSON nests beside a window function": [
    "CREATE TABLE t(x); INSERT INTO t VALUES (1), (2)",
    "SELECT json_object('items', json_group_array(x)), count(*) OVER () FROM t",
    ['{"items":[1,2]}', 1],
  ],
  "returned-rowid: RETURNING has the new rowids of a full-text index": [
    "CREATE VIRTUAL TABLE f USING fts5(body)",
    "INSERT INTO f VALUES ('a'), ('b') RETURNING rowid",
    [1, 2],
  ],
  "fts3-matchinfo: matchinfo() of a search with NOT": [
    `CREATE VIRTUAL TABLE f USING fts4(a, b);
      INSERT INTO f VALUES ('${"q".repeat(3500)}', '${"q".repeat(10_000)}');
      INSERT INTO f VALUES ('cup cup water', 'tea cake and milk sugar')`,
    `SELECT length(matchinfo(f, 'x')) FROM f
      WHERE f MATCH '(cake NOT (cup NEAR cake)) AND ((sugar NEAR tea) AND cup)'`,
    // Three integers for each of four phrases and two columns.
    [4 * 3 * 4 * 2],
  ],
  "fts3-snippet: snippet() marks no word of a NEAR that has not matched": [
    `CREATE VIRTUAL TABLE f USING fts4(a);
      INSERT INTO f VALUES ('milk'), ('${"q".repeat(10_000)}');
      INSERT INTO f(f) VALUES ('optimize');
      INSERT INTO f VALUES ('hot green tea')`,
    `SELECT snippet(f, '[', ']') FROM f
      WHERE f MATCH '((green NEAR cup) AND (hot NEAR tea)) OR tea'`,
    ["hot green [tea]"],
  ],
};

for (const [name, [schema, sql, expected]] of Object.entries(QUERIES)) {
  testInMemory(`Patch ${name}`, (db, query) => {
    db.exec(schema);
    deepStrictEqual(query(sql), expected);
  });
}
