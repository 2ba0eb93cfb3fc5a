/**
 * Tests each rule that keeps replicas identical: apply (A3 to A6), determinism (Q2 to Q7) and
 * replicated time (T1); faults S1 to S31. Each test fails if its rule is removed.
 */
import {
  deepStrictEqual,
  doesNotMatch,
  match,
  notDeepStrictEqual,
  notStrictEqual,
  strictEqual,
  throws,
} from "node:assert/strict";
import {
  entryChainText,
  nextEntryChain,
  startEntryChain,
} from "../../base/checksums/entry_chain.ts";
import type { Command } from "../../command/command.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { NOW_MS_END } from "../../command/command_format.ts";
import { FEATURE_LEVEL, FEATURE_LEVEL_FIRST } from "../../command/feature_level.ts";
import { Connection } from "../../sqlite/connection.ts";
import { setAuthorizer } from "../../sqlite/hooks/authorizer.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import {
  CLUSTER_ID,
  CONFIGURATION,
  contentOf,
  entry,
  type EntrySettings,
  EPOCH_MS,
  type ShortStatement,
  TestWriter,
} from "../testing/fixtures.ts";
import { ENDLESS_WRITE, TestSupervisor } from "../testing/long_writes.ts";

/** Runs `work` on a new database. */
function withWriter(work: (writer: TestWriter, path: string) => void): void {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  using writer = new TestWriter(path);
  work(writer, path);
}

function refused(
  writer: TestWriter,
  sql: string,
  pattern: RegExp,
  settings: EntrySettings = {},
): void {
  for (const rows of [false, true]) {
    const answer = writer.run([sql], { rows, ...settings });
    match(answer, /^\[\{("rows":\[\],)?"error":/, `${sql} gave ${answer}`);
    match(answer, pattern, `${sql} gave ${answer}`);
  }
}

// --- time and randomness -------------------------------------------------------------------------

Deno.test("The time is fixed within an entry, in every function and context (S2, S3, Q9)", () => {
  withWriter((writer) => {
    writer.run([
      `CREATE TABLE t(a, d DEFAULT CURRENT_TIMESTAMP, e DEFAULT (datetime('n'||'ow')),
        CHECK(CURRENT_TIMESTAMP > '2030'))`,
      "CREATE TABLE l(x)",
      "CREATE TRIGGER tt AFTER INSERT ON t BEGIN INSERT INTO l VALUES(strftime('%Y-%m-%d %H:%M:%S')); END",
      "CREATE VIEW v AS SELECT datetime('now', '+0 days') AS x",
    ]);
    const nowMs = Date.UTC(2031, 1, 3, 4, 5, 6, 789);
    writer.run([["INSERT INTO t(a) VALUES(datetime(?))", "now"]], { nowMs });
    const at = '"2031-02-03 04:05:06"';
    strictEqual(
      writer.run(["SELECT a, d, e, x FROM t, l", "SELECT x, julianday() FROM v"], {
        rows: true,
        nowMs,
      }),
      '[{"columns":["a","d","e","x"],"types":["text","text","text","text"],' +
        `"values":[[${at},${at},${at},${at}]]},` +
        `{"columns":["x","julianday()"],"types":["text","real"],"values":[[${at},2462900.670217465]]}]`,
    );
  });
});

Deno.test("Time never goes back, survives a restart, and ignores invalid values (T1, Q9)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  const time = (writer: TestWriter, nowMs: number): string =>
    writer.run(["SELECT CAST(unixepoch('subsec') * 1000 AS INTEGER) AS t"], { rows: true, nowMs })
      .replace(/.*\[\[(\d+)\]\].*/, "$1");
  {
    using writer = new TestWriter(path);
    strictEqual(time(writer, EPOCH_MS + 5000), String(EPOCH_MS + 5000));
    strictEqual(time(writer, EPOCH_MS), String(EPOCH_MS + 5000));
  }
  using writer = TestWriter.reopen(path);
  strictEqual(time(writer, 0), String(EPOCH_MS + 5000));
  strictEqual(time(writer, NOW_MS_END - 1), "253402300799999");
});

/** Applies an entry without SQL. */
function applyCommand(writer: TestWriter, command: Command): void {
  writer.apply([{ ...entry(writer.nextIndex, []), payload: encodeCommand(command) }]);
}

Deno.test("A set-time entry can move time back and survives a restart; other entries only advance it (T1)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  const setTime = (writer: TestWriter, nowMs: number): void =>
    applyCommand(writer, { kind: "set_time", nowMs });
  {
    using writer = new TestWriter(path);
    writer.run(["SELECT 1"], { nowMs: EPOCH_MS + 9000 });
    setTime(writer, EPOCH_MS + 2000);
    strictEqual(writer.writer.record.lastTimeMs, EPOCH_MS + 2000);
    writer.run(["SELECT 1"], { nowMs: EPOCH_MS });
    strictEqual(writer.writer.record.lastTimeMs, EPOCH_MS + 2000);
  }
  using writer = TestWriter.reopen(path);
  strictEqual(writer.writer.record.lastTimeMs, EPOCH_MS + 2000);
  setTime(writer, NOW_MS_END - 1);
  strictEqual(writer.writer.record.lastTimeMs, 253402300799999);
});

