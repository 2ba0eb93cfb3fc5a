/** `dust migrate`, `--strict-quotes`, and foreign keys in shell scripts. tests/orms/ has generated folders. */
import { createClient } from "@libsql/client/http";
import { deepStrictEqual, doesNotMatch, match, rejects, strictEqual } from "node:assert";
import { TemporaryFolder } from "../../src/sqlite/testing/fixtures.ts";
import {
  eventually,
  get,
  type Member,
  mustExecute,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../support/cluster.ts";
import { dustWith, startNode } from "../support/process.ts";
import { restoredValue, untilRestorable } from "../support/stored_history.ts";

const TABLES = `CREATE TABLE a(id INTEGER PRIMARY KEY, name);
CREATE TABLE c(a REFERENCES a ON DELETE CASCADE);
INSERT INTO a VALUES(1, 'one
line'); INSERT INTO c VALUES(1);
`;
const rebuild = (select: string) =>
  `PRAGMA foreign_keys=OFF;--> statement-breakpoint
BEGIN; CREATE TABLE b(id INTEGER PRIMARY KEY, colour);
INSERT INTO b ${select};
DROP TABLE a; ALTER TABLE b RENAME TO a; COMMIT;
PRAGMA foreign_keys=ON`;

function setUp(url: string) {
  const folder = new TemporaryFolder();
  const run = (...flags: string[]) =>
    dustWith({ DUST_HOST: url }, "migrate", folder.path, ...flags);
  return Object.assign(folder, {
    write: (name: string, text: string) => Deno.writeTextFileSync(folder.file(name), text),
    succeeds: async (...flags: string[]) => {
      const { code, stdout, stderr } = await run(...flags);
      strictEqual(code, 0, stderr);
      return stdout;
    },
    fails: async (message: RegExp, ...flags: string[]) => {
      const { code, stderr } = await run(...flags);
      match(stderr, message);
      strictEqual(code, 1);
    },
  });
}

Deno.test("A migration applies once, in order, completely or not at all", async () => {
  using history = new TemporaryFolder();
  await using node = await startNode({ flags: ["--fk", "--history", history.path] });
  using folder = setUp(node.url);
  const { write, succeeds, fails } = folder;
  await fails(/has no files/);
  write("2_tables.up.sql", `\ufeff${TABLES.replaceAll("\n", "\r\n")}`);
  write("2_tables.down.sql", "DROP TABLE a");
  write("10_rebuild.sql", rebuild('SELECT "id", "colour" FROM a'));
  strictEqual(await succeeds("--dry-run"), "pending 2_tables.up.sql\npending 10_rebuild.sql\n");
  await fails(/has no tables/, "--baseline");
  await fails(/10_rebuild.sql:3: no such column: "colour"/);
  write("2_tables.up.sql", TABLES);
  write("10_rebuild.sql", rebuild("SELECT id + 1, name FROM a"));
  await fails(/10_rebuild.sql: FOREIGN KEY constraint failed: rows of c have no parent in a/);
  strictEqual(await values({ node }, "PRAGMA foreign_keys"), "[[1]]");
  write("10_rebuild.sql", rebuild("SELECT id, name FROM a"));
  const outputs = (await Promise.all([succeeds(), succeeds()])).join("");
  const [index = 0, ...others] = outputs.match(/(?<=at log index )\d+/g)?.map(Number) ?? [];
  deepStrictEqual(others, []);
  strictEqual(await values({ node }, "SELECT colour FROM a JOIN c ON a = id"), '[["one\\nline"]]');
  await untilRestorable({ node }, { source: history.path, index });
  const sql = "SELECT count(*) FROM _dust_migrations";
  const countBefore = (index: number) =>
    restoredValue(history.path, { sql, target: { kind: "before", index } });
  deepStrictEqual([await countBefore(index), await restoredValue(history.path, { sql })], [
    "1",
    "2",
  ]);
  write("11_delete.sql", "DELETE FROM a");
  await fails(/already has migrations/, "--baseline");
  await succeeds();
  strictEqual(await values({ node }, "SELECT count(*) FROM c"), "[[0]]");
  Deno.renameSync(folder.file("11_delete.sql"), folder.file("12_delete.sql"));
  await fails(/was applied as 11_delete.sql/);
  write("11_delete.sql", "DELETE FROM c");
  await fails(/11_delete.sql has changed/);
});

Deno.test("A baseline adopts a database, whose old violations block no migration", async () => {
  await using node = await startNode();
  using folder = setUp(node.url);
  await mustExecute({ node }, [
    TABLES,
    "INSERT INTO c VALUES(7)",
    "CREATE TABLE d(x REFERENCES a(name))",
  ]);
  folder.write("1.sql", TABLES);
  strictEqual(await folder.succeeds("--baseline"), "recorded 1.sql\n");
  folder.write(
    "2.sql",
    `ALTER TABLE c RENAME TO e; ;
    CREATE TRIGGER g AFTER INSERT ON e BEGIN SELECT 1; SELECT ';'; END;
    CREATE TABLE f AS SELECT "text" a -- The end`,
  );
  match(await folder.succeeds("--strict-quotes=false"), /^applied 2.sql at log index \d+\n$/);
  match(node.log(), /double quotes that is no column.*text/);
  folder.write("3.sql", "-- +goose Up\nSELECT 1;\n-- +goose Down\nDROP TABLE a;");
  await folder.fails(/has a down section/);
});

Deno.test("A migration outlives its leader, and strict quotes hold on every replica", async () => {
  const flagsOf = (number: number) => number === 2 ? ["--strict-quotes", "--http-threads=2"] : [];
  await using cluster = await TestCluster.start(3, { flags: STEADY_LEADER, flagsOf });
  const [leader, strict, other] = cluster.members as [Member, Member, Member];
  using folder = setUp(other.node.url);
  folder.write("1.sql", `${TABLES}${"INSERT INTO c VALUES(1);\n".repeat(299)}`);
  const migrated = folder.succeeds();
  await eventually(
    async () => /^dust_write_lock_held 1/m.test(await get(leader, "/metrics")),
    "the lock",
  );
  await leader.node.stop("SIGKILL");
  match(await migrated, /applied/);
  await cluster.restart(leader);
  const client = createClient({ url: strict.node.url });
  const update = 'UPDATE a SET name = name || "colour"';
  for (let round = 0; round < 2; round++) {
    await mustExecute(strict, [update]);
    for (const sql of [update, 'SELECT "colour" FROM a', 'CREATE INDEX i ON a("colour")']) {
      await rejects(client.execute(sql), /no such column/);
    }
  }
  const transaction = await client.transaction("write");
  await rejects(transaction.execute('DELETE FROM a WHERE "colour" IS NOT NULL'), /no such column/);
  await transaction.commit();
  client.close();
  for (const member of cluster.members) {
    strictEqual(
      await values(member, 'SELECT count(*), substr(name, 9), "x" FROM a, c'),
      '[[300,"colourcolour","x"]]',
    );
    doesNotMatch(member.node.log(), /double quotes/);
  }
});

Deno.test("A shell script says when it changes foreign_keys, and undoes that if it fails", async () => {
  await using node = await startNode({ flags: ["--fk"] });
  const shell = (...lines: string[]) => dustWith({ DUST_HOST: node.url }, "shell", ...lines);
  strictEqual(
    (await shell("PRAGMA foreign_keys=OFF;", "SELECT 1;", "DROP TABLE missing;")).code,
    1,
  );
  strictEqual(await values({ node }, "PRAGMA foreign_keys"), "[[1]]");
  match((await shell("PRAGMA foreign_keys=OFF;")).stderr, /now off for all clients/);
  strictEqual(await values({ node }, "PRAGMA foreign_keys"), "[[0]]");
});
