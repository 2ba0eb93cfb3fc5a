/**
 * Tests the patched build (Q1) by behavior, so each test fails on a library without its patch.
 * Test names refer to the hunk names in patches/. The tests are ignored if the loader has fallen
 * back to the system's library, as it does without a C compiler.
 */
import { deepStrictEqual, match, ok, strictEqual, throws } from "node:assert/strict";
import { testUnless } from "../../base/testing/skip.ts";
import { ClockVfs } from "../hooks/clock_vfs.ts";
import { Connection } from "../connection.ts";
import type { SqliteError } from "../errors.ts";
import { declaredBuildId } from "./pinned_build.ts";
import { hasDeferredForeignKeys } from "../settings.ts";
import { openMemory, pinnedOnly, testLibrary } from "../testing/fixtures.ts";

function testPinned(name: string, fn: () => void): void {
  Deno.test({ ...pinnedOnly(name), fn });
}

function isRowidError(error: SqliteError): boolean {
  deepStrictEqual([error.extendedCode, error.class], [1, "result"]);
  match(error.message, /largest rowid/);
  return true;
}

testPinned("Patch column-names: the sixth equal column has the same name in every database", () => {
  const names = (): unknown => {
    using db = openMemory();
    db.exec(`CREATE TABLE t AS SELECT ${Array(12).fill("1 AS a").join(", ")}`);
    return db.query("SELECT name FROM pragma_table_info('t')").flat();
  };
  const expected = ["a", "a:1", "a:2", "a:3", "a:4", "a:10", "a:11", "a:12", "a:13", "a:14"];
  deepStrictEqual(names(), [...expected, "a:15", "a:16"]);
});

testPinned(
  "Patch column-names: naming terminates for 2,000 equal columns and names already in use",
  () => {
    using db = openMemory();
    const taken = `1 AS "a:10", 1 AS "a:11"`;
    db.exec(`CREATE TABLE t AS SELECT ${taken}, ${Array(1990).fill("1 AS a").join(", ")}`);
    const names = db.query("SELECT name FROM pragma_table_info('t')").flat();
    strictEqual(new Set(names).size, 1992);
  },
);

testPinned("Patch fts5-locale: a value with a locale is the same bytes on every connection", () => {
  const bytes = (): unknown => {
    using db = openMemory();
    db.exec("CREATE VIRTUAL TABLE f USING fts5(a, locale=1)");
    return db.query("SELECT hex(fts5_locale('en_US', 'text'))")[0]?.[0];
  };
  const first = bytes();
  strictEqual(bytes(), first);
  ok(typeof first === "string" && first.startsWith("6D9724F9136E5916AABE807C7FA6039B"));
});

function fillToTheEnd(db: Connection, declaration: string): void {
  db.exec(`CREATE TABLE t(a ${declaration}, b); INSERT INTO t VALUES (9223372036854775807, 1)`);
}

testPinned(
  "Patch rowid-end: an INSERT past the largest rowid fails instead of picking a random one",
  () => {
    using db = openMemory();
    fillToTheEnd(db, "INTEGER PRIMARY KEY");
    throws(() => db.exec("INSERT INTO t(b) VALUES (2)"), isRowidError);
    throws(() => db.exec("INSERT INTO t(b) VALUES (2)"), isRowidError);
    deepStrictEqual(db.query("SELECT b FROM t"), [[1]]);
    db.exec("INSERT INTO t VALUES (5, 2)");
    db.exec("DELETE FROM t WHERE b = 1; INSERT INTO t(b) VALUES (3)");
    deepStrictEqual(db.query("SELECT a FROM t"), [[5], [6]]);
  },
);

testPinned("Patch rowid-end: also in a trigger and for several rows of one statement", () => {
  using db = openMemory();
  fillToTheEnd(db, "INTEGER PRIMARY KEY");
  db.exec(
    "CREATE TABLE s(x); CREATE TRIGGER g AFTER INSERT ON s BEGIN INSERT INTO t(b) VALUES (1); END",
  );
  throws(() => db.exec("INSERT INTO s VALUES (1)"), isRowidError);
  throws(() => db.exec("INSERT INTO t(b) SELECT b FROM t UNION ALL SELECT 3"), isRowidError);
  deepStrictEqual(db.query("SELECT count(*) FROM s"), [[0]]);
});

testPinned(
  "Patch autoincrement-end: an INSERT past the largest rowid is an error, not a full disk (A3)",
  () => {
    using db = openMemory();
    fillToTheEnd(db, "INTEGER PRIMARY KEY AUTOINCREMENT");
    throws(() => db.exec("INSERT INTO t(b) VALUES (2)"), isRowidError);
    db.exec("DELETE FROM t");
    throws(() => db.exec("INSERT INTO t(b) VALUES (2)"), isRowidError, "sqlite_sequence remembers");
  },
);

