import { deepStrictEqual } from "node:assert/strict";
import { Connection } from "../../sqlite/connection.ts";
import { testLibrary } from "../../sqlite/testing/fixtures.ts";
import { SqlSession } from "./sql_session.ts";

Deno.test("CREATE ... IF NOT EXISTS needs a schema reload only if it creates something (Q5)", () => {
  using connection = Connection.open(testLibrary(), { path: ":memory:", mode: "create" });
  const session = new SqlSession(connection, { isWriter: true });
  const needsReload = (sql: string): boolean => {
    session.schemaTouched = false;
    using statement = session.compile(sql).statement;
    statement?.run();
    return session.schemaTouched;
  };
  for (
    const sql of [
      "CREATE TABLE IF NOT EXISTS t(a INTEGER PRIMARY KEY, b UNIQUE CHECK (length(b) > 0))",
      "CREATE TABLE IF NOT EXISTS plain(a)",
      "CREATE TABLE IF NOT EXISTS copy AS SELECT * FROM t",
      "CREATE INDEX IF NOT EXISTS i ON t(b)",
      "CREATE VIEW IF NOT EXISTS v AS SELECT 1",
      "CREATE TRIGGER IF NOT EXISTS r AFTER INSERT ON t BEGIN DELETE FROM plain; END",
      "CREATE VIRTUAL TABLE IF NOT EXISTS f USING fts5(a)",
    ]
  ) deepStrictEqual([needsReload(sql), needsReload(sql)], [true, false], sql);
});
