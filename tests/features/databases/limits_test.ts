/** The limits and the lock of a named database must not get in the way of its restores, or of other databases. */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { ENDLESS } from "./limit_steps.ts";
import { Tenants } from "./tenants.ts";

async function queuesApart(api: Tenants): Promise<void> {
  for (const name of ["locked", "free"]) await api.create(name);
  const run = (sql: string, baton?: string) =>
    api.json("POST /d/locked/v2/pipeline", {
      baton,
      requests: [{ type: "execute", stmt: { sql } }],
    });
  const queue = (name: string, more = "") =>
    api.json(`POST /d/${name}/db/execute?queue${more}`, ["INSERT INTO t VALUES('queued')"]);
  let { baton } = await run("BEGIN IMMEDIATE");
  await queue("locked");
  await queue("free", "&wait");
  ({ baton } = await run("INSERT INTO t VALUES('first')", baton));
  await run("COMMIT", baton);
  await api.json("POST /d/locked/db/execute?queue&wait", []);
  deepStrictEqual(
    [await api.rows("locked"), await api.rows("free")],
    ["locked,first,queued", "free,queued"],
  );
}

async function restoresLongSql(api: Tenants): Promise<void> {
  await api.create("dump", { max_write_time: "50ms" });
  const count = 15_000;
  const row = `INSERT INTO big SELECT '${
    "x".repeat(1000)
  }' FROM (WITH c(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM c LIMIT 30) SELECT max(x) FROM c);\n`;
  const sql = `CREATE TABLE big(a); ${row.repeat(count)} INSERT INTO t SELECT count(*) FROM big;`;
  doesNotMatch(await api.send("POST /d/dump/db/load", sql), /error/);
  strictEqual(await api.rows("dump"), `dump,${count}`);
  match(await api.send("POST /d/dump/db/load", `${ENDLESS};`), /timeout/);
}

async function restoresItsBackup(api: Tenants, name: string): Promise<void> {
  await api.create(name, { max_db_size: "1 MB" });
  const backUp = async () => await (await api.fetch(`GET /d/${name}/db/backup`)).bytes();
  const load = async (body: Uint8Array<ArrayBuffer>) =>
    await (await fetch(`${api.node.url}/d/${name}/db/load`, { method: "POST", body })).text();
  await api.write(name, "CREATE TABLE big AS SELECT zeroblob(3000000)");
  const full = await backUp();
  await api.write(name, "DROP TABLE big");
  const sparse = await backUp();
  ok(sparse.length > 3_000_000);
  await api.write(name, "DELETE FROM t");
  strictEqual(await load(sparse), '{"results":[]}');
  match(await load(full), /max_db_size/);
  // This pragma makes the SQL run on a copy of the file.
  const sql = "\nPRAGMA writable_schema=ON; INSERT INTO t VALUES(1);";
  await api.json(`POST /d/${name}/db/load`, sql);
  strictEqual(await api.rows(name), `${name},1`);
}

Deno.test("a named database", async (t) => {
  await using cluster = await TestCluster.start(2, { flags: STEADY_LEADER });
  const [leader, follower] = cluster.members.map(({ node }) => new Tenants(node, {}));
  ok(leader && follower);
  await t.step("takes queued writes while another is locked", () => queuesApart(follower));
  await t.step("gives a dump more time than max_write_time", () => restoresLongSql(follower));
  for (const [name, api] of Object.entries({ leader, follower })) {
    await t.step(
      `loads a file whose free pages exceed its quota, on the ${name}`,
      () => restoresItsBackup(api, name),
    );
  }
});