Deno.test("An entry raises the feature level but never lowers it; an unknown level stops the node (F1)", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  const raise = (writer: TestWriter, level: number): void =>
    applyCommand(writer, { kind: "raise_level", level });
  {
    using writer = new TestWriter(path);
    strictEqual(writer.writer.record.featureLevel, FEATURE_LEVEL_FIRST);
    raise(writer, FEATURE_LEVEL);
    raise(writer, 0);
    strictEqual(writer.writer.record.featureLevel, FEATURE_LEVEL);
    throws(() => raise(writer, FEATURE_LEVEL + 1), {
      name: "FatalError",
      exitStatus: 65,
      message: new RegExp(
        `level ${FEATURE_LEVEL + 1}, and this build knows ${FEATURE_LEVEL}; start `,
      ),
    });
  }
  using writer = TestWriter.reopen(path);
  strictEqual(writer.writer.record.featureLevel, FEATURE_LEVEL);
});

Deno.test("Local time has no zone of its own, and generated columns cannot use the clock (S4)", () => {
  withWriter((writer) => {
    writer.run(["CREATE TABLE g(a, d AS (date(a)))", "CREATE INDEX gi ON g(date(a))"]);
    match(writer.run(["INSERT INTO g(a) VALUES('now')"]), /non-deterministic/);
    strictEqual(
      writer.run(["INSERT INTO g(a) VALUES('2020-02-03')"]),
      '[{"last_insert_id":1,"rows_affected":1}]',
    );
    match(
      writer.run(["CREATE TABLE h(a, r AS (random()))", "INSERT INTO h(a) VALUES(1)"]),
      /non-deterministic/,
    );
  });
});

Deno.test("Randomness comes from the entry's seed in every context (S1, S3)", () => {
  const run = (seed: bigint): string => {
    let content = "";
    withWriter((writer) => {
      writer.run(["CREATE TABLE t(a, r DEFAULT (random()), CHECK(random() IS NOT NULL))"]);
      writer.run([
        "INSERT INTO t(a) VALUES(1), (2), (3)",
        "INSERT INTO t(a) SELECT a FROM t ORDER BY random() LIMIT 2",
        "INSERT INTO t(a) VALUES(hex(randomblob(1 + 2)))",
      ], { seed });
      content = writer.rows("SELECT * FROM t");
    });
    return content;
  };
  strictEqual(run(5n), run(5n));
  notStrictEqual(run(5n), run(6n));
  notStrictEqual(run(5n), run(5n + 2n ** 32n), "the upper half of the seed counts");
});

// --- entry isolation -----------------------------------------------------------------------------

Deno.test("changes() and total_changes() reset with each entry, and only the last rowid is kept (Q6, S6)", () => {
  withWriter((writer) => {
    writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1), (2)"]);
    const facts = "SELECT changes() AS c, last_insert_rowid() AS l, total_changes() AS t";
    const values = (text: string): string | undefined => /"values":(\[\[.*\]\])/.exec(text)?.[1];
    strictEqual(values(writer.run([facts], { rows: true, applyVersion: 7 })), "[[0,2,0]]");
    match(writer.run([facts], { rows: true }), /has no value/);
    strictEqual(
      values(
        writer.run(["INSERT INTO t VALUES(3), (4)", "UPDATE t SET a=1", facts], { rows: true }),
      ),
      "[[4,4,6]]",
    );
    strictEqual(values(writer.run([facts], { rows: true, applyVersion: 2 })), "[[0,0,0]]");
  });
});

