import { rejects } from "node:assert/strict";
import { Connection } from "../../sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { checkBackup } from "./backup_check.ts";

Deno.test("checkBackup() accepts a schema that needs extensions, and still finds damage", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("backup");
  {
    using made = Connection.open(testLibrary(), { path, mode: "create" });
    made.exec(
      `CREATE TABLE t(a COLLATE nocase); CREATE INDEX i ON t(upper(a)); CREATE INDEX j ON t(a);
      CREATE TABLE u(a); INSERT INTO t VALUES('x'); INSERT INTO u VALUES('y');
      PRAGMA writable_schema=ON;
      UPDATE sqlite_schema SET sql=replace(replace(sql, 'upper', 'shout'), 'nocase', 'marked');
      INSERT INTO sqlite_schema VALUES('table', 'v', 'v', 0, 'CREATE VIRTUAL TABLE v USING bag')`,
    );
  }
  const format = { isSql: false, isCompressed: false };
  await checkBackup(path, format);
  Deno.writeFileSync(path, Deno.readFileSync(path).fill(0, -4096));
  await rejects(checkBackup(path, format), /corrupt/);
});
