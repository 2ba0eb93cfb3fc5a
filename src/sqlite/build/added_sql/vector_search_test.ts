/** Vector indexes and `vector_top_k`. */
import { deepStrictEqual, strictEqual, throws } from "node:assert/strict";
import { setProgressHandler } from "../../hooks/progress_handler.ts";
import { testInMemory } from "../../testing/fixtures.ts";
import { randomNumbers, randomVector } from "../../testing/vectors.ts";

testInMemory(
  "vector_top_k() returns what a sort by distance returns, for each type",
  (db, column) => {
    const random = randomNumbers(1);
    for (
      const [type, convert] of Object.entries({
        F32_BLOB: "vector32",
        FLOAT64: "vector64",
        F1BIT_BLOB: "vector1bit",
        F8_BLOB: "vector8",
        F16_BLOB: "vector16",
        FB16_BLOB: "vectorb16",
      })
    ) {
      for (const metric of convert === "vector1bit" ? ["cos"] : ["cos", "l2"]) {
        db.exec(`DROP TABLE IF EXISTS t; CREATE TABLE t(v ${type}(40));
        CREATE INDEX i ON t(libsql_vector_idx(v, 'metric=${metric}', 'max_neighbors=8'))`);
        for (let row = 0; row < 100; row++) {
          db.query(`INSERT INTO t VALUES(${convert}(?))`, randomVector(random, 40));
        }
        db.exec("INSERT INTO t SELECT v FROM t; INSERT INTO t VALUES(NULL)");
        db.exec("DELETE FROM t WHERE rowid % 7 = 0");
        const sorted = `SELECT rowid FROM t WHERE v NOT NULL
        ORDER BY vector_distance_${metric}(v, ${convert}(?1)), rowid LIMIT ?2`;
        for (const k of [0, 1, 10, 1000]) {
          const query = randomVector(random, 40);
          const found = column(`SELECT id FROM vector_top_k('i', ${convert}(?), ?)`, query, k);
          deepStrictEqual(found, column(sorted, query, k), `${type} ${metric} ${k}`);
        }
      }
    }
  },
);

testInMemory(
  "A vector index can be partial, have a text key, and survive schema changes",
  (db, column) => {
    db.exec(`CREATE TABLE t(name TEXT PRIMARY KEY, kind, v F32_BLOB(2)) WITHOUT ROWID;
    INSERT INTO t VALUES('zero', 1, '[0,0]'), ('far', 1, '[-1,0]'), ('near', 1, vector('[1,0]')),
      ('other', 2, 'no vector');
    CREATE INDEX "i where" ON t(libsql_vector_idx(v)) WHERE kind = 1 OR kind = 3 -- a comment`);
    const nearest = () => column("SELECT id FROM vector_top_k('main.i where', '[1,0.1]', 9.0)");
    deepStrictEqual(nearest(), ["near", "far", "zero"]);
    db.exec(
      `ALTER TABLE t RENAME v TO w; ALTER TABLE t RENAME kind TO sort; ALTER TABLE t RENAME TO u;
    REINDEX; ANALYZE; VACUUM; UPDATE u SET w = '[1,0.1]' WHERE name = 'far'`,
    );
    deepStrictEqual(nearest(), ["far", "near", "zero"]);
    throws(() => db.exec("UPDATE u SET sort = 3"), /vector: must start with '\['/);
    deepStrictEqual(column("PRAGMA integrity_check"), ["ok"]);
    deepStrictEqual(column("SELECT sum(ncell) FROM dbstat WHERE name = 'i where'"), [0]);
    deepStrictEqual(column("SELECT count(*) FROM u WHERE sort = 1"), [3]);
  },
);

