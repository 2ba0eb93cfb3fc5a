/** A vector index with codes through old entries, backups, loads, forks, ALTER COLUMN and undo. */
import { deepStrictEqual, doesNotMatch } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { Connection } from "../../../src/sqlite/connection.ts";
import { pinnedOnly, TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { prepare, rowsOf } from "../../../src/state_machine/testing/loads.ts";
import { TestDatabase } from "../../../src/state_machine/testing/test_database.ts";
import { startTenants, Tenants } from "../databases/tenants.ts";
import type { Member } from "../../support/cluster.ts";

/** Row N is at the distance N from the origin. */
const vectorAt = (x: string): string => `vector32('[' || ${x} || '${",0".repeat(63)}]')`;
const INDEX = "CREATE INDEX i ON t(libsql_vector_idx(v, 'metric=l2'))";
const SCHEMA = `CREATE TABLE t(id INTEGER PRIMARY KEY, v F32_BLOB(64)); ${INDEX};
  INSERT INTO t SELECT value, ${vectorAt("value")} FROM generate_series(1, 200)`;
const STATE =
  `SELECT group_concat(id), (SELECT sql LIKE '%codes%' FROM sqlite_schema WHERE name = 'i'),
  (SELECT * FROM pragma_integrity_check) FROM vector_top_k('i', ${vectorAt("70.2")}, 3)`;

const stateWith = (hasCodes: boolean) => [["70,71,69", Number(hasCodes), "ok"]];

/** Reads the file with the runtime's own SQLite, in another process (Q10). */
function plainRows(path: string, sql: string): unknown {
  const program = `import { DatabaseSync } from "node:sqlite";
    const [path, sql] = Deno.args;
    console.log(JSON.stringify(new DatabaseSync(path, { readOnly: true }).prepare(sql).all()));`;
  return JSON.parse(`${execFileSync(Deno.execPath(), ["eval", program, path, sql])}`);
}

Deno.test(
  pinnedOnly("An index gets codes from apply version 6 on, and in a load (F3)"),
  async () => {
    for (const applyVersion of [5, 6]) {
      using database = new TestDatabase();
      database.write([SCHEMA], { applyVersion });
      deepStrictEqual(database.write(["VACUUM"]), [[]]);
      deepStrictEqual(rowsOf(database.path, STATE), stateWith(applyVersion === 6));
    }
    using folder = new TemporaryFolder();
    const path = folder.file("db");
    {
      using file = Connection.open(testLibrary(), { path, mode: "create" });
      file.exec(SCHEMA);
    }
    for (const load of ["without codes", "with codes"]) {
      await prepare(path);
      deepStrictEqual(rowsOf(path, STATE), stateWith(true), load);
    }
  },
);

Deno.test(
  pinnedOnly("An index keeps its codes in a cluster, and leaves it without them"),
  async () => {
    using folder = new TemporaryFolder();
    await using cluster = await startTenants(folder);
    const api = new Tenants((cluster.members[0] as Member).node);
    const assertIntact = async (name: string): Promise<void> => {
      for (const { node } of cluster.members) {
        const { results: [{ values, error }] } = await new Tenants(node).json(
          `POST /d/${name}/db/query`,
          [STATE],
        );
        deepStrictEqual(error ?? values, stateWith(true));
      }
    };
    await api.manage("a/create");
    await api.write("a", SCHEMA);
    await api.write("a", "ALTER TABLE t ALTER COLUMN v TO v FLOAT32(64) NOT NULL");
    await assertIntact("a");
    for (const sql of ["DELETE FROM t WHERE id > 69", "DROP TABLE t"]) {
      await api.dust(
        `undo ${await api.write("a", sql)} --db a --from ${folder.file("history")} --yes`,
      );
      await assertIntact("a");
    }
    await api.manage("a/fork/b");
    await assertIntact("b");
    doesNotMatch(await api.send("GET /d/a/db/backup?fmt=sql"), /codes/);
    await api.dust(`backup --db a ${folder.file("backup")}`);
    await api.dust(
      `restore --db a --from ${folder.file("history")} --output ${folder.file("replayed")}`,
    );
    for (const name of ["backup", "replayed"]) {
      const sql = "SELECT sql, (SELECT count(*) FROM t) AS n FROM sqlite_schema WHERE name = 'i'";
      deepStrictEqual(plainRows(folder.file(name), sql), [{ sql: INDEX, n: 200 }]);
    }
    await api.dust(`restore ${folder.file("backup")}`);
    await assertIntact("default");
  },
);