testPinned(
  "Patch deferred-keys: a negative count is reported, since COMMIT rejects it (A1)",
  () => {
    using db = openMemory();
    db.exec(`CREATE TABLE p(id INTEGER PRIMARY KEY);
    CREATE TABLE c(p REFERENCES p DEFERRABLE INITIALLY DEFERRED);
    INSERT INTO c VALUES(1); PRAGMA foreign_keys=ON;
    BEGIN; INSERT INTO c VALUES(1); INSERT INTO p VALUES(1)`);
    ok(hasDeferredForeignKeys(db));
    throws(() => db.exec("COMMIT"), /FOREIGN KEY constraint failed/);
  },
);

testPinned("Patch fts5-logarithm: bm25() is unchanged except in the last bits (Q2)", () => {
  using db = openMemory();
  db.exec("CREATE VIRTUAL TABLE f USING fts5(a)");
  for (let row = 1; row <= 40; row++) {
    db.exec(`INSERT INTO f VALUES('${row % 13 === 0 ? "rare" : "common"} word${row}')`);
  }
  const [[rare] = []] = db.query("SELECT bm25(f) FROM f('rare') LIMIT 1");
  const [[common] = []] = db.query("SELECT bm25(f) FROM f('common') LIMIT 1");
  // One hit in a two-word document of average length: the score is the logarithm itself.
  ok(Math.abs(Number(rare) + Math.log(37.5 / 3.5)) < 1e-14, String(rare));
  ok(Math.abs(Number(common) + 1e-6) < 1e-14, String(common));
});

const OBJECT = "json_object('x', 1)";
const WRITES = [
  `INSERT INTO t(a, b) SELECT 1, ${OBJECT}`,
  `INSERT INTO t(a, b) VALUES(2, ${OBJECT}), (3, json('[1]')), (4, 'text')`,
  "UPDATE t SET b = json('[2]') WHERE a = 4",
  `REPLACE INTO t(a, b) VALUES(1, ${OBJECT})`,
  "INSERT INTO t(a, b) VALUES(2, 0) ON CONFLICT(a) DO UPDATE SET b = json_array(excluded.b)",
];
const INDEXES_ON_SUBTYPES: readonly (readonly [string, string])[] = [
  ["an index on an expression", "CREATE INDEX i ON t(json_array(b), subtype(b))"],
  ["a partial index", "CREATE INDEX i ON t(a) WHERE subtype(b) = 74"],
  ["an index on a virtual column", "CREATE INDEX i ON t(v)"],
  ["an index on an expression of a stored column", "CREATE INDEX i ON t(json_array(s))"],
  ["an index on a virtual column of a stored one", "CREATE INDEX i ON t(w)"],
];

for (const [name, index] of INDEXES_ON_SUBTYPES) {
  for (const kind of ["", " WITHOUT ROWID"]) {
    testPinned(`Patch subtypes: ${name} agrees with the stored value${kind}`, () => {
      using db = openMemory();
      db.exec(`CREATE TABLE t(a INTEGER PRIMARY KEY, b, v AS (json_array(b)),
        s AS (json(CASE WHEN json_valid(b) THEN b END)) STORED, w AS (json_array(s)))${kind}; ${index}`);
      for (const sql of WRITES) {
        db.exec(sql);
        deepStrictEqual(db.query("PRAGMA integrity_check"), [["ok"]], sql);
      }
    });
  }
}

testPinned("Patch subtypes: a CHECK evaluates the stored value", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(b CHECK(json_array(b) LIKE '[\"%'))");
  db.exec(`INSERT INTO t SELECT ${OBJECT}`);
  deepStrictEqual(db.query("PRAGMA integrity_check"), [["ok"]]);
});

testPinned(
  "The library found is the pinned one, with Dust's options and none that changes query plans",
  () => {
    const library = testLibrary();
    ok(library.isPinned);
    strictEqual(library.buildId, declaredBuildId());
    strictEqual(library.versionNumber, 3_055_000);
    const options = new Set(library.compileOptions);
    for (
      const option of [
        "THREADSAFE=2",
        "DQS=3",
        "TEMP_STORE=2",
        "ENABLE_FTS5",
        "ENABLE_SNAPSHOT",
        "ENABLE_SESSION",
        "ENABLE_GEOPOLY",
        "ENABLE_MATH_FUNCTIONS",
        "ENABLE_COLUMN_METADATA",
      ]
    ) {
      ok(options.has(option), option);
    }
    ok(!options.has("ENABLE_STAT4") && !options.has("OMIT_PROGRESS_CALLBACK"));
    ok(!library.compileOptions.some((option) => option.startsWith("COMPILER=")));
  },
);

