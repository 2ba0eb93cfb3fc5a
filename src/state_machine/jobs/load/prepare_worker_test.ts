/** Tests that what the worker accepts can be installed and used, and that it names the cause otherwise. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { FORMAT } from "../../../command/request.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { letVacuumAddChecksums } from "../../../sqlite/page_checksums.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { removeSystemTables } from "../files/user_copy.ts";
import { checkDatabase, checkStateFile } from "../files/database_check.ts";
import { digestState } from "../integrity/state_digest.ts";
import { changeBytes, createTestState, TestWriter } from "../../testing/fixtures.ts";
import { prepare, restore, rowsOf, runOnState } from "../../testing/loads.ts";
import { JobControl } from "../../channels/prepare_messages.ts";

/** An abridged SQLite shell dump of a full-text index, which writes the shadow tables directly. */
const SHELL_DUMP = `PRAGMA foreign_keys=OFF;
BEGIN TRANSACTION;
CREATE TABLE t(a);
INSERT INTO t VALUES('x');
PRAGMA writable_schema=ON;
INSERT INTO sqlite_schema(type,name,tbl_name,rootpage,sql)VALUES('table','ft','ft',0,'CREATE VIRTUAL TABLE ft USING fts5(a)');
CREATE TABLE IF NOT EXISTS 'ft_data'(id INTEGER PRIMARY KEY, block BLOB);
INSERT INTO ft_data VALUES(1,X'0101');
INSERT INTO ft_data VALUES(10,X'000000000101010001010101');
INSERT INTO ft_data VALUES(137438953473,X'0000000e063068656c6c6f01020204');
CREATE TABLE IF NOT EXISTS 'ft_idx'(segid, term, pgno, PRIMARY KEY(segid, term)) WITHOUT ROWID;
INSERT INTO ft_idx VALUES(1,X'',2);
CREATE TABLE IF NOT EXISTS 'ft_content'(id INTEGER PRIMARY KEY, c0);
INSERT INTO ft_content VALUES(1,'hello');
CREATE TABLE IF NOT EXISTS 'ft_docsize'(id INTEGER PRIMARY KEY, sz BLOB);
INSERT INTO ft_docsize VALUES(1,X'01');
CREATE TABLE IF NOT EXISTS 'ft_config'(k PRIMARY KEY, v) WITHOUT ROWID;
INSERT INTO ft_config VALUES('version',4);
PRAGMA writable_schema=OFF;
COMMIT;
`;

const NUMBERS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n LIMIT 9999)";

/** Creates a database file as another program would. */
function makeFile(folder: TemporaryFolder, sql: string): string {
  const path = folder.file(crypto.randomUUID());
  using connection = Connection.open(testLibrary(), { path, mode: "create" });
  setSwitches(connection, { writableSchema: true });
  connection.exec(sql);
  return path;
}

/** The result of each statement, as the writer gives it. */
function write(path: string, ...statements: readonly string[]): string {
  using writer = TestWriter.reopen(path);
  return JSON.stringify(writer.run(statements));
}

