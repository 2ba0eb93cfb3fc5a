/** How an operator finds and steers tenants. The steps share the cluster. */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, type TestCluster, untilFacts } from "../../support/cluster.ts";
import { dustWith } from "../../support/process.ts";
import { clientsOf, startTenants, Tenants, token, user } from "./tenants.ts";

async function shell({ node }: Tenants, ...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await dustWith(
    { DUST_HOST: node.url, DUST_USER: "admin:secret" },
    "shell",
    "--all",
    ...words,
  );
  return `${code} ${stdout}${stderr}`;
}

async function namesLongWrite(api: Tenants, users: string): Promise<void> {
  await api.dust(`user ${users} * --perms ready,join,status`);
  await eventually(async () => /^200/.test(await api.as({}).send("GET /nodes")), "the reload");
  const { epoch } = await api.manage("b/config", { max_write_time: "1m" });
  const endless = api.send("POST /d/b/db/execute", [
    "INSERT INTO t SELECT max(value) FROM generate_series(1, 1e15)",
  ]);
  const shown = await untilFacts(
    () => api.json("GET /running-write"),
    (write) => write?.elapsed_seconds > 3,
  );
  match(`${shown.database} ${shown.sql}`, /^b INSERT INTO t/);
  const hidden = await api.as(user("released")).json("GET /running-write");
  deepStrictEqual([hidden.database, hidden.sql], ["b", ""]);
  const sqlFor = async (epoch: string) =>
    (await api.as(token({ p: { ro: { ns: ["default", "b"] } }, epoch })).json("GET /running-write"))
      .sql;
  deepStrictEqual([await sqlFor(epoch), await sqlFor("revoked")], [shown.sql, ""]);
  match(await api.dust("db list --sort size"), /^b +[\d.]+ kB/m);
  await api.send(`DELETE /running-write?index=${shown.index}`);
  match(await endless, /error/);
  for (const line of [/Aborted a long write.* database=b\b/, /Slow SQL.* database=b\b/]) {
    await eventually(() => line.test(api.node.log()), `${line}`);
  }
}

async function sorts(api: Tenants): Promise<void> {
  await api.create("large", { max_db_size: "1MB" });
  await api.json("GET /v1/namespaces?sort=size");
  await api.write("large", "INSERT INTO t VALUES(zeroblob(3000000))");
  const first = async (order: string) =>
    (await api.json(`GET /v1/namespaces?sort=${order}&limit=1`)).namespaces[0];
  const before = (await first("name")).recent_requests;
  for (let count = 0; count < 20; count++) await api.rows("a");
  strictEqual((await first("requests")).recent_requests, before + 20);
  const { size_bytes: size } = await first("size");
  // The change event has the value too, and does not count.
  ok(size > 3e6 && size < 3.2e6, `${size}`);
  match(
    await api.send("POST /d/large/db/execute", ["INSERT INTO t VALUES(1)"]),
    new RegExp(`^507.* ${size} bytes exceed`),
  );
  match(
    await api.dust("db list --sort quota"),
    /^NAME +SIZE +QUOTA +REQUESTS +SECONDS\nlarge +3\.\d MB +1\.0 MB +2 /,
  );
  match(await api.dust("db list --sort time"), /^NAME.*\nb /);
  strictEqual(await api.dust("db list"), "a\nb\nlarge\n");
  match(await api.send("GET /v1/namespaces?sort=weight"), /^400.*sort must be one of/);
  match(await api.dust("status"), /, and [\d.]+ MB in 3 named databases/);
  match(
    await api.send("GET /metrics"),
    /^dust_named_databases 3$[^]*^dust_named_databases_bytes \d{7,8}$/m,
  );
}

async function listsStatements(api: Tenants): Promise<void> {
  const owner = api.as(user("owner"));
  await owner.json("POST /db/query", ["SELECT 7 AS only_in_a"]);
  match(await owner.send("GET /d/a/statements"), /"SELECT \? AS only_in_a","calls":1,/);
  for (const prefix of ["", "/d/b"]) {
    match(await owner.send(`GET ${prefix}/statements`), /^401/);
    doesNotMatch(await api.send(`GET ${prefix}/statements`), /only_in_a/);
  }
  await owner.send("DELETE /d/a/statements");
  deepStrictEqual(await owner.json("GET /d/a/statements"), { statements: [] });
  match(await api.send("GET /d/b/statements"), /INSERT INTO t/);
}