Deno.test("Rows that FTS buffers are flushed by their own entry, not by a later one (A1)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"), { foreignKeys: true });
  writer.run(["CREATE VIRTUAL TABLE f USING fts5(t)", "CREATE TABLE l(c, t)"]);
  const first = writer.nextIndex;
  writer.apply([
    entry(first, ["INSERT INTO f VALUES('hello world')"]),
    entry(first + 1, ["INSERT INTO l VALUES(changes(), total_changes())"], { applyVersion: 7 }),
  ]);
  strictEqual(writer.rows("SELECT * FROM l"), "[[0,0]]");
});

Deno.test("PRAGMA defer_foreign_keys ends with its entry (Q6)", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("db.sqlite"), { foreignKeys: true });
  writer.run(["CREATE TABLE p(id INTEGER PRIMARY KEY)", "CREATE TABLE c(p REFERENCES p)"]);
  const child = "INSERT INTO c VALUES(7)";
  const parent = "INSERT OR IGNORE INTO p VALUES(7)";
  const deferred = writer.apply([
    entry(writer.nextIndex, ["PRAGMA defer_foreign_keys=ON", child, parent], { transaction: true }),
    entry(writer.nextIndex + 1, [child.replace("7", "8"), parent.replace("7", "8")], {
      transaction: true,
    }),
  ]).answers;
  doesNotMatch(String(deferred[0]), /error/);
  strictEqual(deferred[1], '[{"error":"FOREIGN KEY constraint failed"}]');
});

/**
 * Which row a query picks after statistics were gathered and rolled back, in the same process and
 * after a restart. The first statistics favor the index on `a`; the current data favors the one on
 * `b`.
 */
function chooseRow(
  takeBack: (writer: TestWriter) => void,
  options: { readonly isRestarted: boolean },
): string {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  const supervisor = new TestSupervisor();
  supervisor.respond = () => "stop";
  let writer = new TestWriter(path, { supervisor });
  writer.run([
    "CREATE TABLE t(id INTEGER PRIMARY KEY, a, b)",
    "CREATE INDEX ta ON t(a)",
    "CREATE INDEX tb ON t(b)",
    `INSERT INTO t(a, b) WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT 1000)
      SELECT x, 1000 - x FROM n`,
    "ANALYZE",
    "UPDATE t SET a=1",
  ]);
  takeBack(writer);
  if (options.isRestarted) {
    writer[Symbol.dispose]();
    writer = TestWriter.reopen(path);
  }
  const row = writer.rows("SELECT id FROM t WHERE a=1 AND b>=0 LIMIT 1");
  writer[Symbol.dispose]();
  return row;
}

Deno.test("Statistics that were rolled back leave no trace in later plans (Q5)", () => {
  const rollback = (writer: TestWriter): void => {
    writer.run(["BEGIN", "ANALYZE", "ROLLBACK"]);
  };
  strictEqual(
    chooseRow(rollback, { isRestarted: false }),
    chooseRow(rollback, { isRestarted: true }),
  );
  const keep = (writer: TestWriter): void => {
    writer.run(["ANALYZE"]);
  };
  notStrictEqual(
    chooseRow(rollback, { isRestarted: false }),
    chooseRow(keep, { isRestarted: false }),
    "the statistics do change the plan",
  );
});

Deno.test("Statistics of an aborted entry leave no trace in later plans (Q5, A4)", () => {
  const abort = (writer: TestWriter): void => {
    const index = writer.nextIndex;
    const endless = entry(index, ["ANALYZE", ENDLESS_WRITE.replace("INTO t", "INTO t(a)")]);
    deepStrictEqual(writer.apply([endless]).answers, []);
    writer.writer.setDecision({ index, decision: "abort", reason: "execute timeout" });
    strictEqual(writer.apply([endless]).answers.length, 1);
  };
  strictEqual(chooseRow(abort, { isRestarted: false }), chooseRow(abort, { isRestarted: true }));
});

