/** The commands, the history and the backups of named databases. The steps share the cluster. */
import { deepStrictEqual, doesNotMatch, match, rejects, strictEqual } from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { existsSync, readdirSync } from "node:fs";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { rowsOf } from "../../../src/state_machine/testing/loads.ts";
import { eventually } from "../../support/cluster.ts";
import { startNode } from "../../support/process.ts";
import { rowsInCluster } from "./backup_files.ts";
import { startTenants, Tenants } from "./tenants.ts";

const AT_THE_END = { default: "default", a: "a,last", fork: "a,own", back: "b" };

async function assertAll(api: Tenants, expected: Record<string, string>): Promise<void> {
  deepStrictEqual(await rowsInCluster(api), expected);
}

async function goesBack(api: Tenants, history: string): Promise<void> {
  await api.dust("db fork a fork");
  await api.json("POST /history/flush");
  await api.write("fork", "INSERT INTO t VALUES('own')");
  const mistake = await api.write("a", "DELETE FROM t");
  await api.write("a", "INSERT INTO t(rowid, a) VALUES(5, 'later')");
  await api.dust(`undo ${mistake} --from ${history} --yes`, 1);
  await api.dust(`undo ${mistake} --from ${history} --yes --db a`);
  strictEqual(await api.rows("a"), "a,later");
  match(
    await api.dust(`restore --db a --from ${history} --before ${mistake} --yes`),
    /match the cluster's hashes/,
  );
  await api.write("a", "INSERT INTO t VALUES('last')");
  await api.dust("db drop b --yes");
  await rejects(api.rows("b"), /404/);
  await api.json("POST /history/flush");
  const listed = await api.dust(`history ${history} --db b`);
  doesNotMatch(listed, /own|default'/);
  await api.dust(`db fork b back --from ${history} --before ${/(\d+).*dropped/.exec(listed)?.[1]}`);
  await assertAll(api, AT_THE_END);
}

async function migratesAll(api: Tenants, folder: string): Promise<void> {
  Deno.mkdirSync(folder);
  Deno.writeTextFileSync(`${folder}/1_u.sql`, "CREATE TABLE u(a)");
  await api.write("back", "CREATE TABLE u(a)");
  match(
    await api.dust(`migrate ${folder} --all`, 1),
    /a: applied.*\n\[3\/3\] fork: applied[^]*failed in back;/,
  );
  await api.write("back", "DROP TABLE u");
  match(
    await api.dust(`migrate ${folder} --all`),
    /a: nothing.*\n.*back: applied.*\n.*fork: nothing/,
  );
}

/** From the history, then from that cluster's backup, and then from the first base copy of the third. */
async function restoresAll(folder: TemporaryFolder): Promise<void> {
  const [settings, archive, second] = [
    folder.file("backup.json"),
    folder.file("all.tar.gz"),
    folder.file("second"),
  ];
  const place = { version: 1, type: "file", sub: { dir: folder.path, name: "all.tar.gz" } };
  Deno.writeTextFileSync(settings, JSON.stringify({ ...place, interval: "200ms" }));
  {
    await using node = await startNode({
      flags: ["--auto-restore", folder.file("history"), "--auto-backup", settings],
    });
    await assertAll(new Tenants(node), AT_THE_END);
    await eventually(() => Promise.resolve(existsSync(archive)), "a backup");
  }
  execFileSync("tar", ["xzf", archive, "-C", folder.path]);
  strictEqual(
    `${rowsOf(folder.file(`dust/a/${readdirSync(folder.file("dust/a"))}`), "SELECT a FROM t")}`,
    AT_THE_END.a,
  );
  Deno.writeTextFileSync(settings, JSON.stringify(place));
  Deno.mkdirSync(second);
  {
    await using node = await startNode({
      flags: ["--auto-restore", settings, "--history", second],
    });
    const api = new Tenants(node);
    await api.json("POST /history/flush");
    await api.write("back", "INSERT INTO t VALUES('again')");
    await api.json("POST /history/flush");
  }
  await using node = await startNode({ flags: ["--auto-restore", second] });
  await assertAll(new Tenants(node), { ...AT_THE_END, back: "b,again" });
}

Deno.test("commands for named databases", async (t) => {
  using folder = new TemporaryFolder();
  await using cluster = await startTenants(folder);
  const [, api] = cluster.members.map(({ node }) => new Tenants(node)) as [Tenants, Tenants];
  await api.write("default", "CREATE TABLE t(a); INSERT INTO t VALUES('default')");
  for (const name of ["a", "b"]) await api.create(name);
  await t.step("configure, list and back up", async () => {
    strictEqual(
      JSON.parse(await api.dust("db config a --max-db-size 2MiB")).max_db_size,
      2_097_152,
    );
    match(await api.dust("db drop a", 1), /--yes/);
    strictEqual(await api.dust("db list"), "a\nb\n");
    await api.dust(`backup --db b ${folder.file("b.sqlite")}`);
    deepStrictEqual(rowsOf(folder.file("b.sqlite"), "SELECT a FROM t"), [["b"]]);
  });
  await t.step(
    "undo, restore, and bring back a dropped one",
    () => goesBack(api, folder.file("history")),
  );
  await t.step(
    "migrate all, name those that fail, and resume",
    () => migratesAll(api, folder.file("migrations")),
  );
  await api.json("POST /history/flush");
  await t.step("restore all into a new cluster", () => restoresAll(folder));
  await t.step("bench writes only to its database", async () => {
    await api.dust(`bench --db a -a ${api.node.httpAddress} -c 2 -s 1 -w 0`);
    const query = ["SELECT count(*) > 0 FROM dust_bench"];
    match(await api.send("POST /d/a/db/query", query), /\[\[1\]\]/);
    match(await api.send("POST /db/query", query), /no such table/);
  });
});

Deno.test("an encrypted history covers named databases and forks", async () => {
  using folder = new TemporaryFolder();
  const [dir, settings, key] = [folder.file("history"), folder.file("h.json"), folder.file("key")];
  const identity = await generateX25519Identity();
  const recipients = [await identityToRecipient(identity)];
  Deno.mkdirSync(dir);
  Deno.writeTextFileSync(key, identity);
  Deno.writeTextFileSync(
    settings,
    JSON.stringify({ version: 1, type: "file", sub: { dir }, recipients }),
  );
  await using node = await startNode({ flags: ["--history", settings] });
  const api = new Tenants(node);
  await api.create("a");
  await api.manage("a/fork/b");
  await api.json("POST /history/flush");
  const mistake = await api.write("b", "DELETE FROM t");
  await api.json("POST /history/flush");
  const command = `db fork b back --from ${dir} --before ${mistake}`;
  match(await api.dust(command, 1), /--identity/);
  await api.dust(`${command} --identity ${key}`);
  strictEqual(await api.rows("back"), "a");
  await node.stop("SIGTERM");
  for (const file of readdirSync(dir, { recursive: true, withFileTypes: true })) {
    if (!file.isFile()) continue;
    match(Deno.readTextFileSync(`${file.parentPath}/${file.name}`), /^age-encryption/, file.name);
  }
});