Deno.test("Registering a ClockVfs does not change the default VFS", () => {
  const library = testLibrary();
  using clock = new ClockVfs(library, "test-default");
  clock.setTimeMs(0);
  strictEqual(
    Deno.UnsafePointer.value(library.symbols.sqlite3_vfs_find(null)),
    library.vfsAddress,
  );
});

/** Temporary files have no name or are unlinked at once. /proc shows both kinds as deleted. */
function temporaryFiles(): readonly string[] {
  return Array.from(Deno.readDirSync("/proc/self/fd"), ({ name }) => {
    try {
      return Deno.readLinkSync(`/proc/self/fd/${name}`);
    } catch (error) {
      // The directory's own descriptor is already closed.
      if (error instanceof Deno.errors.NotFound) return "";
      throw error;
    }
  }).filter((target) => target.endsWith(" (deleted)"));
}

/** How many temporary files a sort of 20 MB has open after its first row. */
function filesOfSort(db: Connection): number {
  using statement = db.prepare(
    `WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n LIMIT 20000)
      SELECT hex(zeroblob(500)) || x AS text FROM n ORDER BY text DESC`,
  );
  ok(statement.step());
  return temporaryFiles().length;
}

const needsLinux = Deno.build.os === "linux" && testLibrary().isPinned
  ? undefined
  : "needs Linux and the pinned SQLite";

Deno.test({
  ...testUnless(
    needsLinux,
    "Large sorts stay in memory in the pinned build (Q14)",
  ),
  fn(): void {
    const before = temporaryFiles().length;
    using db = openMemory();
    strictEqual(filesOfSort(db), before);
    db.exec("PRAGMA temp_store=FILE");
    ok(filesOfSort(db) > before, "without the option a sort would be on disk");
  },
});

testPinned(
  "Patch fts3-automerge: the setting is stored, but COMMIT does not merge",
  () => {
    const segments = (batch: number): unknown => {
      using db = openMemory();
      db.exec("CREATE VIRTUAL TABLE f USING fts4(a); INSERT INTO f(f) VALUES('automerge=2')");
      for (let at = 0; at < 240; at++) {
        if (at % batch === 0) db.exec("BEGIN");
        db.exec(`SAVEPOINT s; INSERT INTO f VALUES('word${at}'); RELEASE s`);
        if (at % batch === batch - 1) db.exec("COMMIT");
      }
      strictEqual(db.query("SELECT value FROM f_stat WHERE id = 2")[0]?.[0], 2);
      return db.query("SELECT level, idx, hex(root) FROM f_segdir");
    };
    deepStrictEqual(segments(120), segments(1));
  },
);

testPinned(
  "Patches fts3-merge, fts3-automerge-setting: FTS3 creates no _stat table that a rollback could remove",
  () => {
    for (const command of ["merge=4,2", "automerge=2"]) {
      using db = openMemory();
      db.exec("CREATE VIRTUAL TABLE f USING fts3(a)");
      db.exec("BEGIN; INSERT INTO f VALUES('one'); SAVEPOINT s");
      throws(() => db.exec(`INSERT INTO f(f) VALUES('${command}')`), /SQL logic error/);
      db.exec("ROLLBACK TO s; INSERT INTO f VALUES('two'); COMMIT");
      deepStrictEqual(db.query("SELECT count(*) FROM f WHERE f MATCH 'one OR two'"), [[2]]);
      deepStrictEqual(db.query("SELECT name FROM sqlite_schema WHERE name = 'f_stat'"), []);
    }
  },
);

testPinned(
  "Patches fts3-stat, fts4-stat, fts3-drop: a user's _stat table is left alone, and rows can be written",
  () => {
    using db = openMemory();
    db.exec("CREATE TABLE f_stat(a)");
    throws(() => db.exec("CREATE VIRTUAL TABLE f USING fts4(a)"), /constructor failed/);
    db.exec("CREATE VIRTUAL TABLE f USING fts3(a); INSERT INTO f VALUES('x')");
    deepStrictEqual(db.query("SELECT * FROM f_stat"), []);
  },
);

testPinned("Patch foreign-keys-to-own-tables: a user's foreign key cannot corrupt an index", () => {
  using db = openMemory();
  db.exec(
    "PRAGMA foreign_keys=ON; CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('x')",
  );
  db.exec("CREATE TABLE c(a REFERENCES f_content(a)); CREATE TABLE d(a REFERENCES f_docsize(id))");
  db.exec("INSERT INTO d VALUES(1); UPDATE f SET a = 'y'; DELETE FROM f");
  deepStrictEqual(db.query("SELECT * FROM f"), []);
});