// --- forbidden SQL -------------------------------------------------------------------------------

Deno.test("System tables cannot be read, changed, referenced or imitated (Q7)", () => {
  withWriter((writer) => {
    writer.run(["CREATE TABLE t(a)"]);
    const own = "sqlite_dust_state";
    refused(writer, `SELECT applied_index FROM ${own}`, /prohibited|not authorized/);
    refused(writer, `SELECT * FROM main."SQLITE_DUST_STATE"`, /prohibited|not authorized/);
    refused(writer, `UPDATE ${own} SET applied_index=1`, /not authorized|prohibited/);
    refused(writer, `DELETE FROM ${own}`, /not authorized|prohibited/);
    refused(writer, `INSERT INTO ${own}(id) VALUES(2)`, /not authorized|prohibited/);
    refused(writer, `DROP TABLE ${own}`, /not authorized|may not be dropped/);
    refused(writer, `ALTER TABLE ${own} RENAME TO x`, /not authorized|may not be altered/);
    refused(writer, `CREATE INDEX i ON ${own}(id)`, /not authorized|may not be indexed/);
    refused(writer, `CREATE TABLE u(a REFERENCES ${own})`, /not authorized/);
    refused(writer, `CREATE VIEW u AS SELECT * FROM ${own}`, /not authorized/);
    refused(writer, `CREATE TABLE ${own}2(a)`, /not authorized|reserved/);
    refused(
      writer,
      `CREATE TRIGGER u AFTER INSERT ON t BEGIN UPDATE ${own} SET applied_index=1; END`,
      /not authorized/,
    );
    refused(writer, "ALTER TABLE t RENAME TO sqlite_dust_x", /not authorized|reserved/);
    strictEqual(writer.rows("SELECT name FROM sqlite_master"), '[["t"]]');
  });
});

Deno.test("Triggers do not write statistics; ANALYZE and DROP do (A6)", () => {
  withWriter((writer) => {
    writer.run([
      "CREATE TABLE t(a)",
      "CREATE INDEX ti ON t(a)",
      "INSERT INTO t VALUES(1)",
      "ANALYZE",
    ]);
    writer.run(["CREATE TRIGGER tt AFTER INSERT ON t BEGIN DELETE FROM sqlite_stat1; END"]);
    refused(writer, "INSERT INTO t VALUES(2)", /not authorized/);
    strictEqual(writer.rows("SELECT tbl FROM sqlite_stat1"), '[["t"]]');
    writer.run(["DROP TABLE t"]);
    match(writer.run(["SELECT count(*) AS n FROM sqlite_stat1"], { rows: true }), /\[\[0\]\]/);
  });
});

Deno.test("SQL that reaches outside the file, the node or the session is denied (S7, S22 to S28)", () => {
  withWriter((writer) => {
    writer.run(["CREATE TABLE t(a)"]);
    const cases: readonly string[] = [
      "ATTACH ':memory:' AS x",
      "DETACH main",
      "SELECT load_extension('x')",
      "INSERT INTO t SELECT sqlite_source_id()",
      "SELECT fts3_tokenizer('x')",
      "INSERT INTO t SELECT file FROM pragma_database_list",
      "INSERT INTO t SELECT compile_options FROM pragma_compile_options",
      "INSERT INTO t SELECT name FROM dbstat",
      "INSERT INTO t SELECT name FROM pragma_function_list",
      "CREATE VIRTUAL TABLE x USING dbstat",
      "PRAGMA writable_schema=ON",
      "PRAGMA main.writable_schema(1)",
      "PRAGMA schema_version=9",
      "PRAGMA page_count",
      "PRAGMA no_such_pragma",
      "PRAGMA database_list",
    ];
    const inVersion1 = [
      "CREATE TEMP TABLE x(a)",
      "CREATE TABLE temp.x(a)",
      "CREATE TEMP VIEW x AS SELECT 1",
      "CREATE TEMP TRIGGER x AFTER INSERT ON t BEGIN SELECT 1; END",
      "SELECT sqlite_version()",
      '/*x*/pragma/**/"recursive_triggers"=on',
      "PRAGMA ignore_check_constraints=1",
      "PRAGMA case_sensitive_like=1",
      "PRAGMA journal_mode(delete)",
      "PRAGMA temp.table_info(t)",
      "PRAGMA table_list",
    ];
    const denied = /not authorized|prohibited/;
    for (const sql of cases) refused(writer, sql, denied);
    for (const sql of [...cases, ...inVersion1]) refused(writer, sql, denied, { applyVersion: 1 });
    strictEqual(writer.rows("SELECT count(*) AS n FROM t"), "[[0]]");
  });
});

