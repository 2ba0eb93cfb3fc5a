import { deepStrictEqual, doesNotThrow, ok, strictEqual, throws } from "node:assert/strict";
import { Connection } from "../../sqlite/connection.ts";
import { openMemory, TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { dumpDatabase } from "./sql_dump.ts";
import { checkRestorable, restoreParts } from "./restore_parts.ts";

const SCHEMA = `
  CREATE TABLE parent(id INTEGER PRIMARY KEY AUTOINCREMENT, t);
  CREATE TABLE child(p REFERENCES parent(id), t);
  CREATE INDEX i ON child(t);
  CREATE VIRTUAL TABLE words USING fts5(t);
  WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<50)
    INSERT INTO parent SELECT i*3, printf('%.*c', i, 'x') FROM n;
  INSERT INTO child SELECT id, t FROM parent;
  INSERT INTO words SELECT t FROM parent;
  DELETE FROM child WHERE rowid<10;
  CREATE TRIGGER tr AFTER INSERT ON parent BEGIN INSERT INTO child VALUES(new.id, 'new'); END;
`;

Deno.test("restoreParts() yields complete scripts that together recreate the database", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  using made = Connection.open(testLibrary(), { path, mode: "create" });
  made.exec(SCHEMA);
  for (const partBytes of [1, 300, 5000, 1_000_000]) {
    const parts = [...restoreParts(testLibrary(), { path, partBytes })].map((part) =>
      new TextDecoder().decode(part)
    );
    strictEqual(parts.length === 1, partBytes === 1_000_000);
    using loaded = openMemory();
    for (const part of parts) {
      ok(part.startsWith("PRAGMA foreign_keys=OFF;\nBEGIN") && part.endsWith("COMMIT;\n"));
      loaded.exec(part);
    }
    const all = { tables: [], isReplacing: true };
    deepStrictEqual([...dumpDatabase(loaded, all)], [...dumpDatabase(made, all)]);
  }
});

Deno.test("checkRestorable() finds problems that would stop a restore after its first part", () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db.sqlite");
  using made = Connection.open(testLibrary(), { path, mode: "create" });
  made.exec(SCHEMA);
  const partBytesMax = 10_000;
  doesNotThrow(() => checkRestorable(testLibrary(), { path, partBytesMax }));
  made.exec("CREATE TABLE z(a); INSERT INTO z VALUES(zeroblob(6000))");
  throws(
    () => checkRestorable(testLibrary(), { path, partBytesMax }),
    /a row takes 12\d\d\d bytes as SQL/,
  );
  made.exec("DROP TABLE z; CREATE VIRTUAL TABLE z USING fts5(a, content='')");
  throws(
    () => checkRestorable(testLibrary(), { path, partBytesMax }),
    /Cannot write table z as SQL/,
  );
});