testInMemory(
  "A join keeps the order of vector_top_k(), and can give it its arguments",
  (db, column) => {
    db.exec(`CREATE TABLE t(id INTEGER PRIMARY KEY, v FLOAT32(1));
    CREATE INDEX i ON t(libsql_vector_idx(v, 'METRIC=L2'));
    INSERT INTO t VALUES(10, '[5]'), (20, '[1]'), (30, '[2]')`);
    const joined = "SELECT t.id FROM t JOIN vector_top_k('i', '[0]', 3) AS k ON k.rowid = t.rowid";
    deepStrictEqual(column(joined), [20, 30, 10]);
    const each = "SELECT k.id FROM vector_top_k('i', t.v, 2) AS k, t WHERE k.id <> t.id";
    deepStrictEqual(column(each), [30, 30, 20]);
  },
);

testInMemory("A bad index, vector or search is an error that names the cause", (db, column) => {
  db.exec(`CREATE TABLE t(a, v F32_BLOB(2), z F32_BLOB(0), b F1BIT_BLOB(8)); CREATE INDEX p ON t(a);
    CREATE INDEX i ON t(libsql_vector_idx(v)); INSERT INTO t VALUES(1, '[1,2]', NULL, NULL);
    CREATE TABLE w(a, b, v F32_BLOB(2), PRIMARY KEY(a, b)) WITHOUT ROWID;
    CREATE TABLE filled(v F32_BLOB(2)); INSERT INTO filled VALUES('[1]')`);
  const index = (on: string) => `CREATE INDEX n ON ${on}`;
  const search = (list: string) => `SELECT * FROM vector_top_k(${list})`;
  for (
    const [sql, message] of [
      [index("t(libsql_vector_idx(a))"), /vector index: unexpected vector column type/],
      [index("t(libsql_vector_idx(z))"), /must have non-zero dimension/],
      [index("t(libsql_vector_idx(v), a)"), /exactly one column/],
      [index("t(libsql_vector_idx(v || ''))"), /must be a column token/],
      [index("t(libsql_vector_idx(v, 5))"), /must be strings/],
      [index("t(libsql_vector_idx(v, 'metric=dot'))"), /'metric=dot': invalid parameter/],
      [index("t(libsql_vector_idx(v, 'search_l=x'))"), /invalid representation of integer/],
      [index("t(libsql_vector_idx(b, 'metric=l2'))"), /not supported for float1bit/],
      [index("w(libsql_vector_idx(v))"), /composite primary key/],
      [index("filled(libsql_vector_idx(v))"), /dimensions are different: 1 != 2/],
      [
        "INSERT INTO t(v) VALUES('[3,4]'), ('[1,2,3]')",
        /insert\): dimensions are different: 3 != 2/,
      ],
      ["UPDATE t SET v = vector64(v)", /type differs from column type: 2 != 1/],
      ["INSERT INTO t(v) VALUES(7)", /got INTEGER, expected TEXT or BLOB/],
      [search("'missing', '[1,2]', 1"), /index not found: missing/],
      [search("'p', '[1,2]', 1"), /not a vector index: p/],
      [search("'i', '[1]', 1"), /search\): dimensions are different: 1 != 2/],
      [search("'i', '[1,2]', -1"), /must be a non-negative integer/],
      [search("'i', '[1,2]', 1.5"), /must be an integer/],
      [search("'i', '[1,2]'"), /got 2 parameters, expected 3/],
    ] as const
  ) throws(() => db.exec(sql), message, sql);
  deepStrictEqual(column("SELECT v FROM t"), ["[1,2]"]);
  deepStrictEqual(column("SELECT name FROM sqlite_schema WHERE name = 'n'"), []);
});

testInMemory("A search can be interrupted", (db) => {
  db.exec(`CREATE TABLE t(v F32_BLOB(256)); CREATE INDEX i ON t(libsql_vector_idx(v));
    INSERT INTO t SELECT zeroblob(1024) FROM generate_series(1, 2000)`);
  let calls = 0;
  setProgressHandler(db, 1000, () => ++calls < 5);
  const search = () => db.query("SELECT * FROM vector_top_k('i', zeroblob(1024), 1)");
  throws(search, { class: "interrupted" });
  strictEqual(calls, 5);
});
