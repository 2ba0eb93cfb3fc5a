/** Settings files, PEM files and request bodies in the forms in which people save them. */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { createPrivateKey } from "node:crypto";
import { hashSync } from "bcryptjs";
import { editUser } from "../../../src/api/auth/user_edit.ts";
import { parseUsers } from "../../../src/api/auth/user_file.ts";
import { parseBackupSettings } from "../../../src/services/backup/settings.ts";
import { sourceOf } from "../../../src/services/backup/testing/settings_source.ts";
import { readFeedSettings } from "../../../src/services/cdc/settings.ts";
import { DenoFileSystem } from "../../../src/base/os/files/deno_file_system.ts";
import { makeTestCertificate } from "../../../src/base/os/testing/test_certificate.ts";
import { readPeersFile } from "../../../src/data_directory/recovery/quorum_recovery.ts";
import { loadMaterial } from "../../../src/transport/tls/tls_files.ts";
import { startNode } from "../../support/process.ts";

function scratch(): Disposable & { path: string; save(name: string, text: string): string } {
  const path = Deno.makeTempDirSync();
  return {
    path,
    save(name, text): string {
      Deno.writeTextFileSync(`${path}/${name}`, text);
      return `${path}/${name}`;
    },
    [Symbol.dispose]: () => Deno.removeSync(path, { recursive: true }),
  };
}

Deno.test("CDC and backup files may have rqlite's numbers, and no version", () => {
  const feed = readFeedSettings({
    ...{ Endpoint: "stdout", max_batch_delay: 50_000_000, max_batch_size: 0 },
    ...{ transmit_timeout: 0, transmit_retry_policy: 1 },
  });
  deepStrictEqual(
    [feed.batchDelayMs, feed.batchCountMax, feed.timeoutMs, feed.backoffMsMax],
    [50, 100, 5000, 30_000],
  );
  const backup = '{"type": "file", "interval": 2000000000, "sub": {"Dir": "/a", "Name": "b"}}';
  strictEqual(parseBackupSettings(sourceOf(backup)).intervalMs, 2000);
});

Deno.test("editing a user with capitalized keys replaces the password", () => {
  const hash = hashSync("new", 4);
  const text = '[{"Username": "a", "Password": "old", "Perms": ["all"]}]';
  const edited = editUser(text, "users.json", { name: "a", hash, permissions: undefined });
  deepStrictEqual(JSON.parse(edited), [{ username: "a", password: hash, perms: ["all"] }]);
  strictEqual(parseUsers(edited, "users.json").length, 1);
});

Deno.test("an error in peers.json names the entry and the cause", async () => {
  using folder = scratch();
  Deno.mkdirSync(`${folder.path}/raft`);
  folder.save("raft/peers.json", '[{"id": 1, "address": "127.0.0.1:4002"}]');
  await rejects(
    readPeersFile(new DenoFileSystem(), folder.path),
    /peers.json: entry 1: "id" must be a string/,
  );
});

Deno.test("a PEM file may hold key and certificate, and an unusable one names its cause", async () => {
  using folder = scratch();
  const { certificate, key } = makeTestCertificate({ commonName: "dust" });
  const load = (certificateText: string, keyText: string): ReturnType<typeof loadMaterial> =>
    loadMaterial({
      certificatePath: folder.save("cert.pem", certificateText),
      keyPath: folder.save("key.pem", keyText),
      caPath: undefined,
    });
  const expected = await load(certificate, key);
  for (const both of [`${key}\n${certificate}`, `\ufeff${certificate}\nBag Attributes\n${key}`]) {
    deepStrictEqual(await load(both, both.replaceAll("\n", "\r\n")), expected);
  }
  await rejects(load(key, certificate), /cert.pem: it contains a private key, .* swapped\?/);
  await rejects(load(certificate.slice(0, 200), key), /cert.pem: the certificate is truncated/);
  const encrypted = createPrivateKey(key)
    .export({ type: "pkcs8", format: "pem", cipher: "aes-256-cbc", passphrase: "secret" });
  await rejects(load(certificate, `${encrypted}`), /key.pem: the private key is encrypted/);
});

Deno.test("a node warns of doubtful settings, and explains a malformed body", async () => {
  using folder = scratch();
  const users = [
    { Username: "admin", Password: `admin:${hashSync("secret", 4)}`, Perms: ["all"] },
    { Username: "*", Perms: ["all"] },
  ];
  const sub = { dir: `${folder.path}/$UNSET_SHOP`, name: "db.gz" };
  const backup = { type: "file", interval: "1h", sub };
  await using node = await startNode({
    flags: [
      ...["--auth", folder.save("users.json", JSON.stringify(users))],
      ...["--auto-backup", folder.save("backup.json", `\ufeff${JSON.stringify(backup)}`)],
    ],
  });
  match(node.log(), /users.json: the password of "admin" .* remove the name and colon/);
  match(node.log(), /backup.json of -auto-backup: the variable \$UNSET_SHOP .* is not set/);
  ok(!node.log().includes("$2b$"));

  const post = async (path: string, text: string, type = "application/json"): Promise<string> => {
    const body = Buffer.from(text, "latin1");
    const init = { method: "POST", body, headers: { "content-type": type } };
    const response = await fetch(node.url + path, init);
    return `${response.status} ${await response.text()}${
      response.headers.get("Dust-Error-Detail")
    }`;
  };
  for (const path of ["/db/execute", "/db/execute?queue", "/db/query", "/db/request"]) {
    match(await post(path, "SELECT 'Zoë'", "text/plain"), /^400 .*not UTF-8: .* offset 10;/);
    match(await post(path, `["${" ".repeat(100_000)}ë"]`), /^400 .*not UTF-8: .* offset 100002;/);
    match(await post(path, '[\n"a",\n]'), /^400 invalid JSON body\nline 2, column 4: .* comma/);
    match(await post(path, '["a\nb"]'), /^400 invalid JSON body\nline 1, column 4: line break/);
    match(await post(path, '{"sql": "a"}'), /^400 invalid request\nexpected an array of/);
  }
});