Deno.test("Pragmas that only tune a connection are accepted and ignored (S24)", () => {
  withWriter((writer) => {
    for (const sql of ["PRAGMA cache_size=7", "PRAGMA busy_timeout=1", "PRAGMA optimize"]) {
      strictEqual(writer.run([sql]), "[{}]", sql);
    }
    // What Django sends on connecting, and what migrations begin with.
    for (const sql of ["PRAGMA legacy_alter_table = OFF", "PRAGMA main.recursive_triggers('0')"]) {
      strictEqual(writer.run([sql]), "[{}]", sql);
    }
    strictEqual(writer.writer.connection.query("PRAGMA busy_timeout")[0]?.[0], 5000);
  });
});

Deno.test("Schema pragmas, json tables, FTS5, R-Tree and geopoly work in writes", () => {
  withWriter((writer) => {
    const answers = writer.run([
      "CREATE TABLE t(a INTEGER PRIMARY KEY, b TEXT)",
      "INSERT INTO t(b) SELECT name FROM pragma_table_info('t')",
      "INSERT INTO t(b) SELECT value FROM json_each('[1,2]')",
      "CREATE VIRTUAL TABLE f USING fts5(x)",
      "INSERT INTO f VALUES('hello world')",
      "INSERT INTO t(b) SELECT x FROM f WHERE f MATCH 'hello' ORDER BY rank",
      "CREATE VIRTUAL TABLE r USING rtree(id, a, b)",
      "INSERT INTO r VALUES(1, 2, 3)",
      "PRAGMA user_version=5",
      "PRAGMA integrity_check",
    ]);
    doesNotMatch(answers, /error/);
    strictEqual(writer.rows("SELECT b FROM t"), '[["a"],["b"],["1"],["2"],["hello world"]]');
  });
});

Deno.test("Rowid exhaustion is a result in the patched build, not a full disk (Q1, S20)", () => {
  withWriter((writer) => {
    writer.run(["CREATE TABLE t(a)", "INSERT INTO t(rowid, a) VALUES(9223372036854775807, 1)"]);
    strictEqual(
      writer.run(["INSERT INTO t VALUES(2)"]),
      '[{"error":"table is at the largest rowid"}]',
    );
  });
});

// --- limits --------------------------------------------------------------------------------------

Deno.test("ROLLBACK TO can be repeated, and undoes the changes since its savepoint", () => {
  withWriter((writer) => {
    writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1), (1)"]);
    const again = Array(3).fill(["UPDATE t SET a = 2", "ROLLBACK TO s"]).flat();
    writer.run(["SAVEPOINT s", ...again, "UPDATE t SET a = a + 2", "RELEASE s"]);
    strictEqual(writer.rows("SELECT a FROM t"), "[[3],[3]]");
  });
});

Deno.test("A write whose returned rows exceed the limit fails (A3)", () => {
  withWriter((writer) => {
    writer.run(["CREATE TABLE t(a)"]);
    const answer = writer.run([
      `INSERT INTO t WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM n LIMIT 20)
        SELECT zeroblob(1000000) FROM n RETURNING a, a, a, a`,
      "INSERT INTO t VALUES(1)",
    ], { format: undefined });
    strictEqual(answer, "");
    strictEqual(writer.rows("SELECT count(*) AS n FROM t"), "[[1]]");
  });
});

