/** Damaged pages on a node that has the only copy, and the checksums of backups. */
import { deepStrictEqual, doesNotMatch, match, ok, rejects, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { NAMES_CHECK_MS } from "../../../src/state_machine/writer/databases/open_file.ts";
import { rowsOf } from "../../../src/state_machine/testing/loads.ts";
import { fileOf } from "../databases/damaged_files.ts";
import { Tenants } from "../databases/tenants.ts";
import { eventually, type Member, metric, TestCluster, values } from "../../support/cluster.ts";
import { endOf, liveFile } from "../../support/diverging.ts";
import { dust, dustWith, sleep, startNode } from "../../support/process.ts";
import { PlainSqlite } from "../../harnesses/damage/plain_file.ts";
import { filesIn, flipBit, flipText, RottingDisk } from "../../harnesses/damage/rotting_disk.ts";

const TABLES = `CREATE TABLE t(a); INSERT INTO t VALUES('balance 1000');
  CREATE TABLE other(a); INSERT INTO other VALUES('intact')`;

async function startOne(flags: readonly string[] = [], environment = {}) {
  const cluster = await TestCluster.start(0, { flags: ["--on-disk", ...flags] });
  const member = await cluster.add("n1", [], environment);
  const api = () => new Tenants(member.node, {});
  const load = (prefix: string, body: Uint8Array<ArrayBuffer>) =>
    fetch(`${member.node.url}${prefix}/db/load`, { method: "POST", body })
      .then(async (response) => `${response.status} ${await response.text()}`);
  return { cluster, member, api, load };
}

function unchecked(member: Member): Promise<number> {
  return metric(member, "dust_databases_without_checksums");
}

Deno.test("a single node refuses what needs a damaged page, names the database, and takes a restore (S7)", async () => {
  const { cluster, member, api, load } = await startOne();
  await using _ = cluster;
  await api().manage("acme/create");
  for (const name of ["default", "acme"]) await api().write(name, TABLES);
  const backup = await (await api().fetch("GET /db/backup")).bytes();
  await member.node.stop("SIGTERM");
  for (const path of [await liveFile(member), fileOf(member, 1)]) flipText(path, "1000");
  const checked = await dust("check", member.dataDirectory);
  deepStrictEqual([checked.code, /checksum/.test(checked.stdout)], [1, true], checked.stdout);
  await cluster.restart(member);
  for (const name of ["default", "acme"]) {
    const advice = new RegExp(`The database ${name} is damaged.*dust restore --db ${name}`);
    match(await api().send(`GET /d/${name}/db/query?q=SELECT+a+FROM+t`), advice);
    match(await api().send(`GET /d/${name}/db/backup`), advice);
    match(await api().send(`POST /v1/namespaces/${name}/fork/copy`, {}), advice);
    const written = await api().send(`POST /d/${name}/db/execute`, ["UPDATE t SET a = a || '!'"]);
    match(written, advice);
    if (name === "default") await api().write(name, "UPDATE other SET a = 'still works'");
    strictEqual(await metric(member, "dust_state_damaged"), 1);
    const status = (...more: string[]) => dust("status", "--host", member.node.url, ...more);
    match((await status()).stdout, new RegExp(`^DAMAGED on this node: ${name} `, "m"));
    match((await status("--wait", "--wait-timeout=1ms")).stderr, /has a damaged or missing/);
    match(await load(`/d/${name}`, backup), /^200/);
    strictEqual(await api().rows(name), "balance 1000");
  }
  await eventually(async () => await metric(member, "dust_state_damaged") === 0, "no damage");
  strictEqual(await unchecked(member), 0);
});

for (const kind of ["leaf", "trunk"]) {
  Deno.test(`a single node with a damaged ${kind} of its freelist saves its rows in every kind of backup (S7)`, async () => {
    using folder = new TemporaryFolder();
    const { cluster, member, api } = await startOne(["--scrub-int=100ms"]);
    await using _ = cluster;
    await api().manage("acme/create");
    for (const name of ["default", "acme"]) {
      await api().write(name, `${TABLES}; INSERT INTO other VALUES(zeroblob(100000))`);
      await api().write(name, "UPDATE t SET rowid = 7; DELETE FROM other WHERE rowid > 1");
    }
    await member.node.stop("SIGTERM");
    for (const path of [await liveFile(member), fileOf(member, 1)]) {
      rowsOf(path, "PRAGMA wal_checkpoint(TRUNCATE)");
      const bytes = Buffer.from(Deno.readFileSync(path));
      const startOf = (pointer: number) =>
        (bytes.readUInt32BE(pointer) - 1) * bytes.readUInt16BE(16);
      flipBit(path, (kind === "trunk" ? startOf(32) : startOf(startOf(32) + 8)) + 2000, 3);
    }
    await cluster.restart(member);
    await eventually(async () => await metric(member, "dust_state_damaged") === 1, "the scan");
    if (kind === "trunk") {
      match(await api().send("POST /db/execute", ["CREATE TABLE u(a)"]), /is damaged/);
    }
    const download = async (path: string) => {
      const response = await api().fetch(`GET ${path}`);
      const bytes = Buffer.from(await response.bytes());
      strictEqual(response.status, 200, `${path}: ${bytes.subarray(0, 300)}`);
      return bytes;
    };
    for (const name of ["default", "acme"]) {
      for (const query of ["", "?vacuum", "?fmt=sql"]) {
        ok((await download(`/d/${name}/db/backup${query}`)).includes("balance 1000"));
      }
      using plain = new PlainSqlite(await download(`/d/${name}/db/backup`));
      strictEqual(plain.database.prepare("SELECT rowid FROM t").get()?.rowid, 7);
      strictEqual(plain.database.prepare("PRAGMA integrity_check").get()?.integrity_check, "ok");
    }
    await api().dust(`backup --all ${folder.file("all.tar")}`);
    await api().dust(`restore --all --yes ${folder.file("all.tar")}`);
    for (const name of ["default", "acme"]) strictEqual(await api().rows(name), "balance 1000");
    await eventually(async () => await metric(member, "dust_state_damaged") === 0, "no damage");
  });
}

Deno.test("a bad sector in one tenant's file stops no other, and a damaged state row gets advice (S7)", async () => {
  using disk = new RottingDisk();
  const { cluster, member, api } = await startOne([], disk.environment);
  await using _ = cluster;
  for (const name of ["acme", "other"]) await api().create(name);
  await member.node.stop("SIGTERM");
  disk.failReads(fileOf(member, 1), 0, 4096);
  await cluster.restart(member);
  match(await api().send("POST /d/acme/db/execute", ["DELETE FROM t"]), /acme is damaged/);
  strictEqual(await api().rows("other"), "other");
  await member.node.stop("SIGTERM");
  flipText(await liveFile(member), "sqlite_dust_state");
  await rejects(cluster.restart(member), /status 65.*database default.*dust restore/s);
});

Deno.test("a single node whose WAL is deleted stops, and starts again with every write (D3)", async (test) => {
  const { cluster, member, api } = await startOne();
  await using _ = cluster;
  await api().create("acme");
  await api().write("default", "CREATE TABLE t(a)");
  const snapshot = () => api().send("POST /snapshot?trailing_logs=1");
  const uses = { snapshot, write: () => api().send("POST /db/execute", ["CREATE TABLE u(a)"]) };
  for (const [what, use] of Object.entries(uses)) {
    await test.step(`at a ${what}`, async () => {
      await api().write("default", `DELETE FROM t; INSERT INTO t VALUES('${what}')`);
      // Only the WAL has the row now.
      await snapshot();
      await api().write("acme", "DELETE FROM t");
      Deno.removeSync(`${await liveFile(member)}-wal`);
      await sleep(2 * NAMES_CHECK_MS);
      await Promise.allSettled([use()]);
      strictEqual((await endOf(member)).code, 65);
      await cluster.restart(member);
      await eventually(async () => await api().rows("default") === what, "the row");
    });
  }
});

Deno.test("plain SQLite opens and changes a backup, and a load gives any file checksums (S7)", async () => {
  const { cluster, member, api, load } = await startOne();
  await using _ = cluster;
  await api().write("default", TABLES);
  const rows = async () =>
    (await api().json("GET /db/query?q=SELECT+rowid,a+FROM+t")).results[0].values;
  const download = async (query: string) =>
    await (await api().fetch(`GET /db/backup${query}`)).bytes();
  for (const query of ["", "?fmt=delete", "?vacuum"]) {
    using plain = new PlainSqlite(await download(query));
    // It changes neither the file's size nor its header, unless the journal mode asks for that.
    plain.database.prepare("UPDATE t SET a = ?").run(`changed${query}`);
    match(await load("", plain.toBytes()), /^200/);
    deepStrictEqual(await rows(), [[1, `changed${query}`]]);
  }
  using foreign = new PlainSqlite();
  foreign.database.exec("CREATE TABLE t(a); INSERT INTO t(rowid, a) VALUES(77, 'balance 1000')");
  match(await load("", foreign.toBytes()), /^200/);
  deepStrictEqual([await rows(), await unchecked(member)], [[[77, "balance 1000"]], 0]);
  await member.node.stop("SIGTERM");
  flipText(await liveFile(member), "1000");
  await cluster.restart(member);
  match(await api().send("GET /db/query?q=SELECT+a+FROM+t"), /is damaged/);
});

Deno.test("a download with a flipped bit is refused, and one in which plain SQLite has rolled back loads (S7)", async () => {
  const { cluster, api, load } = await startOne();
  await using _ = cluster;
  const fill =
    `INSERT INTO other WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n LIMIT 3000)
    SELECT hex(randomblob(1000)) FROM n`;
  await api().manage("acme/create");
  for (const name of ["default", "acme"]) {
    await api().write(name, `${TABLES}; ${fill}; DELETE FROM other`);
    for (const query of ["", "?fmt=binary", "?vacuum"]) {
      const flipped = Buffer.from(
        await (await api().fetch(`GET /d/${name}/db/backup${query}`)).bytes(),
      );
      flipped.write("9", flipped.indexOf("balance 1000") + 8);
      match(await load(`/d/${name}`, flipped), /^400 .*checksum.*run VACUUM/);
      strictEqual(await api().rows(name), "balance 1000");
    }
    const backup = await (await api().fetch(`GET /d/${name}/db/backup`)).bytes();
    using rolledBack = new PlainSqlite(backup);
    rolledBack.database.exec(`PRAGMA cache_size=10; BEGIN; ${fill}; ROLLBACK`);
    const bytes = rolledBack.toBytes();
    ok(!Buffer.from(bytes).equals(backup), "The rollback has restored the free pages");
    match(await load(`/d/${name}`, bytes), /^200/);
    match(await api().send(`GET /d/${name}/db/query?q=PRAGMA+integrity_check`), /\[\["ok"\]\]/);

    const edited = Buffer.from(backup);
    edited.write("9", edited.indexOf("balance 1000") + 8);
    using vacuumed = new PlainSqlite(edited);
    vacuumed.database.exec("VACUUM");
    match(await load(`/d/${name}`, vacuumed.toBytes()), /^200/);
    strictEqual(await api().rows(name), "balance 9000");
  }
});

Deno.test("an uncompressed automatic backup with a flipped bit is not restored (S7)", async () => {
  using folder = new TemporaryFolder();
  const [settings, path] = [folder.file("backup.json"), folder.file("db.sqlite")];
  const sub = { dir: folder.path, name: "db.sqlite" };
  Deno.writeTextFileSync(
    settings,
    JSON.stringify({ version: 1, type: "file", interval: "1s", no_compress: true, sub }),
  );
  const { cluster, member, api } = await startOne(["--auto-backup", settings]);
  await using _ = cluster;
  await api().write("default", TABLES);
  const saved = () => Deno.readTextFile(path).catch(() => "");
  await eventually(async () => (await saved()).includes("intact"), "a backup");
  const copy = folder.file("copy.sqlite");
  Deno.copyFileSync(path, copy);
  flipText(copy, "1000");
  const { code, stderr } = await dustWith({ DUST_HOST: member.node.url }, "restore", "--yes", copy);
  ok(code === 1 && /checksum/.test(stderr), stderr);
  strictEqual(await api().rows(), "balance 1000");
  doesNotMatch(member.node.log(), /corruption/);
});

Deno.test("a write that a single node has aborted for damage is not in a restore of its history (S7)", async () => {
  using history = new TemporaryFolder();
  const { cluster, member, api } = await startOne(["--history", history.path]);
  await using _ = cluster;
  await api().write("default", TABLES);
  await eventually(() => filesIn(history.path).length > 1, "a base and a segment");
  await member.node.stop("SIGTERM");
  flipText(await liveFile(member), "1000");
  await cluster.restart(member);
  match(await api().send("POST /db/execute", ["UPDATE t SET a = 'aborted'"]), /is damaged/);
  await api().write("default", "INSERT INTO other VALUES('later')");
  const { code, stderr } = await dustWith(
    { DUST_HOST: member.node.url },
    ...["restore", "--yes", "--from", history.path],
  );
  strictEqual(code, 0, stderr);
  strictEqual(
    await values(member, "SELECT a FROM t UNION ALL SELECT a FROM other"),
    '[["balance 1000"],["intact"],["later"]]',
  );
});

Deno.test("a single node does not abort an acknowledged write whose replay needs a damaged page (S7)", async () => {
  const { cluster, member, api } = await startOne();
  await using _ = cluster;
  await api().write("default", TABLES);
  await member.node.stop("SIGTERM");
  const path = await liveFile(member);
  flipText(path, "1000");
  const damaged = Deno.readFileSync(path);
  flipText(path, "9000");
  await cluster.restart(member);
  await api().write("default", "UPDATE t SET a = 'acknowledged'");
  await member.node.stop("SIGKILL");
  // A power cut loses the WAL, and the log has the write.
  for (const end of ["-wal", "-shm"]) Deno.removeSync(path + end);
  Deno.writeFileSync(path, damaged);
  member.node = await startNode({ ...member, nodeId: "n1", at: member.node, isNotAwaited: true });
  strictEqual((await endOf(member)).code, 65);
  match(member.node.log(), /needs a damaged page.*dust restore/);
});
