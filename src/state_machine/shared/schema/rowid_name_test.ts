import { doesNotThrow, match, strictEqual, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { setMemoryLimit } from "../../../sqlite/memory_limit.ts";
import { openMemory, pinnedOnly, TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { checkDatabase } from "../../jobs/files/database_check.ts";
import { rowidName } from "./rowid_name.ts";
import { dumpDatabase } from "../../jobs/backup/sql_dump.ts";
import { digestState } from "../../jobs/integrity/state_digest.ts";

Deno.test("rowidName() returns an alias that no column shadows, or undefined without a rowid", () => {
  using made = openMemory();
  made.exec("CREATE TABLE t(a, RowId); CREATE TABLE keyed(a PRIMARY KEY) WITHOUT ROWID");
  strictEqual(rowidName(made, "t", ["a", "RowId"]), "_rowid_");
  strictEqual(rowidName(made, "t", ["rowid", "_rowid_", "oid"]), undefined);
  strictEqual(rowidName(made, "keyed", ["a"]), undefined);
});

Deno.test({
  ...pinnedOnly(
    "Views nested deeply enough to overflow the stack affect only queries that read them",
  ),
  fn(): void {
    using folder = new TemporaryFolder();
    using made = openMemory();
    made.exec("CREATE TABLE t(a); INSERT INTO t VALUES(1); CREATE VIEW v0 AS SELECT a FROM t");
    for (let depth = 1; depth <= 2000; depth++) {
      made.exec(`CREATE VIEW v${depth} AS SELECT a FROM v${depth - 1}`);
    }
    const path = folder.file("copy");
    made.query("VACUUM INTO ?", path);
    setMemoryLimit(made.library, Infinity, { stackBytes: 256 * 1024 });
    try {
      throws(() => made.query("SELECT * FROM v2000"), /out of memory/);
      doesNotThrow(() => [...digestState(made, { sliceBytes: 1 })]);
      match(
        [...dumpDatabase(made, { tables: [] })].map((each) => Buffer.from(each)).join(""),
        /VALUES\(1\);/,
      );
      doesNotThrow(() => checkDatabase(made.library, { path }));
    } finally {
      setMemoryLimit(made.library, Infinity);
    }
  },
});
