/** Encrypted backups from end to end, with keys and files of the real `age` tool. */
import { deepStrictEqual, doesNotMatch, match, ok, rejects, strictEqual } from "node:assert/strict";
import { gunzipSync } from "node:zlib";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, get, mustExecute, values } from "../../support/cluster.ts";
import { install, installedPath } from "../../support/conda.ts";
import { FakeS3 } from "../../support/fakes/fake_s3.ts";
import { dust, newDustCommand, startNode } from "../../support/process.ts";

const AGE = { package: "age", version: "1.3.1", name: "age" };
const skipReason = await install(AGE);

async function run(name: string, ...args: string[]): Promise<Uint8Array<ArrayBuffer>> {
  const { success, stdout, stderr } = await new Deno.Command(installedPath(AGE, name), { args })
    .output();
  ok(success, new TextDecoder().decode(stderr));
  return stdout;
}

async function newKey(
  path: string,
  ...options: string[]
): Promise<{ path: string; recipient: string }> {
  await run("age-keygen", ...options, "-o", path);
  return { path, recipient: new TextDecoder().decode(await run("age-keygen", "-y", path)).trim() };
}

function settingsFile(folder: TemporaryFolder, members: object): string {
  const path = folder.file("settings.json");
  Deno.writeTextFileSync(path, JSON.stringify({ version: 1, interval: "200ms", ...members }));
  return path;
}

Deno.test(
  testUnless(skipReason, "an encrypted backup opens with age, dust restore and --auto-restore"),
  async (t) => {
    using folder = new TemporaryFolder();
    const [key, spare] = [
      await newKey(folder.file("key"), "-pq"),
      await newKey(folder.file("spare"), "-pq"),
    ];
    const wrong = await newKey(folder.file("wrong"));
    const dir = folder.file("backups");
    const settings = {
      type: "file",
      timestamp: true,
      recipients: [key.recipient, spare.recipient],
      sub: { dir, name: "db.age" },
    };
    await using node = await startNode({
      flags: ["--auto-backup", settingsFile(folder, settings)],
    });
    const table = "CREATE TABLE t AS SELECT 7 a, randomblob(300000) b";
    await mustExecute({ node }, [table]);
    const saved = 'dust_auto_backups_total{outcome="saved"} 1';
    await eventually(async () => (await get({ node }, "/metrics")).includes(saved), "a backup");
    const [name] = [...Deno.readDirSync(dir)].map((each) => each.name);
    const backup = folder.file("backup.age");
    await Deno.copyFile(`${dir}/${name}`, backup);

    await t.step("age opens it with either key", async () => {
      for (const { path } of [key, spare]) {
        const database = gunzipSync(await run("age", "--decrypt", "-i", path, backup));
        ok(database.includes("SQLite format 3\0") && database.includes("CREATE TABLE t"));
      }
    });

    await t.step("--auto-restore needs the key, even with continue_on_failure", async () => {
      const start = (more: object) => {
        const path = settingsFile(folder, { ...settings, continue_on_failure: true, ...more });
        return startNode({ flags: ["--auto-restore", path] });
      };
      await rejects(
        start({}),
        /fatal: Cannot restore .*no secret key was given; check identity_file/,
      );
      await rejects(start({ identity_file: wrong.path }), /fatal: Cannot restore .*another key/);
      await rejects(
        start({ identity_file: folder.file("none") }),
        /fatal: Cannot read \S+ of identity_file/,
      );
      await using restored = await start({ identity_file: key.path });
      strictEqual(await values({ node: restored }, "SELECT a FROM t"), "[[7]]");
      ok(restored.log().includes(`newest timestamped backup name=${name}`));
    });

    const restore = (...args: string[]) => dust("restore", "-p", new URL(node.url).port, ...args);
    const restorePiped = async (bytes: Uint8Array, ...args: string[]): Promise<string> => {
      const options = { stdin: "piped", stdout: "null", stderr: "piped" } as const;
      const child = newDustCommand({
        args: ["restore", "-p", new URL(node.url).port, ...args, "-"],
        ...options,
      })
        .spawn();
      const [{ code, stderr }] = await Promise.all([
        child.output(),
        ReadableStream.from([bytes]).pipeTo(child.stdin),
      ]);
      return `${code} ${new TextDecoder().decode(stderr)}`;
    };
    await mustExecute({ node }, ["UPDATE t SET a = 8"]);
    // Every prefix that ends with a 64 KiB chunk of age is valid SQL.
    await Deno.writeTextFile(folder.file("sql"), "UPDATE t SET a = a + 1;".padEnd(400_000));
    const sql = await run("age", "-r", key.recipient, folder.file("sql"));

    await t.step("a load without the key, or of a truncated file, changes nothing", async () => {
      await Deno.writeFile(folder.file("cut"), sql.subarray(0, -1));
      await Deno.writeTextFile(folder.file("public"), key.recipient);
      const cases = [
        [
          [backup],
          /is encrypted with age; load it with: dust restore --host \S+ --identity KEY_FILE/,
        ],
        [["--identity", wrong.path, backup], /backup.age: it is encrypted to another key/],
        [["--identity", folder.file("public"), backup], /public: line 1 is a public key/],
        [["--identity", key.path, folder.file("cut")], /cut: the encrypted data is truncated/],
      ] as const;
      for (const [args, message] of cases) {
        const { code, stderr } = await restore(...args);
        match(stderr, message);
        strictEqual(code, 1);
      }
      match(await restorePiped(sql.subarray(0, -1), "--identity", key.path), /^1 .*truncated/);
      for (const body of [sql, await run("age", "--armor", "-r", key.recipient, backup)]) {
        const response = await fetch(`${node.url}/db/load`, { method: "POST", body });
        match(await response.text(), /the file is encrypted with age; load it with dust restore/);
        strictEqual(response.status, 400);
      }
      strictEqual(await values({ node }, "SELECT a FROM t"), "[[8]]");
    });

    await t.step("dust restore --identity loads a file and a pipe", async () => {
      deepStrictEqual(await restore("--identity", spare.path, backup), {
        code: 0,
        stdout: "",
        stderr: "",
      });
      strictEqual(await values({ node }, "SELECT a FROM t"), "[[7]]");
      strictEqual(await restorePiped(sql, "--identity", key.path), "0 ");
      strictEqual(await values({ node }, "SELECT a FROM t"), "[[8]]");
    });
  },
);

