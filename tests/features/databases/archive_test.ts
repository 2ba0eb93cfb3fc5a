/** `dust backup --all`, and the restores of its tar file. The steps share the cluster. */
import { deepStrictEqual, doesNotMatch, match, ok, rejects, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { execFileSync, spawnSync } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { Encrypter, generateX25519Identity, identityToRecipient } from "age-encryption";
import { shellWord } from "../../../src/base/messages/shell_word.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { dust, dustCommand, startNode } from "../../support/process.ts";
import { rowsAfterAutoRestore, rowsInCluster, rowsInTar } from "./backup_files.ts";
import { startTenants, Tenants, user } from "./tenants.ts";

const SAVED = { default: "default", a: "a", b: "b", full: "full" };
const NEAREST = ["SELECT id FROM vector_top_k('near', vector32('[1,0]'), 1)"];

async function settingsOf(api: Tenants): Promise<unknown> {
  const { namespaces } = await api.json("GET /v1/namespaces");
  return namespaces.map((each: object) => ({ ...each, epoch: "" }));
}

Deno.test("a tar file of all databases", async (t) => {
  using folder = new TemporaryFolder();
  await using cluster = await startTenants(folder);
  const [, api] = cluster.members.map(({ node }) => new Tenants(node)) as [Tenants, Tenants];
  const [plain, packed, bad] = [
    folder.file("all.tar"),
    folder.file("all.tar.gz"),
    folder.file("bad"),
  ];
  const restore = [...dustCommand(), "restore", "-H", api.node.url, "-u", "admin:secret"].map(
    shellWord,
  ).join(" ");
  await api.write("default", "CREATE TABLE t(a); INSERT INTO t VALUES('default')");

  await t.step("without named databases", async () => {
    await api.dust(`backup -u released:secret --all ${plain}`);
    deepStrictEqual(rowsInTar(plain), { default: "default" });
    await api.write("default", "DELETE FROM t");
    await api.dust(`restore -u released:secret --all --yes ${plain}`);
    strictEqual(await api.rows(), "default");
    deepStrictEqual(await rowsAfterAutoRestore({ dir: folder.path, name: "all.tar" }), {
      default: "default",
    });
  });

  await api.create("a", { max_write_time: "7s", name_tokens: true });
  await api.write(
    "a",
    `CREATE TABLE v(e F32_BLOB(2)); CREATE INDEX near ON v(libsql_vector_idx(e));
    INSERT INTO v VALUES(vector32('[0,1]')), (vector32('[1,0]'))`,
  );
  await api.create("b");
  await api.manage("b/config", { block_writes: true, block_reason: "unpaid" });
  await api.create("full", { max_db_size: "100kB" });
  await api.write("full", "CREATE TABLE large AS SELECT randomblob(200000)");
  const settings = await settingsOf(api);

  await t.step("it needs the permission for each database", async () => {
    for (const name of ["released", "owner", "manager"]) {
      match(await api.as(user(name)).send("GET /d/default/db/backup?fmt=tar"), /^401/);
    }
    match(await api.as(user("released")).send("GET /db/backup?fmt=tar&noleader"), /^401/);
    match(await api.as(user("owner")).send("GET /db/backup?fmt=tar"), /^400/);
    match(await api.dust(`backup -u released:secret --all ${packed}`, 1), /for every database/);
    await api.dust(`backup --all --db a ${packed}`, 2);
    ok(!existsSync(packed));
  });

  await t.step("tar and SQLite read it", async () => {
    for (const path of [plain, packed]) {
      strictEqual(await api.dust(`backup --all ${path}`), "");
      deepStrictEqual(rowsInTar(path), SAVED);
    }
    doesNotMatch(readdirSync(folder.path).join(), /unfinished/);
  });

  await t.step("another cluster gets all data and settings", async () => {
    await using node = await startNode();
    const other = new Tenants(node);
    match(await other.dust(`restore --all --yes ${packed}`), /new tokens/);
    deepStrictEqual([await rowsInCluster(other), await settingsOf(other)], [SAVED, settings]);
    match(await other.send("POST /d/a/db/query", NEAREST), /\[\[2\]\]/);
  });

  await t.step("nothing changes without a confirmation, or with a damaged file", async () => {
    await api.write("a", "UPDATE t SET a = 'later'");
    match(await api.dust(`restore --db a ${packed}`, 1), /replace the database a .*--yes/);
    const asked = spawnSync("script", ["-qec", `${restore} --all ${plain}`, "/dev/null"], {
      input: "n\n",
    });
    match(`${asked.stdout}`, /Replace the databases default, a, b, full .*canceled/s);
    match(await api.dust(`restore --db c ${packed}`, 1), /has no database c/);
    const bytes = readFileSync(plain);
    Deno.writeFileSync(bad, bytes.subarray(0, -1024));
    match(await api.dust(`restore --db a --yes ${bad}`, 1), /truncated/);
    const page = bytes.indexOf("dust/full/") + 512 + 4096;
    Deno.writeFileSync(bad, bytes.fill(7, page, page + 4096));
    match(await api.dust(`restore --all --yes ${bad}`, 1), /the database full: .*corrupt/);
    strictEqual(await api.rows("a"), "later");
  });

  await t.step("one database: by its owner, and a dropped one from an encrypted pipe", async () => {
    await api.write("default", "UPDATE t SET a = 'later'");
    match(
      await api.dust(`restore -u owner:secret --db a --yes ${plain}`),
      /settings are not restored/,
    );
    await api.json("DELETE /v1/namespaces/b");
    const [identity, encrypter] = [await generateX25519Identity(), new Encrypter()];
    encrypter.addRecipient(await identityToRecipient(identity));
    Deno.writeTextFileSync(folder.file("key"), identity);
    Deno.writeFileSync(folder.file("sealed"), await encrypter.encrypt(Deno.readFileSync(packed)));
    execFileSync("sh", ["-c", `cat sealed | ${restore} --db b --identity key - 2>&1`], {
      cwd: folder.path,
    });
    deepStrictEqual(
      [await rowsInCluster(api), await settingsOf(api)],
      [{
        ...SAVED,
        default: "later",
      }, settings],
    );
  });

  await t.step("the question and the output name each setting that changes", async () => {
    await api.manage("a/config", { block_writes: true, block_reason: "unpaid\n", max_db_size: 9 });
    await api.manage("b/config", { block_writes: false, max_write_time: "1s" });
    const changes = [
      'Settings of a: block_writes true -> false, block_reason "unpaid\\n" -> "", max_db_size 9 -> 0',
      'Settings of b: block_writes false -> true, max_write_time "1s" -> "5s"',
    ];
    const named = (text: string) => text.match(/Settings of [^\r\n]*/g) ?? [];
    deepStrictEqual(named(await api.dust(`restore --db b ${plain}`, 1)), changes.slice(1));
    const asked = spawnSync("script", ["-qec", `${restore} --all ${plain}`, "/dev/null"], {
      input: "n\n",
    });
    deepStrictEqual(named(`${asked.stdout}`.split("[y/N]")[0] ?? ""), changes);
    deepStrictEqual(named(await api.dust(`restore --all --yes ${plain}`)), changes);
    deepStrictEqual(await settingsOf(api), settings);
    deepStrictEqual(named(await api.dust(`restore --all --yes ${plain}`)), []);
  });

  await t.step("newer databases and revocations stay", async () => {
    await api.create("newer");
    const { epoch } = await api.manage("a/config", {
      revoke_tokens: true,
      block_reads: true,
      max_db_size: 1,
    });
    match(await api.dust(`restore --all --yes ${plain}`), /unchanged: the database newer/);
    deepStrictEqual(await rowsInCluster(api), { ...SAVED, newer: "newer" });
    const config = await api.json("GET /v1/namespaces/a/config");
    deepStrictEqual([config.epoch, config.name_tokens, config.max_db_size], [epoch, false, null]);
  });

  await t.step("a flipped bit in a value is found, and costs only its database", async () => {
    const sub = { dir: folder.path, name: "bad" };
    const flip = (part: string, value: string) => {
      const bytes = readFileSync(plain);
      // The record's header, and then its one text.
      const record = Buffer.from([2, 13 + 2 * value.length, ...Buffer.from(value)]);
      const at = bytes.indexOf(record, bytes.indexOf(part)) + 2;
      bytes.writeUInt8(bytes.readUInt8(at) ^ 0x20, at);
      Deno.writeFileSync(bad, bytes);
    };
    flip("dust/b/", "b");
    deepStrictEqual(rowsInTar(bad), { ...SAVED, b: "B" });
    for (const choice of ["--all", "--db b"]) {
      match(await api.dust(`restore ${choice} --yes ${bad}`, 1), /the database b: .*checksum/);
    }
    await api.dust(`restore --db a --yes ${bad}`);
    await rejects(
      rowsAfterAutoRestore(sub, { continue_on_failure: true }),
      /the database b;.*accept_loss/,
    );
    const { b: _, ...others } = SAVED;
    deepStrictEqual(await rowsAfterAutoRestore(sub, { accept_loss: true }), others);

    flip("dust/default", "default");
    deepStrictEqual(rowsInTar(bad), { ...SAVED, default: "Default" });
    const refusal = /the database default: .*checksum/;
    match(await api.dust(`restore --all --yes ${bad}`, 1), refusal);
    await rejects(rowsAfterAutoRestore(sub, { accept_loss: true }), refusal);
    deepStrictEqual(await rowsInCluster(api), { ...SAVED, newer: "newer" });
  });

  await t.step("a database named catalog", async () => {
    await api.create("catalog");
    const rows = { ...SAVED, newer: "newer" };
    await api.dust(`backup --all ${packed}`);
    deepStrictEqual(rowsInTar(packed), { ...rows, _catalog: "catalog" });
    await api.write("catalog", "DELETE FROM t");
    await api.dust(`restore --db catalog --yes ${packed}`);
    strictEqual(await api.rows("catalog"), "catalog");
    const restored = await rowsAfterAutoRestore({ dir: folder.path, name: "all.tar.gz" });
    deepStrictEqual(restored, { ...rows, catalog: "catalog" });
  });

  await t.step("an archive that lacks a database", async () => {
    const bytes = readFileSync(plain);
    Deno.writeFileSync(bad, bytes.subarray(bytes.indexOf("dust/b/")));
    const [sub, { a: _, ...others }] = [{ dir: folder.path, name: "bad" }, SAVED];
    match(
      await api.dust(`restore --all --yes ${bad}`, 1),
      /Restored full.*without the database a;/s,
    );
    await rejects(
      rowsAfterAutoRestore(sub, { continue_on_failure: true }),
      /the database a;.*accept_loss/,
    );
    deepStrictEqual(await rowsAfterAutoRestore(sub, { accept_loss: true }), others);
  });
});

Deno.test("backup --all fails if the response is not an archive", async () => {
  using folder = new TemporaryFolder();
  await using node = await startNode();
  await using old = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => fetch(`${node.url}/db/backup`),
  );
  const { code, stderr } = await dust(
    "backup",
    "-H",
    `http://127.0.0.1:${old.addr.port}`,
    "--all",
    folder.file("all.tar"),
  );
  match(stderr, /not a tar file/);
  deepStrictEqual([code, readdirSync(folder.path)], [1, []]);
});
