/** Vector indexes with codes. The reference is a sort of the table by distance. */
import { deepStrictEqual, match, ok, strictEqual, throws } from "node:assert/strict";
import { createHash } from "node:crypto";
import { Connection } from "../../connection.ts";
import { FootprintIndex, FootprintRecorder } from "../../hooks/footprint.ts";
import { setProgressHandler } from "../../hooks/progress_handler.ts";
import { readCounter, useVectorCodes } from "../../settings.ts";
import { TemporaryFolder, testInMemory } from "../../testing/fixtures.ts";
import { randomNumbers, randomVector } from "../../testing/vectors.ts";

type Random = () => number;

function vectorOf(dimensions: number, element: (at: number) => number): Uint8Array {
  return new Uint8Array(Float32Array.from({ length: dimensions }, (_, at) => element(at)).buffer);
}

/** Near one of 100 centers, as embeddings are. */
function clustered(random: Random, dimensions: number): Uint8Array {
  const center = randomNumbers(7919 * Math.floor(100 * random()));
  return vectorOf(dimensions, () => center() - 0.5 + 0.4 * (random() - 0.5));
}

const KINDS: Record<string, typeof clustered> = {
  clustered,
  uniform: randomVector,
  sparse: (random, dimensions) => vectorOf(dimensions, () => Number(random() < 2 / dimensions)),
  duplicate: (random, dimensions) =>
    randomVector(randomNumbers(Math.floor(9 * random())), dimensions),
  offset: (random, dimensions) => vectorOf(dimensions, () => 1000 + random()),
  flat: (random, dimensions) => vectorOf(dimensions, (at) => at < 2 ? random() - 0.5 : 0),
  extreme: (random, dimensions) => {
    const scale = [0, NaN, Infinity, 1e-40][Math.floor(30 * random())] ??
      10 ** (44 * random() - 22);
    return vectorOf(dimensions, () => scale * (random() - 0.5));
  },
};

function assertExact(
  db: Connection,
  query: unknown,
  { k = 10, metric = "cos", where = "1", name = "" } = {},
): void {
  const sorted = `SELECT rowid FROM t WHERE v NOT NULL AND (${where})
    ORDER BY vector_distance_${metric}(v, ?) NULLS LAST, rowid LIMIT ${k}`;
  const [found, expected] = [`SELECT id FROM vector_top_k('${metric}', ?, ${k})`, sorted]
    .map((sql) => db.query(sql, query as Uint8Array).join());
  strictEqual(found, expected, `${name} ${metric} ${k}`);
}

function fill(db: Connection, type: string, vectors: readonly Uint8Array[], convert = ""): void {
  db.exec(
    `DROP TABLE IF EXISTS t; CREATE TABLE t(v ${type}); CREATE INDEX cos ON t(libsql_vector_idx(v))`,
  );
  using insert = db.prepare(`INSERT INTO t VALUES(${convert}(?))`);
  for (const vector of vectors) insert.all(vector);
  db.exec("CREATE INDEX l2 ON t(libsql_vector_idx(v, 'metric=l2'))");
}

const many = (length: number, make: () => Uint8Array): Uint8Array[] => Array.from({ length }, make);

testInMemory(
  "A search by codes is exact for any kind of vector, on both sides of each threshold",
  (db) => {
    const random = randomNumbers(1);
    const sizes = [
      [63, 60],
      [64, 9000],
      [100, 4096],
      [1920, 60],
      [1921, 60],
      [3840, 60],
      [3841, 60],
      [9000, 30],
    ] as const;
    for (const [name, make] of Object.entries(KINDS)) {
      for (const [dimensions, rows] of sizes) {
        const vectors = many(rows, () => make(random, dimensions));
        fill(db, `F32_BLOB(${dimensions})`, vectors);
        strictEqual(
          db.query("SELECT 1 FROM dbstat WHERE name = 'l2' AND ncell").length > 0,
          dimensions > 63,
        );
        for (const k of [1, 3, 10, 300, 4097]) {
          for (const metric of ["cos", "l2"]) {
            assertExact(db, k === 3 ? vectors[5] : make(random, dimensions), {
              k,
              metric,
              name: `${name} ${dimensions}`,
            });
          }
        }
      }
    }
  },
);

testInMemory("A search by codes is exact for each type of element", (db, column) => {
  const random = randomNumbers(2);
  for (const bits of ["64", "16", "b16", "8"]) {
    fill(db, `F${bits}_BLOB(130)`, many(500, () => clustered(random, 130)), `vector${bits}`);
    for (const metric of ["cos", "l2"]) {
      assertExact(db, column(`SELECT vector${bits}(?)`, clustered(random, 130))[0], { metric });
    }
  }
});

