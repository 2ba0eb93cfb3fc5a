import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { Connection } from "./connection.ts";
import { TemporaryFolder, testLibrary } from "./testing/fixtures.ts";
import { checkpoint, setAutomaticCheckpoint } from "./wal.ts";

function openWal(path: string): Connection {
  const db = Connection.open(testLibrary(), { path, mode: "create" });
  db.exec("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF");
  return db;
}

Deno.test("checkpoint() copies all frames, or reports that a reader blocked it", () => {
  using folder = new TemporaryFolder();
  using writer = openWal(folder.file("db"));
  using reader = openWal(folder.file("db"));
  writer.exec("CREATE TABLE t(a); INSERT INTO t VALUES (1)");
  reader.exec("BEGIN; SELECT * FROM t");
  writer.exec("INSERT INTO t VALUES (2)");
  const held = checkpoint(writer, "passive");
  ok(!held.isComplete && held.checkpointedFrameCount < held.logFrameCount);
  ok(!checkpoint(writer, "truncate").isComplete);
  reader.exec("COMMIT");
  deepStrictEqual(checkpoint(writer, "truncate"), {
    isComplete: true,
    logFrameCount: 0,
    checkpointedFrameCount: 0,
  });
});

Deno.test("checkpoint() of a database without WAL has no frames", () => {
  using db = Connection.open(testLibrary(), { path: ":memory:", mode: "create" });
  strictEqual(checkpoint(db, "passive").logFrameCount, -1);
});

Deno.test("setAutomaticCheckpoint(0) lets the log grow", () => {
  using folder = new TemporaryFolder();
  using db = openWal(folder.file("db"));
  setAutomaticCheckpoint(db, 0);
  db.exec("CREATE TABLE t(a)");
  for (let row = 0; row < 1200; row++) db.exec("INSERT INTO t VALUES (zeroblob(5000))");
  ok(checkpoint(db, "passive").logFrameCount > 1200);
});