async function protects(api: Tenants, other: Tenants): Promise<void> {
  await api.dust("db config large --delete-protection");
  for (const each of [api, other]) {
    match(await each.send("DELETE /v1/namespaces/large"), /^400.*delete_protection/);
  }
  await other.manage("a/fork/safe", { delete_protection: true });
  match(await api.send("DELETE /v1/namespaces/safe"), /^400/);
  for (const name of ["large", "safe"]) {
    await other.manage(`${name}/config`, { delete_protection: false });
    await api.json(`DELETE /v1/namespaces/${name}`);
  }
}

async function queriesAll(api: Tenants): Promise<void> {
  strictEqual(
    await shell(api, ".mode csv", "SELECT a, 9007199254740993 n FROM t"),
    "0 database,a,n\na,a,9007199254740993\nb,b,9007199254740993\n",
  );
  strictEqual(
    await shell(api, "--match=b*", ".mode csv", "SELECT a FROM t"),
    "0 database,a\nb,b\n",
  );
  await api.write("a", "ALTER TABLE t ADD extra");
  match(await shell(api, "SELECT extra FROM t"), /^1 ERR! database b: no such column/);
  match(await shell(api, "SELECT * FROM t"), /^1 ERR! database b: its columns/);
  match(await shell(api, "--match=c*", "SELECT 1"), /^1 .*no named database matches/);
  match(await shell(api, "--match=", "SELECT 1"), /^2 /);
  for (const sql of ["DELETE FROM t", "BEGIN", ".tables"]) {
    match(await shell(api, sql), /^1 .*--all/);
  }
  strictEqual(await api.rows("a"), "a");
}

async function migratesForks(api: Tenants, other: Tenants, folder: string): Promise<void> {
  for (const name of ["tenant-0", "tenant-template"]) await api.manage(`${name}/create`);
  Deno.mkdirSync(folder);
  Deno.writeTextFileSync(`${folder}/1.sql`, "CREATE TABLE t(a)");
  const command = `migrate ${folder} --all --match tenant-*`;
  await api.dust(command);
  Deno.writeTextFileSync(`${folder}/2.sql`, "INSERT INTO t VALUES('migrated')");
  // The run waits for this lock after it has listed the databases.
  const pipeline = (sql: string, baton?: string) =>
    api.json("POST /d/tenant-template/v2/pipeline", {
      baton,
      requests: [{ type: "execute", stmt: { sql } }],
    });
  const { baton } = await pipeline("BEGIN EXCLUSIVE");
  const run = api.dust(command);
  await eventually(async () => await api.rows("tenant-0") === "migrated", "the first tenant");
  await other.manage("tenant-template/fork/tenant-early");
  const late = other.manage("tenant-template/fork/tenant-late");
  await pipeline("ROLLBACK", baton);
  await Promise.all([run, late]);
  deepStrictEqual(
    [await api.rows("tenant-early"), await api.rows("tenant-late"), await api.rows("b")],
    ["migrated", "migrated", "b"],
  );
}

async function waitsForVoters(cluster: TestCluster, api: Tenants): Promise<void> {
  const [, member] = cluster.members;
  ok(member);
  await member.node.stop("SIGKILL");
  match(
    await api.dust("status --wait --wait-timeout 1s", 1),
    /gave up after 1s: node \S+ is (unreachable|not ready)/,
  );
  const folder = `${member.node.dataDirectory}/state/databases`;
  for (const { name } of Deno.readDirSync(folder)) {
    if (name.startsWith("2-")) Deno.removeSync(`${folder}/${name}`);
  }
  const restarted = cluster.restart(member);
  await api.dust("status --wait");
  const { store } = await new Tenants(member.node).json("GET /status");
  deepStrictEqual([store.ready, store.damaged_databases], [true, undefined]);
  await restarted;
}

Deno.test("an operator finds and steers tenants", async (test) => {
  using folder = new TemporaryFolder();
  await using cluster = await startTenants(folder, ["--slow-query-time=2s"]);
  const [api, other] = clientsOf(cluster);
  for (const name of ["a", "b"]) await api.create(name);
  await test.step("a long write has the name of its database", () =>
    namesLongWrite(api, folder.file("users")));
  await test.step("the list sorts by size, quota, requests and time", () => sorts(api));
  await test.step("each has its own statements", () => listsStatements(other));
  await test.step("a protected one is not dropped", () => protects(api, other));
  await test.step("the shell queries all", () => queriesAll(other));
  await test.step("migrate --all covers forks that are made meanwhile", () =>
    migratesForks(api, other, folder.file("migrations")));
  await test.step("status --wait waits for a restarted voter", () => waitsForVoters(cluster, api));
});