testInMemory(
  "A search by codes reads a fraction of the pages, and an approximate one finds the same rows",
  (db, column) => {
    const random = randomNumbers(3);
    fill(db, "F32_BLOB(384)", many(5000, () => clustered(random, 384)));
    db.exec("CREATE INDEX near ON t(libsql_vector_idx(v, 'search=approximate'))");
    useVectorCodes(db, { isUsed: false });
    db.exec("CREATE INDEX plain ON t(libsql_vector_idx(v))");
    const search = (name: string, query: Uint8Array) => {
      const before = readCounter(db, "cacheHitCount");
      const ids = column("SELECT id FROM vector_top_k(?, ?, 10)", name, query);
      return { ids, pages: readCounter(db, "cacheHitCount") - before };
    };
    for (const query of many(5, () => clustered(random, 384))) {
      const scan = search("plain", query);
      for (const { ids, pages } of [search("cos", query), search("near", query)]) {
        deepStrictEqual(ids, scan.ids);
        ok(pages < scan.pages / 4, `${pages} of ${scan.pages}`);
      }
    }
    setProgressHandler(db, 10_000, () => false);
    throws(() => search("cos", clustered(random, 384)), /interrupted/);
  },
);

testInMemory("Codes follow writes, rollbacks, renames and VACUUM", (db, column) => {
  const random = randomNumbers(4);
  const where = "kind = 1 OR kind = 2";
  db.exec(`PRAGMA page_size=512; CREATE TABLE t(old, kind, v FLOAT32(200));
    CREATE INDEX cos ON t(libsql_vector_idx(v)) WHERE ${where} -- some
    ; CREATE INDEX l2 ON t(libsql_vector_idx(v, 'metric=l2')); ALTER TABLE t DROP old`);
  for (let round = 0; round < 600; round++) {
    const [id, vector] = [Math.floor(200 * random()) - 100, clustered(random, 200)];
    const blob = `x'${vector.toHex()}'`;
    db.exec(
      [
        `DELETE FROM t WHERE rowid = ${id}`,
        `UPDATE t SET v = ${round % 2 ? `vector_extract(${blob})` : "NULL"} WHERE rowid = ${id}`,
        `UPDATE t SET kind = 3 - kind / 2 * 2 WHERE rowid % 9 = ${id % 9}`,
        `UPDATE OR REPLACE t SET rowid = rowid * ${2 ** 56} WHERE rowid = ${id}`,
        "BEGIN; DELETE FROM t; ROLLBACK; ANALYZE; VACUUM",
        "ALTER TABLE t RENAME TO u; ALTER TABLE u RENAME v TO w; ALTER TABLE u RENAME w TO v; ALTER TABLE u RENAME TO t",
        `REPLACE INTO t(rowid, kind, v) SELECT id + 1, 1, ${blob} FROM vector_top_k('l2', ${blob}, 2)`,
      ][Math.floor(14 * random())] ??
        `REPLACE INTO t(rowid, kind, v) VALUES(${id}, ${round % 4}, ${blob})`,
    );
    assertExact(db, vector, { where, k: 5 });
    assertExact(db, vector, { metric: "l2", k: 5 });
  }
  deepStrictEqual(column("PRAGMA integrity_check"), ["ok"]);
  deepStrictEqual(column("SELECT count(*) FROM t"), column("SELECT sum(1) FROM t NOT INDEXED"));
  throws(() => db.exec("INSERT INTO t VALUES(1, '[1]')"), /dimensions are different: 1 != 200/);
});

testInMemory("Only the connection that creates an index decides on its codes", (db, column) => {
  const marked = () => column("SELECT name FROM sqlite_schema WHERE sql LIKE '%codes%' ORDER BY 1");
  useVectorCodes(db, { isUsed: false });
  fill(db, "F32_BLOB(64)", [clustered(randomNumbers(5), 64)]);
  db.exec("CREATE INDEX /*codes 1*/ forged ON t(libsql_vector_idx(v))");
  throws(
    () => db.exec("CREATE INDEX a ON t(libsql_vector_idx(v, 'search=exact'))"),
    /invalid parameter/,
  );
  useVectorCodes(db, { isUsed: true });
  db.exec("CREATE INDEX IF NOT EXISTS main.a ON t(libsql_vector_idx(v, 'search=exact'))");
  for (const isUsed of [true, false]) {
    useVectorCodes(db, { isUsed });
    db.exec("VACUUM");
    deepStrictEqual([marked(), column("PRAGMA integrity_check")], [["a"], ["ok"]]);
  }
});

testInMemory("The footprint of a search by codes has all rows, even of an empty table", (db) => {
  const random = randomNumbers(6);
  const recorder = new FootprintRecorder(db.library);
  const footprintOf = (sql: string) => {
    recorder.begin();
    db.query(sql, clustered(random, 64));
    return recorder.end();
  };
  for (const rows of [0, 200]) {
    fill(db, "F32_BLOB(64)", many(rows, () => clustered(random, 64)));
    const search = new FootprintIndex(footprintOf("SELECT id FROM vector_top_k('cos', ?, 1)"));
    ok(search.overlapWith(footprintOf("INSERT INTO t VALUES(?)")).sharesData);
  }
});

testInMemory("The format of codes never changes", ({ library }) => {
  using folder = new TemporaryFolder();
  const hash = createHash("sha256");
  for (const dimensions of [100, 2000, 4000]) {
    const path = folder.file(`${dimensions}`);
    using db = Connection.open(library, { path, mode: "create" });
    fill(db, `F32_BLOB(${dimensions})`, [randomVector(randomNumbers(7), dimensions)]);
    // The index cos has the third page.
    hash.update(Deno.readFileSync(path).subarray(2 * 4096, 3 * 4096));
  }
  // Stored indexes would be corrupt. Another format needs another mark.
  match(hash.digest("hex"), /^65b4af01bcade283/);
});