Deno.test(
  testUnless(skipReason, "one file serves an encrypted backup to S3 and its restore"),
  async () => {
    using folder = new TemporaryFolder();
    await using storage = new FakeS3("backups");
    const key = await newKey(folder.file("key"));
    const keys = { access_key_id: "KEY", secret_access_key: "SECRET" };
    const sub = { endpoint: storage.endpoint, bucket: "backups", path: "a/db", ...keys };
    const start = (recipient: string) => {
      const path = settingsFile(folder, {
        ...{ type: "s3", timestamp: true, continue_on_failure: true, sub },
        ...{ recipients: [recipient], identity_file: key.path },
      });
      return startNode({ flags: ["--auto-backup", path, "--auto-restore", path] });
    };
    await rejects(start(await Deno.readTextFile(key.path)), ({ message }: Error) => {
      doesNotMatch(message, /AGE-SECRET-KEY/);
      return /fatal: Cannot use \S+ of -auto-backup: recipient 1 is a secret key/.test(message);
    });
    {
      await using node = await start(key.recipient);
      await mustExecute({ node }, ["CREATE TABLE t AS SELECT 7 a"]);
      await eventually(() => Promise.resolve(storage.objects.size > 0), "a backup");
    }
    for (const stored of storage.objects.values()) {
      match(new TextDecoder().decode(stored), /^age-encryption.org\/v1\n/);
    }
    await using node = await start(key.recipient);
    strictEqual(await values({ node }, "SELECT a FROM t"), "[[7]]");
  },
);
