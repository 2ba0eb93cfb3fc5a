/**
 * Client tables whose names look like the shadow tables of a full-text index.
 */
import { match, strictEqual } from "node:assert/strict";
import { pinnedOnly, TemporaryFolder } from "../../sqlite/testing/fixtures.ts";
import { TestWriter } from "../testing/fixtures.ts";

for (const index of ["fts5(a, content='d_content')", 'fts4(a, content="d_content")']) {
  Deno.test({
    ...pinnedOnly(`A client's table d_content is writable next to an index d of ${index}`),
    fn: () => {
      using folder = new TemporaryFolder();
      const path = folder.file("db.sqlite");
      {
        using writer = new TestWriter(path);
        writer.run(["CREATE TABLE d_content(a)"]);
        strictEqual(writer.run([`CREATE VIRTUAL TABLE d USING ${index}`]), "[{}]");
        match(writer.run(["INSERT INTO d_content VALUES('x')"]), /"rows_affected":1/);
      }
      using writer = TestWriter.reopen(path);
      match(writer.run(["INSERT INTO d_content VALUES('y')"]), /"rows_affected":1/);
      writer.run(["INSERT INTO d(d) VALUES('rebuild')"]);
      strictEqual(writer.rows("SELECT a FROM d WHERE d MATCH 'y'"), '[["y"]]');
      writer.run(["DROP TABLE d"]);
      strictEqual(writer.rows("SELECT count(*) FROM d_content"), "[[2]]");
    },
  });
}

for (
  const index of [
    "fts5(content)",
    "fts4(a)",
    "fts5(a, b UNINDEXED, content='', contentless_unindexed=1)",
  ]
) {
  Deno.test(`The table d_content of an index of ${index} is its shadow table`, () => {
    using folder = new TemporaryFolder();
    using writer = new TestWriter(folder.file("db.sqlite"));
    strictEqual(writer.run([`CREATE VIRTUAL TABLE d USING ${index}`]), "[{}]");
    match(writer.run(["DELETE FROM d_content"]), /may not be modified/);
  });
}

Deno.test({
  ...pinnedOnly(
    "Tables d_stat and d_docsize are writable next to an index d of FTS3, which has neither",
  ),
  fn: () => {
    using folder = new TemporaryFolder();
    using writer = new TestWriter(folder.file("db.sqlite"));
    writer.run(["CREATE TABLE d_stat(a)"]);
    writer.run(["CREATE VIRTUAL TABLE d USING fts3(a, content=x)"]);
    match(writer.run(["INSERT INTO d_stat VALUES(1)"]), /"rows_affected":1/);
    match(writer.run(["CREATE TABLE d_docsize(a)"]), /^\[\{(?!"error)/);
    match(writer.run(["DELETE FROM d_content"]), /may not be modified/);
  },
});

Deno.test({
  ...pinnedOnly("A unique index on an R-Tree's shadow tables cannot remove its rows"),
  fn: () => {
    using folder = new TemporaryFolder();
    using writer = new TestWriter(folder.file("db.sqlite"));
    writer.run(["CREATE VIRTUAL TABLE r USING rtree(id, x0, x1)"]);
    match(writer.run(["CREATE UNIQUE INDEX u ON r_node(length(data))"]), /may not have a unique/);
    strictEqual(writer.run(["CREATE INDEX i ON r_rowid(nodeno)"]), "[{}]");
    for (let id = 1; id <= 100; id++) writer.run([`INSERT INTO r VALUES(${id}, ${id}, ${id})`]);
    strictEqual(writer.rows("SELECT count(*) FROM r WHERE x0 > 0"), "[[100]]");
  },
});

for (const index of ["fts4(a, matchinfo=fts3)", "fts5(a, columnsize=0)"]) {
  Deno.test({
    ...pinnedOnly(`A client's table d_docsize is writable next to an index d of ${index}`),
    fn: () => {
      using folder = new TemporaryFolder();
      using writer = new TestWriter(folder.file("db.sqlite"));
      writer.run(["CREATE TABLE d_docsize(a)"]);
      writer.run([`CREATE VIRTUAL TABLE d USING ${index}`]);
      match(writer.run(["INSERT INTO d_docsize VALUES(1)"]), /"rows_affected":1/);
      writer.run(["DROP TABLE d"]);
      strictEqual(writer.rows("SELECT count(*) FROM d_docsize"), "[[1]]");
    },
  });
}

Deno.test({
  ...pinnedOnly(
    "The table d_docsize of an index is its shadow table, whatever options precede the last",
  ),
  fn: () => {
    using folder = new TemporaryFolder();
    using writer = new TestWriter(folder.file("db.sqlite"));
    const make = (option: string): string =>
      writer.run([`CREATE VIRTUAL TABLE d USING fts5(a, columnsize=0, ${option}=1)`]);
    match(make("col"), /error/);
    strictEqual(make("columnsize"), "[{}]");
    match(writer.run(["DROP TABLE d_docsize"]), /may not be dropped/);
    match(writer.run(["INSERT INTO d VALUES('x')"]), /"rows_affected":1/);
  },
});