Deno.test("A full disk is not a result: nothing is applied, and the same entries succeed later (A3, S29)", () => {
  const run = ({ isFull }: { readonly isFull: boolean }): string => {
    using folder = new TemporaryFolder();
    const path = folder.file("db.sqlite");
    {
      using writer = new TestWriter(path);
      writer.run(["CREATE TABLE t(a)"]);
      const batch = [10, 200_000, 20].map((size, at) =>
        entry(writer.nextIndex + at, [["INSERT INTO t VALUES(zeroblob(?))", size]])
      );
      if (isFull) {
        const { connection } = writer.writer;
        setAuthorizer(connection, () => "allow");
        connection.exec("PRAGMA max_page_count=20");
        const { answers, isDiskFull, blocked } = writer.apply(batch);
        deepStrictEqual([answers, isDiskFull, blocked], [[], true, undefined]);
        strictEqual(connection.query("SELECT count(*) FROM t")[0]?.[0], 0);
        connection.exec("PRAGMA max_page_count=100000");
      }
      strictEqual(writer.apply(batch).answers.length, 3);
    }
    return contentOf(path);
  };
  strictEqual(run({ isFull: true }), run({ isFull: false }));
});

// --- the state row -------------------------------------------------------------------------------

Deno.test("The state row follows the log: chain, configuration, no-ops, last write (S3)", () => {
  withWriter((writer, path) => {
    const configuration = Uint8Array.of(9, 8, 7);
    const first = entry(2, ["CREATE TABLE t(a)"]);
    const noop = { ...entry(3, []), payload: new Uint8Array(0) };
    const change = {
      ...entry(4, []),
      kind: "conf_change" as const,
      payload: Uint8Array.of(1),
      configuration,
    };
    deepStrictEqual(writer.apply([first, noop, change]).answers, ["[{}]", "[]", "[]"]);
    let chain = nextEntryChain(startEntryChain(CLUSTER_ID), {
      index: 1,
      term: 1,
      payload: CONFIGURATION,
    });
    for (const { index, term, payload } of [first, noop, change]) {
      chain = nextEntryChain(chain, { index, term, payload });
    }
    const { record } = writer.writer;
    strictEqual(entryChainText(record.entryChain), entryChainText(chain));
    strictEqual(record.lastWriteIndex, 2);
    deepStrictEqual(writer.writer.configuration, configuration);
    match(contentOf(path), /x090807\|number 1\|number 4\|number 1\|/);
  });
});

Deno.test("The result chain depends on the results and on nothing else", () => {
  const chain = (statements: readonly ShortStatement[], format?: number): string => {
    let text = "";
    withWriter((writer) => {
      writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1), (2.5), ('x'), (x'00'), (NULL)"]);
      writer.run(statements, { rows: true, format });
      text = entryChainText(writer.writer.record.resultChain);
    });
    return text;
  };
  const all = "SELECT a FROM t";
  strictEqual(chain([all]), chain([all], 0));
  strictEqual(chain([all], 0), chain([all], 15));
  const distinct = [
    [all],
    ["SELECT a FROM t LIMIT 4"],
    [`${all} ORDER BY rowid DESC`],
    ["INSERT INTO t VALUES(1)"],
    ["INSERT INTO t VALUES(1), (2)"],
    ["nonsense"],
    ["SELECT 1"],
    ["SELECT 1.0"],
    ["SELECT '1'"],
    ["SELECT 9223372036854775807"],
    ["SELECT 9223372036854775806"],
  ].map((statements) => chain(statements));
  strictEqual(new Set(distinct).size, distinct.length);
});

Deno.test("sync() commits, since only a commit under FULL syncs the frames before it (D3)", () => {
  withWriter((writer, path) => {
    writer.run(["CREATE TABLE t(a)"]);
    using other = Connection.open(testLibrary(), { path, mode: "readonly" });
    const before = other.query("PRAGMA data_version");
    strictEqual(writer.writer.sync(), writer.nextIndex - 1);
    notDeepStrictEqual(other.query("PRAGMA data_version"), before);
  });
});

Deno.test("The total results of a batch are bounded, so forty rows of 30 MB do not crash the node", () => {
  withWriter((writer) => {
    const sql = "SELECT printf('%030000000d', 1)";
    const entries = [0, 1, 2].map((at) => entry(writer.nextIndex + at, [sql], { rows: true }));
    const types = writer.apply(entries).answers.map((answer) => typeof answer);
    deepStrictEqual(types, ["string", "string", "object"]);
  });
});