testPinned(
  "Patch fts5-content-rowid: the option is ignored without an external content table",
  () => {
    for (const options of ["content_rowid='key'", "content_rowid='key', content=''"]) {
      using db = openMemory();
      db.exec(
        `CREATE VIRTUAL TABLE f USING fts5(a, ${options}); INSERT INTO f(rowid, a) VALUES(3, 'x')`,
      );
      deepStrictEqual(db.query("SELECT rowid FROM f"), [[3]]);
      deepStrictEqual(db.query("SELECT rowid FROM f WHERE f MATCH 'x'"), [[3]]);
    }
  },
);

testPinned("Patch fts5-content-name: the content option cannot be abbreviated", () => {
  using db = openMemory();
  throws(() => db.exec("CREATE VIRTUAL TABLE f USING fts5(a, c='')"), /malformed/);
});

testPinned(
  "Patch fts4-compress: compress= is rejected, since the index could be unreadable",
  () => {
    using db = openMemory();
    const options = "compress=hex, uncompress=json";
    throws(() => db.exec(`CREATE VIRTUAL TABLE f USING fts4(a, ${options})`), /not supported/);
  },
);

testPinned("A long chain of COLLATE or USING does not crash the process", () => {
  using db = openMemory();
  db.exec("CREATE TABLE t(a)");
  const collated = `SELECT a ${"COLLATE NOCASE ".repeat(300_000)} FROM t`;
  const joined = `SELECT 1 FROM t JOIN t x USING (${Array(300_000).fill("a").join(", ")})`;
  for (const sql of [collated, joined]) throws(() => db.exec(sql), /too large \(maximum depth/);
});

testPinned("Patch fts5-segments: no setting makes an index run out of segments", () => {
  using db = openMemory();
  db.exec("CREATE VIRTUAL TABLE f USING fts5(a)");
  for (const setting of ["'automerge', 0", "'crisismerge', 1999"]) {
    db.exec(`INSERT INTO f(f, rank) VALUES(${setting})`);
  }
  // Each row with a lower rowid than the previous one starts a new segment.
  db.exec(`WITH RECURSIVE n(x) AS (SELECT 5000 UNION ALL SELECT x - 1 FROM n LIMIT 5000)
    INSERT INTO f(rowid, a) SELECT x, 'word' FROM n`);
  deepStrictEqual(db.query("SELECT count(*) FROM f WHERE f MATCH 'word'"), [[5000]]);
});

testPinned("An emptied FTS5 index is the same bytes on a fresh connection", () => {
  const cookies = (connections: 1 | 2): unknown => {
    const path = Deno.makeTempFileSync();
    try {
      const open = (): Connection => Connection.open(testLibrary(), { path, mode: "readwrite" });
      let db = open();
      db.exec("CREATE VIRTUAL TABLE f USING fts5(a, content='')");
      db.exec("INSERT INTO f(f, rank) VALUES('pgsz', 64)");
      if (connections === 2) {
        db.close();
        db = open();
      }
      db.exec("INSERT INTO f(f) VALUES('delete-all')");
      const rows = db.query("SELECT id, hex(block) FROM f_data");
      db.close();
      return rows;
    } finally {
      Deno.removeSync(path);
    }
  };
  deepStrictEqual(cookies(2), cookies(1));
});

testPinned("The process survives an SQL function that deoptimizes its caller", () => {
  const program = new URL("../testing/deoptimizing_program.ts", import.meta.url);
  const { success, stdout, stderr } = new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-prompt", "--no-check", program.pathname],
  }).outputSync();
  const text = new TextDecoder().decode(stdout);
  ok(success && text === "alive true\n", text + new TextDecoder().decode(stderr).slice(0, 300));
});

testPinned(
  "Patch fts5-cookie-undone: rolled-back settings have no effect",
  () => {
    const table = "CREATE VIRTUAL TABLE f USING fts5(a); INSERT INTO f VALUES('x'), ('x x')";
    const content = (db: Connection): unknown => {
      db.exec("INSERT INTO f VALUES('fox'); DELETE FROM f WHERE rowid = 2");
      const shadows = ["f_config", "f_data", "f_idx"].map((name) =>
        db.query(`SELECT * FROM ${name}`)
      );
      return [shadows, db.query("SELECT rowid, rank FROM f WHERE f MATCH 'x'")];
    };
    const expected = ((): unknown => {
      using db = openMemory();
      db.exec(table);
      return content(db);
    })();
    const settings = [
      "'secure-delete', 1",
      "'pgsz', 64",
      "'rank', 'bm25(9.0)'",
      "'deletemerge', 5",
    ];
    for (const setting of settings) {
      using db = openMemory();
      db.exec(table);
      db.exec(`BEGIN; SAVEPOINT s; INSERT INTO f VALUES('undone');
        INSERT INTO f(f, rank) VALUES(${setting}); ROLLBACK TO s; COMMIT`);
      deepStrictEqual(content(db), expected, setting);
    }
  },
);
