import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { parseEntryChain } from "../../base/entry_chain.ts";
import { FORMAT } from "../../command/request.ts";
import { TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import {
  contentOf,
  entry,
  type EntrySettings,
  keepChangesEntry,
  type ShortStatement,
  TestWriter,
} from "../testing/fixtures.ts";

const BEGUN = { nowMs: Date.UTC(2025, 5, 1), seed: [1, 2] as const };
const NO_DIGEST = "0".repeat(16);
const CHANGED = "!the data that this transaction has seen was changed meanwhile: begin it again";

/** A client's transaction: speculative runs on one writer, and a commit on any. */
class Transaction {
  readonly #writer: TestWriter;
  readonly #statements: ShortStatement[] = ["BEGIN"];
  #answeredCount = 0;
  #digest = NO_DIGEST;

  constructor(writer: TestWriter) {
    this.#writer = writer;
  }

  /** The results of the new statements, or the reason for their rejection. */
  run(...statements: readonly ShortStatement[]): string {
    this.#statements.push(...statements);
    const { payload } = entry(1, this.#statements, this.settings);
    const outcome = this.#writer.writer.speculate({
      payload,
      format: 0,
      answeredCount: this.#answeredCount,
      digest: this.#digest,
    });
    if (outcome.kind !== "ran") return outcome.kind === "refused" ? outcome.reason : outcome.kind;
    this.#answeredCount = this.#statements.length;
    this.#digest = outcome.digest;
    return outcome.isOpen ? outcome.results : `ended ${outcome.results}`;
  }

  /** Commits the transaction as a log entry. */
  commit(writer = this.#writer): string {
    return writer.run(this.#statements, this.settings);
  }

  get settings(): EntrySettings {
    return { rows: true, replay: { ...BEGUN, digest: parseEntryChain(this.#digest) } };
  }
}

function open(folder: TemporaryFolder, name: string, ...schema: readonly string[]): TestWriter {
  const writer = new TestWriter(folder.file(name), { foreignKeys: true });
  writer.run([
    "CREATE TABLE t(a INTEGER PRIMARY KEY, b UNIQUE, r DEFAULT (random()), at DEFAULT CURRENT_TIMESTAMP)",
  ]);
  writer.run(["CREATE TABLE child(p REFERENCES t DEFERRABLE INITIALLY DEFERRED)", ...schema]);
  return writer;
}

Deno.test("A transaction's writes are visible only to itself, and the commit makes the same writes (F2)", () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  using replica = open(folder, "b");
  const before = contentOf(folder.file("a"));
  const transaction = new Transaction(writer);
  const seen = transaction.run(["INSERT INTO t(b) VALUES(?) RETURNING a, b, r, at", "x"]);
  match(seen, /"values":\[\[1,"x",-?\d+,"2025-06-01 00:00:00"\]\]/);
  match(transaction.run("SELECT count(*) FROM t"), /"values":\[\[1\]\]/);
  strictEqual(contentOf(folder.file("a")), before, "a speculative run has left something");
  strictEqual(transaction.commit(), "[]");
  strictEqual(transaction.commit(replica), "[]");
  ok(seen.includes(`"values":${writer.rows("SELECT a, b, r, at FROM t")}`));
  replica.rows("SELECT a, b, r, at FROM t");
  strictEqual(contentOf(folder.file("a")), contentOf(folder.file("b")));
  deepStrictEqual(writer.writer.record, replica.writer.record);
});

Deno.test("A commit takes effect only if nothing that the transaction read has changed (F2)", () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a", "CREATE TABLE other(a)");
  const stale = new Transaction(writer);
  stale.run("SELECT max(a) FROM t");
  const late = new Transaction(writer);
  late.run("SELECT max(a) FROM t", "INSERT INTO other VALUES(1)");
  const apart = new Transaction(writer);
  apart.run("INSERT INTO other VALUES(2)", "UPDATE other SET a=a+1");
  writer.run(["INSERT INTO t(b) VALUES('new')"]);
  strictEqual(stale.run("INSERT INTO other VALUES(3)"), "changed");
  strictEqual(late.commit(), CHANGED);
  strictEqual(writer.rows("SELECT * FROM other"), '[{"columns":["a"],"types":[""]}]');
  strictEqual(apart.commit(), "[]");
  strictEqual(writer.rows("SELECT * FROM other"), "[[3]]");
});

Deno.test("A transaction does not depend on counters left by an earlier entry", () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  const transaction = new Transaction(writer);
  transaction.run("CREATE TABLE made(a)", "INSERT INTO made VALUES(1)", "DELETE FROM made");
  writer.run(["INSERT INTO t(a) VALUES(7),(8)"]);
  strictEqual(transaction.commit(), "[]");
});

Deno.test("Failed statements leave a transaction open, OR ROLLBACK ends it, and foreign keys are checked at commit", () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  writer.run(["INSERT INTO t(a,b) VALUES(1,'taken')"]);
  const failed = new Transaction(writer);
  match(
    failed.run("INSERT INTO t(b) VALUES('taken')"),
    /^\[\{\},\{"error":"UNIQUE constraint failed/,
  );
  match(failed.run("INSERT INTO t(a,b) VALUES(2,'free')"), /"rows_affected":1/);
  strictEqual(failed.commit(), "[]");
  strictEqual(writer.rows("SELECT a, b FROM t ORDER BY a"), '[[1,"taken"],[2,"free"]]');

  const finished = new Transaction(writer);
  finished.run("INSERT INTO t(a,b) VALUES(3,'gone')");
  match(finished.run("INSERT OR ROLLBACK INTO t(b) VALUES('taken')"), /^ended \[\{"error":"UNIQUE/);

  const orphan = new Transaction(writer);
  match(orphan.run("INSERT INTO child VALUES(99)"), /"rows_affected":1/);
  strictEqual(orphan.commit(), "!FOREIGN KEY constraint failed");
  strictEqual(writer.rows("SELECT count(*) FROM child"), "[[0]]");
  strictEqual(writer.rows("SELECT count(*) FROM t"), "[[2]]");
});

Deno.test("A transaction that is too expensive is rejected, and the writer continues", () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  const endless = new Transaction(writer);
  match(
    endless.run(
      "WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c) SELECT max(x) FROM c",
    ),
    /^it takes too long/,
  );
  match(
    new Transaction(writer).run(
      "SELECT replace(hex(zeroblob(100000)), '0', hex(zeroblob(2000)))",
    ),
    /^it needs too much memory/,
  );
  match(new Transaction(writer).run("VACUUM"), /cannot VACUUM from within a transaction/);
  ok(writer.run(["INSERT INTO t(b) VALUES(1)"]).includes('"rows_affected":1'));
});

Deno.test("Results in Hrana format have types, and only their own statement's counters", () => {
  using folder = new TemporaryFolder();
  using writer = open(folder, "a");
  const run = (...statements: readonly ShortStatement[]): unknown =>
    JSON.parse(writer.run(statements, { rows: true, format: FORMAT.hrana | FORMAT.errorCodes }));
  const nothing = { cols: [], rows: [], affected_row_count: 0, last_insert_rowid: null };
  deepStrictEqual(
    run(["INSERT INTO t(b) VALUES(?)", "x'41'"], "UPDATE t SET b=b", "CREATE TABLE u(a)"),
    [
      { ...nothing, affected_row_count: 1, last_insert_rowid: "1" },
      { ...nothing, affected_row_count: 1, last_insert_rowid: "1" },
      nothing,
    ],
  );
  deepStrictEqual(run("UPDATE t SET b=b"), [{ ...nothing, affected_row_count: 1 }]);
  deepStrictEqual(run("SELECT b, 9223372036854775807 AS big, 1.5, x'00ff', NULL FROM t"), [{
    ...nothing,
    cols: [
      ...["b", "big", "1.5", "x'00ff'", "NULL"].map((name) => ({ name, decltype: null })),
    ],
    rows: [[
      { type: "text", value: "x'41'" },
      { type: "integer", value: "9223372036854775807" },
      { type: "float", value: 1.5 },
      { type: "blob", base64: "AP8" },
      { type: "null" },
    ]],
  }]);
});

Deno.test("A transaction whose change events ran out of memory does not affect the next one", () => {
  using folder = new TemporaryFolder();
  using writer = new TestWriter(folder.file("a"), { entryMemoryBytes: 12 * 1024 * 1024 });
  writer.apply([keepChangesEntry(writer.nextIndex)]);
  writer.run(["CREATE TABLE t(a)", "INSERT INTO t VALUES(1)"]);
  const large = new Transaction(writer).run("INSERT INTO t VALUES(zeroblob(5000000))");
  match(large, /^it needs too much memory/);
  match(new Transaction(writer).run("INSERT INTO t VALUES(2)"), /"rows_affected":1/);
});
