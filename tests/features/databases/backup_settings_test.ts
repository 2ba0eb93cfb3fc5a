/** The settings of automatic backups and restores, in a cluster with named databases. */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { gunzipSync } from "node:zlib";
import { Decrypter, generateX25519Identity, identityToRecipient } from "age-encryption";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually } from "../../support/cluster.ts";
import { FakeGcs } from "../../support/fakes/fake_gcs.ts";
import { FakeS3 } from "../../support/fakes/fake_s3.ts";
import { startNode } from "../../support/process.ts";
import { rowsInCluster, rowsInTar } from "./backup_files.ts";
import { Tenants } from "./tenants.ts";

const FREE_BYTES = 1_000_000;
const S3 = {
  access_key_id: "KEY",
  secret_access_key: "SECRET",
  region: "eu-west-1",
  force_path_style: true,
};
const CASES = [
  { type: "s3", vacuum: true, no_compress: false },
  { type: "s3", vacuum: false, no_compress: true },
  { type: "gcs", vacuum: true, no_compress: true },
];

for (const chosen of CASES) {
  Deno.test(`encrypted, timestamped backups with ${JSON.stringify(chosen)}`, async () => {
    using folder = new TemporaryFolder();
    const file = (name: string, content: string): string => {
      Deno.writeTextFileSync(folder.file(name), content);
      return folder.file(name);
    };
    await using bucket = chosen.type === "s3" ? new FakeS3("backups") : new FakeGcs("backups");
    const access = bucket instanceof FakeGcs
      ? { name: "all", credentials_path: file("account", bucket.keyFile) }
      : { path: "all", ...S3 };
    const sub = { endpoint: bucket.endpoint, bucket: "backups", ...access };
    const settings = (name: string, fields: object) =>
      file(
        name,
        JSON.stringify({ version: 1, type: chosen.type, timestamp: true, sub, ...fields }),
      );
    const [identity, decrypter] = [await generateX25519Identity(), new Decrypter()];
    decrypter.addIdentity(identity);
    const recipients = [await identityToRecipient(identity)];
    const backup = { ...chosen, interval: "1s", retention: { keep_last: 1 }, recipients };
    await using node = await startNode({ flags: ["--auto-backup", settings("backup", backup)] });
    const api = new Tenants(node);
    await api.write("default", "CREATE TABLE t(a)");
    await api.create("a");
    await api.write(
      "a",
      `UPDATE t SET rowid = 7; CREATE TABLE v(e F32_BLOB(2));
      CREATE INDEX near ON v(libsql_vector_idx(e)); INSERT INTO v VALUES(vector32('[0,1]'))`,
    );
    for (const name of ["default", "a"]) {
      await api.write(
        name,
        `CREATE TABLE large AS SELECT zeroblob(${FREE_BYTES}); DROP TABLE large`,
      );
    }
    const tar = folder.file("all.tar");
    for (const value of ["first value", "last value"]) {
      await api.write("a", `UPDATE t SET a = '${value}'`);
      await eventually(async () => {
        strictEqual((await api.json("GET /status?key=auto_backups")).last_error, "");
        const [only, other] = [...bucket.objects].filter(([name]) => /^\d{14}_all$/.test(name));
        if (only === undefined || other !== undefined) return false;
        const plain = await decrypter.decrypt(only[1]);
        Deno.writeFileSync(tar, chosen.no_compress ? plain : gunzipSync(plain));
        return Deno.readTextFileSync(tar).includes(value);
      }, `one backup, with the ${value}`);
    }
    const [expected, { size }] = [{ default: "", a: "last value" }, Deno.statSync(tar)];
    deepStrictEqual(rowsInTar(tar), expected);
    ok(chosen.vacuum ? size < FREE_BYTES : size > 2 * FREE_BYTES, `${size} bytes`);
    await node.stop("SIGTERM");

    const restore = settings("restore", { identity_file: file("key", identity) });
    await using restored = await startNode({ flags: ["--auto-restore", restore] });
    const other = new Tenants(restored);
    deepStrictEqual(await rowsInCluster(other), expected);
    const query = "SELECT t.rowid, id FROM t, vector_top_k('near', vector32('[1,1]'), 1)";
    match(await other.send("POST /d/a/db/query", [query]), /\[\[7,1\]\]/);
    await other.write("a", "DELETE FROM t");
    await other.dust(`restore --all --yes ${tar}`);
    deepStrictEqual(await rowsInCluster(other), expected);
  });
}