for (const encoding of ["UTF-8", "UTF-16le", "UTF-16be"]) {
  Deno.test(`A loaded file in ${encoding} keeps what SQLite keeps`, async () => {
    using folder = new TemporaryFolder();
    const from = makeFile(
      folder,
      `PRAGMA encoding='${encoding}'; PRAGMA page_size=1024; PRAGMA auto_vacuum=FULL;
      PRAGMA journal_mode=WAL; PRAGMA user_version=7; PRAGMA ignore_check_constraints=ON;
      CREATE TABLE t(a UNIQUE CHECK(a IS NULL), g AS (typeof(a)));
      INSERT INTO t(rowid, a) VALUES(5, '\u{1f600}' || char(0) || 'b'), (3, 2.0), (9, x'00ff');
      CREATE TABLE s(id INTEGER PRIMARY KEY AUTOINCREMENT); INSERT INTO s VALUES(4), (8);
      DELETE FROM s WHERE id=8; CREATE TABLE c(p REFERENCES s); INSERT INTO c VALUES(7);
      CREATE VIRTUAL TABLE f USING fts5(a, content=''); INSERT INTO f(rowid, a) VALUES(4, 'öl');
      CREATE VIRTUAL TABLE f4 USING fts4(a); INSERT INTO f4(rowid, a) VALUES(6, 'öl');
      CREATE VIEW v AS SELECT sqlite_source_id(); CREATE INDEX i ON c(p); ANALYZE;
      CREATE TRIGGER tr AFTER INSERT ON s BEGIN INSERT INTO f(a) VALUES('new'); END`,
    );
    const path = await restore(folder, from);
    const pragmas = ["encoding", "page_size", "auto_vacuum", "user_version"];
    deepStrictEqual(pragmas.flatMap((name) => rowsOf(path, `PRAGMA ${name}`).flat()), [
      ...["UTF-8", 1024, 1, 7],
    ]);
    deepStrictEqual(rowsOf(path, "SELECT rowid, g, hex(a) FROM t ORDER BY 1"), [
      [3, "real", "322E30"],
      [5, "text", "F09F98800062"],
      [9, "blob", "00FF"],
    ]);
    deepStrictEqual(rowsOf(path, "SELECT stat FROM sqlite_stat1 WHERE idx='i'"), [["1 1"]]);
    match(write(path, "INSERT INTO s VALUES(NULL)"), /last_insert_id\\?":9/);
    deepStrictEqual(rowsOf(path, "SELECT rowid FROM f('öl OR new')"), [[4], [5]]);
    deepStrictEqual(rowsOf(path, "SELECT rowid FROM f4 WHERE a MATCH 'öl'"), [[6]]);
    checkDatabase(testLibrary(), { path });
  });
}

/** The stand-ins `lower`, `NOCASE`, `porter` and `rtree` get the names that an application has. */
const APPLICATION =
  `CREATE TABLE f(a, b); CREATE INDEX fa ON f(lower(a)); CREATE INDEX fb ON f(sin(b));
  CREATE TABLE c(a COLLATE NOCASE UNIQUE); CREATE TABLE ch(a CHECK(lower(a) NOT NULL), g AS (lower(a)));
  CREATE TABLE k(a, PRIMARY KEY(a COLLATE NOCASE DESC)) WITHOUT ROWID; CREATE TABLE plain(a);
  CREATE VIRTUAL TABLE w USING fts5(a, tokenize=porter); CREATE VIRTUAL TABLE m USING rtree(i, x, y);
  INSERT INTO f ${NUMBERS} SELECT 'A' || i, i/7.0 FROM n; INSERT INTO c VALUES('a'), ('B');
  INSERT INTO k VALUES('a'), ('B'), ('c'); INSERT INTO w VALUES('x'); INSERT INTO ch VALUES('x');
  UPDATE sqlite_schema SET sql=replace(replace(replace(replace(sql,
    'lower', 'slug'), 'NOCASE', 'german'), 'porter', 'mecab'), 'rtree', 'vec0')`;

Deno.test("A schema may name functions, collations and modules that Dust lacks", async () => {
  using folder = new TemporaryFolder();
  const path = await restore(folder, makeFile(folder, APPLICATION));
  for (
    const [sql, result] of [
      ["INSERT INTO f VALUES(1, 2)", /unknown function: slug/],
      ["INSERT INTO ch VALUES(1)", /unknown function: slug/],
      ["INSERT INTO c VALUES(1)", /no such collation sequence: german/],
      ["INSERT INTO k VALUES(1)", /no such collation sequence: german/],
      ["INSERT INTO w VALUES(1)", /no such tokenizer: mecab/],
      ["INSERT INTO m VALUES(1, 1, 1)", /no such module: vec0/],
      ["VACUUM", /no such/],
      ["ANALYZE", /no such collation/],
      ["UPDATE f SET b=b+1", /rows_affected\\?":9999/],
      ["INSERT INTO plain VALUES(1)", /rows_affected\\?":1/],
    ] as const
  ) match(write(path, sql), result, sql);
  checkDatabase(testLibrary(), { path });
  {
    using state = Connection.open(testLibrary(), { path, mode: "readonly" });
    strictEqual(checkStateFile(state).damage, undefined);
  }
  {
    using state = Connection.open(testLibrary(), { path, mode: "readonly" });
    ok([...digestState(state, { sliceBytes: 1000 })].length > 0);
  }
  removeSystemTables(testLibrary(), path);
  using other = new TemporaryFolder();
  deepStrictEqual(rowsOf(await restore(other, path), "SELECT a FROM c"), [["a"], ["B"]]);
});

Deno.test("An index that was built with other functions is rebuilt", async () => {
  using folder = new TemporaryFolder();
  const made = (kind: string): string =>
    makeFile(
      folder,
      `CREATE TABLE t(a); CREATE ${kind} INDEX i ON t(trim(a)); INSERT INTO t VALUES('A'), ('a');
      UPDATE sqlite_schema SET sql=replace(sql, 'trim', 'lower')`,
    );
  const path = await restore(folder, made(""));
  deepStrictEqual(rowsOf(path, "SELECT count(*) FROM t INDEXED BY i WHERE lower(a)='a'"), [[2]]);
  await rejects(prepare(made("UNIQUE")), /its index i cannot be rebuilt: UNIQUE constraint failed/);
});

/** A file as Dust's backups are, whose page checksums show that its rows are as they were written. */
function makeBackup(folder: TemporaryFolder, sql: string): string {
  const path = makeFile(folder, sql);
  using connection = Connection.open(testLibrary(), { path, mode: "readwrite" });
  letVacuumAddChecksums(connection);
  connection.exec("VACUUM");
  return path;
}

/** Each leaves the index `i` of the table `t` wrong, because it was built under another definition. */
const WRONG_INDEXES = [
  ["i ON t(b)", "i ON t(a)"],
  ["i ON t(a) WHERE b > 1", "i ON t(a)"],
  ["i ON t(a)", "i ON t(a) WHERE b > 1"],
  ["i ON t(a) WHERE b > 1", "i ON t(a) WHERE b > 0"],
  ["i ON t(-a)", "i ON t(+a)"],
].map((
  [built, declared],
) => `CREATE TABLE t(a, b); INSERT INTO t VALUES(7, 1), (8, 2); CREATE INDEX ${built};
  UPDATE sqlite_schema SET sql='CREATE INDEX ${declared}' WHERE name='i'`);

Deno.test("Any wrong index of a file with checksums is rebuilt, with a note", async () => {
  using folder = new TemporaryFolder();
  for (const sql of WRONG_INDEXES) {
    const path = makeBackup(folder, sql);
    checkDatabase(testLibrary(), { path, skipsIndexes: true, allowsWrongIndexes: true });
    const { notes } = await prepare(path);
    match(notes.join(), /^the indexes of t were rebuilt: .* index i$/, sql);
    deepStrictEqual(rowsOf(path, "PRAGMA integrity_check"), [["ok"]]);
    deepStrictEqual(rowsOf(path, "SELECT * FROM t"), [[7, 1], [8, 2]]);
  }
});

Deno.test("A wrong index is no excuse for a damaged table", async () => {
  using folder = new TemporaryFolder();
  const [wrong = ""] = WRONG_INDEXES;
  await rejects(prepare(makeFile(folder, wrong)), /missing from index i; .* run REINDEX/);
  const changed = makeBackup(folder, `${wrong}; CREATE TABLE u AS SELECT 'here' AS a`);
  await changeBytes(changed, "here", "else");
  await rejects(prepare(changed), /corrupt.*checksum/);
  const nulls = `${wrong}; CREATE TABLE u(a); INSERT INTO u VALUES(NULL);
    UPDATE sqlite_schema SET sql='CREATE TABLE u(a NOT NULL)' WHERE name='u'`;
  await rejects(prepare(makeBackup(folder, nulls)), /NULL value in u.a/);
});

Deno.test("A wrong full-text index loads, and FTS5 is rebuilt if it has its own texts", async () => {
  using folder = new TemporaryFolder();
  const loseLeaves = "DELETE FROM f_data WHERE id > 10";
  for (
    const [module, damage, note] of [
      ["fts5(a)", loseLeaves, /f was wrong, and was rebuilt/],
      ["fts5(a)", "UPDATE f_docsize SET sz=x'09'", /f was wrong, and was rebuilt/],
      ["fts5(a, content=t)", loseLeaves, /f is wrong.*'rebuild'/],
      ["fts5(a, content='')", loseLeaves, /f is wrong.*'delete-all'/],
      ["fts4(a)", "UPDATE f_segdir SET root=x'00ff'", /^$/],
    ] as const
  ) {
    const path = makeFile(
      folder,
      `CREATE TABLE t(a); INSERT INTO t VALUES('pear'); CREATE VIRTUAL TABLE f USING ${module};
      INSERT INTO f(rowid, a) VALUES(1, 'pear'); ${damage}`,
    );
    const notes = (await prepare(path)).notes.join();
    match(notes, note, module);
    if (notes.includes("delete-all")) {
      rowsOf(path, "INSERT INTO f(f) VALUES('delete-all')");
      rowsOf(path, "INSERT INTO f(rowid, a) SELECT rowid, a FROM t");
    } else if (!notes.includes("was rebuilt")) rowsOf(path, "INSERT INTO f(f) VALUES('rebuild')");
    deepStrictEqual(rowsOf(path, "SELECT rowid FROM f WHERE f MATCH 'pear'"), [[1]], module);
    deepStrictEqual(rowsOf(path, "PRAGMA integrity_check"), [["ok"]], module);
  }
});

Deno.test("A wrong R-Tree loads with its rows, and with a note", async () => {
  using folder = new TemporaryFolder();
  for (const module of ["rtree", "rtree_i32"]) {
    const sound =
      `CREATE VIRTUAL TABLE r USING ${module}(id, x0, x1); INSERT INTO r VALUES(2, 5, 6)`;
    deepStrictEqual((await prepare(makeFile(folder, sound))).notes, [], module);
    const path = makeFile(folder, `${sound}; DELETE FROM r_rowid`);
    checkDatabase(testLibrary(), { path });
    match((await prepare(path)).notes.join(), /^the R-Tree r is wrong/, module);
    deepStrictEqual(rowsOf(path, "SELECT rowid FROM r"), [[2]], module);
  }
});

Deno.test("The system tables of a loaded file are replaced by the cluster's", async () => {
  using folder = new TemporaryFolder();
  const from = folder.file("state");
  createTestState(from);
  for (const sql of ["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]) write(from, sql);
  rowsOf(from, "UPDATE sqlite_dust_state SET format=99");
  const path = await restore(folder, from);
  const sql = "SELECT a, format, applied_index FROM t, sqlite_dust_state";
  deepStrictEqual(rowsOf(path, sql), [[1, 5, 2]]);
});

Deno.test("A truncated, damaged or forbidden file is refused with the cause (S32)", async () => {
  using folder = new TemporaryFolder();
  const refused = (path: string, message: RegExp): Promise<void> =>
    rejects(prepare(path), { code: "bad_request", message });
  const edited = (sql: string, edit: (bytes: Uint8Array) => Uint8Array): string => {
    const path = makeFile(folder, sql);
    Deno.writeFileSync(path, edit(Deno.readFileSync(path)));
    return path;
  };
  const small = "CREATE TABLE t(a); INSERT INTO t VALUES('here'); CREATE INDEX i ON t(a)";
  await refused(
    edited(small, (bytes) => bytes.subarray(0, -1)),
    /truncated: it has 12287 of 12288/,
  );
  await refused(edited(small, (bytes) => bytes.subarray(0, 8192)), /truncated: it has 8192 of/);
  await refused(edited(small, (bytes) => bytes.subarray(0, 20)), /header is incomplete/);
  await refused(edited(small, (bytes) => bytes.map((byte) => byte ^ 0x5a)), /encrypted/);
  await refused(edited(small, (bytes) => bytes.fill(3, 16, 18)), /invalid page size/);
  await refused(edited(small, (bytes) => bytes.fill(3, 18, 19)), /cannot write its file format/);
  await refused(edited(small, (bytes) => bytes.fill(0xa5, 100, 200)), /corrupt/);
  for (const sql of [small, `PRAGMA encoding='UTF-16'; ${small}`, APPLICATION]) {
    await refused(edited(sql, (bytes) => bytes.fill(0xa5, 4096, 4300)), /corrupt/);
    // The count of free pages, which only a check of the whole file verifies.
    await refused(edited(sql, (bytes) => bytes.fill(1, 39, 40)), /corrupt.*Freelist/);
  }
  const stale = makeFile(folder, small);
  await changeBytes(stale, "here", "else");
  await refused(stale, /missing from index i/);
  for (
    const [sql, reason] of [
      ["CREATE VIRTUAL TABLE d USING/**/dbstat(main)", /table d uses a module that is not allowed/],
      ["CREATE VIEW sqlite_dust_state AS SELECT 1", /view sqlite_dust_state has a reserved name/],
      ["CREATE VIEW v AS SELECT * FROM sqlite_dust_state", /view v refers to a reserved table/],
      ["CREATE TABLE t(a CHECK(rtreedepth(a)))", /unsafe use of rtreedepth/],
    ] as const
  ) await refused(makeFile(folder, sql), reason);
});

Deno.test("A job ends when it is stopped, in a check and in an endless statement", async () => {
  using folder = new TemporaryFolder();
  const control = new JobControl();
  const sql = "SELECT 1;\nWITH n(i) AS (SELECT 1 UNION ALL SELECT i FROM n) SELECT count(*) FROM n";
  const running = runOnState(folder, sql, { control });
  for (let polls = 0; polls < 3000 && control.doneBytes === 0; polls++) {
    await new Promise((resolve) => setTimeout(resolve, 10));
  }
  control.stop();
  await rejects(running, { code: "canceled" });
  strictEqual(control.doneBytes, "SELECT 1;".length);
  await rejects(prepare(makeFile(folder, APPLICATION), { control }), { code: "canceled" });
});

Deno.test("A script runs on the existing data, with its own transactions", async () => {
  using folder = new TemporaryFolder();
  const { path, reply } = await runOnState(
    folder,
    `BEGIN; INSERT INTO old VALUES(2); ROLLBACK;
    CREATE TRIGGER tr AFTER INSERT ON old BEGIN UPDATE old SET a=CASE WHEN 1 THEN a*10 END; END;
    CREATE TEMP TABLE x AS SELECT 3; BEGIN; INSERT INTO old SELECT * FROM x; COMMIT -- done`,
    { before: ["CREATE TABLE old(a)", "INSERT INTO old VALUES(1)"] },
  );
  const results = '[{"last_insert_id":2,"rows_affected":1}]';
  deepStrictEqual([reply.kind, reply.results, reply.lastWriteIndex], ["prepared", results, 2]);
  deepStrictEqual(rowsOf(path, "SELECT a FROM old"), [[10], [30]]);
});

Deno.test("A script that fails gives one error with its line", async () => {
  using folder = new TemporaryFolder();
  const victim = folder.file("victim");
  const before = [
    "PRAGMA default_foreign_keys=ON",
    "CREATE TABLE p(a PRIMARY KEY); CREATE TABLE c(a REFERENCES p DEFERRABLE INITIALLY DEFERRED)",
  ];
  for (
    const [sql, error] of [
      ["SELECT 'a\nb';\n\n-- why;\nSELECT * FROM nowhere", /^no such table: nowhere \(line 5\)$/],
      ["SELECT 1;\nBEGIN;\nINSERT INTO p VALUES(1);", /still open at the end.* \(line 2\)$/],
      ["BEGIN;\nINSERT INTO p VALUES('cut", /^unrecognized token.* \(line 2\)$/],
      ["INSERT INTO c VALUES(1)", /^FOREIGN KEY constraint failed \(line 1\)$/],
      ["BEGIN; INSERT INTO c VALUES(1);\nCOMMIT", /^FOREIGN KEY constraint failed \(line 2\)$/],
      [`ATTACH '${victim}' AS x`, /not authorized/],
      [`VACUUM INTO '${victim}'`, /cannot VACUUM/],
      ["SELECT load_extension('x')", /not authorized/],
      ["PRAGMA writable_schema=ON; CREATE TABLE sqlite_dust_state(a)", /not authorized/],
      ["PRAGMA max_page_count=1000000000", /not authorized/],
      ["DELETE FROM sqlite_schema", /may not be modified/],
      ["SELECT zeroblob(200000000)", /too big/],
      ["SELECT 1;\nSELECT '\0'", /NUL byte \(line 2\)/],
    ] as const
  ) {
    const { reply } = await runOnState(folder, sql, { before, format: FORMAT.timings });
    strictEqual(reply.kind, "script_failed", sql);
    match(JSON.parse(reply.results)[0].error, error);
  }
  await rejects(Deno.stat(victim), Deno.errors.NotFound);
  const unchecked = "PRAGMA foreign_keys=OFF; INSERT INTO c VALUES(1)";
  strictEqual((await runOnState(folder, unchecked, { before })).reply.kind, "prepared");
});

Deno.test("Dumps of SQLite's shell and of Python recreate their virtual tables", async () => {
  using folder = new TemporaryFolder();
  const python = SHELL_DUMP.replace("CREATE TABLE IF", `INSERT INTO "ft" VALUES('hello');\n$&`);
  for (const dump of [SHELL_DUMP, python]) {
    const { path, reply } = await runOnState(folder, `${dump}INSERT INTO ft VALUES('hello too')`);
    strictEqual(reply.kind, "prepared", reply.results);
    deepStrictEqual(rowsOf(path, "SELECT rowid FROM ft('hello')"), [[1], [2]]);
  }
  const broken = "PRAGMA writable_schema=ON; UPDATE sqlite_schema SET sql='CREATE nonsense'";
  await rejects(runOnState(folder, broken, { before: ["CREATE TABLE t(a)"] }), /malformed/);
});

Deno.test("A script may empty the database first, whatever full-text indexes it has", async () => {
  using folder = new TemporaryFolder();
  const before = [
    'CREATE VIEW v AS SELECT 1 AS a; CREATE VIRTUAL TABLE onview USING fts4(content="v")',
    'CREATE TABLE x(a); CREATE VIRTUAL TABLE f USING fts4(content="x"); DROP TABLE x',
    "CREATE TABLE d_content(a); CREATE VIRTUAL TABLE d USING fts5(a, content='d_content')",
  ];
  const sql = "BEGIN; PRAGMA dust_empty; CREATE TABLE f_segdir(a); COMMIT";
  const { path } = await runOnState(folder, sql, { before });
  deepStrictEqual(rowsOf(path, "SELECT name FROM sqlite_schema"), [["f_segdir"]]);
});
