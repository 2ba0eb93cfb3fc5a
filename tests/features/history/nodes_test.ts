/** Real nodes whose history is behind, not shared, damaged or in a bucket, or whose clock is wrong. */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { cpSync, existsSync, readdirSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { gunzipSync, gzipSync } from "node:zlib";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { timeOfName } from "../../../src/services/backup/timestamped_name.ts";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, type Member, TestCluster, values } from "../../support/cluster.ts";
import { FakeGcs } from "../../support/fakes/fake_gcs.ts";
import { FakeS3, refusal } from "../../support/fakes/fake_s3.ts";
import { installMinio, MINIO_KEYS, MINIO_REGION, startMinio } from "../../support/minio.ts";
import { dust, dustWith, type Outcome, sleep, startNode } from "../../support/process.ts";
import { RestartableNode } from "../../support/restartable_node.ts";
import {
  bucketSettings,
  historiesAt,
  historyStatusOf,
  restoredValue,
  untilRestorable,
  writeIndex,
} from "../../support/stored_history.ts";

const FAULTY = fileURLToPath(new URL("../../support/faulty_main.ts", import.meta.url));
const CREATE = "CREATE TABLE t(a)";
const INSERT = "INSERT INTO t VALUES(random())";
const COUNT = "SELECT count(*) FROM t";

function folderSettings(dir: string, members: object, name = ""): string {
  Deno.writeTextFileSync(
    `${dir}.json`,
    JSON.stringify({ type: "file", ...members, sub: { dir, name } }),
  );
  return `${dir}.json`;
}

function assertEnds({ code, stderr }: Outcome, expectedCode: number, text: RegExp): void {
  match(stderr, text);
  strictEqual(code, expectedCode, stderr);
}

/** @returns the cluster's time. */
async function flush({ node }: Pick<Member, "node">): Promise<number> {
  const response = await fetch(`${node.url}/history/flush`, { method: "POST" });
  const text = await response.text();
  strictEqual(response.status, 200, text);
  return Date.parse(JSON.parse(text).time);
}

/** Inserts a row. @returns a time between it and the next write. */
async function insert(member: Pick<Member, "node">): Promise<Date> {
  await writeIndex(member, INSERT);
  const time = new Date(Date.now() + 5);
  await sleep(20);
  return time;
}

Deno.test("three nodes with an interval of an hour", async (t) => {
  using folder = new TemporaryFolder();
  const startedMs = Date.now() - 1_000;
  const [directory, backups] = [folder.file("history"), folder.file("backups")];
  const source = folderSettings(directory, { interval: "1h" });
  const backup = folderSettings(backups, { interval: "1s", timestamp: true }, "db");
  const flags = ["--history", source, "--auto-backup", backup];
  await using cluster = await TestCluster.start(3, { flags, program: FAULTY });
  const leader = await cluster.leader();
  const [follower = leader] = cluster.others(leader);

  await t.step("date nothing by a leader's clock that is a year ahead", async () => {
    await flush(leader);
    Deno.writeTextFileSync(`${leader.dataDirectory}.ahead`, "");
    // The new base has no write to take its time from.
    for (const name of readdirSync(directory)) Deno.removeSync(`${directory}/${name}`);
    const times = [await flush(leader), await flush(follower)];
    times.push(Date.parse((await historyStatusOf(leader)).oldest_time));
    await writeIndex(leader, CREATE);
    const saved = (): number[] =>
      existsSync(backups)
        ? readdirSync(backups).flatMap((name) => timeOfName(name, "db") ?? [])
        : [];
    await eventually(() => Promise.resolve(saved().length > 0), "a backup");
    deepStrictEqual(
      [...times, ...saved()].filter((each) => !(each >= startedMs && each <= Date.now())),
      [],
    );
    Deno.removeSync(`${leader.dataDirectory}.ahead`);
  });

  await t.step("store their writes before a restore through any node", async () => {
    for (const [count, member] of [follower, leader].entries()) {
      const at = (await insert(leader)).toISOString();
      const index = await writeIndex(leader, INSERT) + 1;
      const outcome = await dust(
        "restore",
        "-H",
        member.node.url,
        "--from",
        source,
        "--at",
        at,
        "--yes",
      );
      assertEnds(outcome, 0, /Restored. To undo it/);
      strictEqual(await values(leader, COUNT), `[[${count + 1}]]`);
      strictEqual(
        await restoredValue(source, { sql: COUNT, target: { kind: "before", index } }),
        `${count + 2}`,
      );
    }
  });

  await t.step(
    "refuse a stale copy of their history, and a saved file says where it ends",
    async () => {
      const [stale, host] = [folder.file("stale"), `--host=${follower.node.url}`];
      cpSync(directory, stale, { recursive: true });
      await insert(leader);
      const unasked = await dust("restore", "--from", stale, "--output", folder.file("1"));
      assertEnds(unasked, 0, /Warning: the history ends at 20\S+ \(index \d+\)/);
      const asked = await dust("restore", host, "--from", source, "--output", folder.file("2"));
      assertEnds(asked, 0, /hashes.\nSaved/);
      for (const flag of ["--yes", `--output=${folder.file("3")}`]) {
        assertEnds(
          await dust("restore", host, "--from", stale, flag),
          1,
          /but the cluster has writes/,
        );
      }
      strictEqual(await values(leader, COUNT), "[[3]]");
    },
  );

  await t.step("and a fourth with its own directory reports that, until it is shared", async () => {
    const own = folder.file("own");
    const added = await cluster.add("n4", ["--history", own]);
    const errorOf = async (member: Member): Promise<string> =>
      (await historyStatusOf(member)).last_error;
    await eventually(async () => /must be shared/.test(await errorOf(added)), "the error");
    match(added.node.log(), /ERROR.*does not see what the leader has stored/);
    Deno.symlinkSync(directory, own);
    for (const member of cluster.members) {
      await eventually(async () => await errorOf(member) === "", "no error");
    }
  });
});

Deno.test("a node with a failing bucket", async (t) => {
  using folder = new TemporaryFolder();
  await using storage = new FakeS3("backups");
  const source = bucketSettings(
    folder.file("h.json"),
    { endpoint: storage.endpoint },
    { interval: "1h" },
  );
  await using node = await startNode({ flags: ["--history", source] });
  const refuseUploads: FakeS3["outage"] = ({ method }) =>
    Promise.resolve(method === "PUT" ? refusal(403, "AccessDenied") : undefined);
  await writeIndex({ node }, CREATE);
  await flush({ node });

  await t.step("repeats an upload that gets no response", async () => {
    storage.outage = () => (storage.outage = undefined, new Promise(() => {}));
    await insert({ node });
    await flush({ node });
    match(node.log(), /retrying.*stopped responding/);
  });

  await t.step("refuses a restore, unless the loss is accepted", async () => {
    storage.outage = refuseUploads;
    const at = (await insert({ node })).toISOString();
    const restore = ["restore", "-H", node.url, "--from", source, "--at", at, "--yes"];
    assertEnds(
      await dust(...restore),
      1,
      /cannot store its last writes.*AccessDenied.*--accept-loss/,
    );
    strictEqual(await values({ node }, COUNT), "[[2]]");
    assertEnds(await dust(...restore, "--accept-loss"), 0, /history ends at.*\nRestored. Warning/);
    strictEqual(await values({ node }, COUNT), "[[1]]");
  });

  await t.step(
    "is continued by clusters that are killed before they can store their link",
    async () => {
      await node.stop("SIGKILL");
      await using next = new RestartableNode({
        flags: ["--history", source, "--auto-restore", source],
      });
      await next.start();
      await next.sql(INSERT);
      await next.kill();
      const peers = JSON.stringify([{ id: "1", address: next.process.raftAddress }]);
      Deno.writeTextFileSync(`${next.dataDirectory}/raft/peers.json`, peers);
      await next.start();
      await next.kill();
      next.reboot();
      storage.outage = undefined;
      await next.start();
      await flush({ node: next.process });
      strictEqual(await restoredValue(source, { sql: COUNT }), "2");
    },
  );
});

Deno.test("a node with a history in a folder", async (t) => {
  using folder = new TemporaryFolder();
  const source = folder.file("history");
  await using single = new RestartableNode();
  await single.start(["--history", source], { program: FAULTY });
  const member = { node: single.process };
  const pathsOf = (kind: string, directory = source): string[] =>
    readdirSync(directory).filter((name) => name.includes(kind)).sort().map((name) =>
      `${directory}/${name}`
    );
  await writeIndex(member, CREATE);

  await t.step("reports a lost file, and stores a new base", async () => {
    for (const kind of ["_log_", "_base_"]) {
      await untilRestorable(member, { source, index: await writeIndex(member, INSERT) });
      await eventually(async () => (await historyStatusOf(member)).last_error === "", "no error");
      const before = await historyStatusOf(member);
      Deno.removeSync(pathsOf(kind).at(-1) ?? "");
      await eventually(
        async () => (await historyStatusOf(member)).oldest_time > before.oldest_time,
        "a shorter window",
      );
      match(member.node.log(), new RegExp(`ERROR.*${kind}\\S+ is missing`));
      ok("other_ranges" in await historyStatusOf(member));
    }
    strictEqual(await restoredValue(source, { sql: COUNT }), "2");
  });

  await t.step("restores the times before and after a jump of its clock", async () => {
    const before = await insert(member);
    Deno.writeTextFileSync(`${single.dataDirectory}.ahead`, "");
    await insert(member);
    await eventually(() => Promise.resolve(pathsOf("_base_").length === 3), "a base");
    Deno.removeSync(`${single.dataDirectory}.ahead`);
    await (await fetch(`${member.node.url}/time`, { method: "POST" })).text();
    const after = await insert(member);
    await insert(member);
    await eventually(() => Promise.resolve(pathsOf("_base_").length === 4), "a base");
    await flush(member);
    for (const [time, count] of [[before, "3"], [after, "5"]] as const) {
      const target = { kind: "at", timeMs: time.getTime(), nowMs: Date.now() } as const;
      strictEqual(await restoredValue(source, { sql: COUNT, target }), count);
    }
  });

  await single.stop();

  await t.step("restores from an older base, but never across a gap", async () => {
    const copy = folder.file("copy");
    cpSync(source, copy, { recursive: true });
    const [first = "", second = "", third = "", fourth = ""] = pathsOf("_base_", copy);
    Deno.truncateSync(fourth, 100);
    const database = gunzipSync(Deno.readFileSync(third));
    Deno.writeFileSync(third, gzipSync(database.fill(7, database.length - 4096)));
    const save = (name: string): Promise<Outcome> =>
      dust("restore", "--from", copy, "--output", folder.file(name));
    assertEnds(
      await save("1"),
      0,
      /older base.*truncated.*\n.*older base.*\n.*match the cluster's/,
    );
    await using node = await startNode({ flags: ["--auto-restore", copy] });
    strictEqual(await values({ node }, COUNT), "[[6]]");
    for (const path of [second, third]) Deno.truncateSync(path);
    assertEnds(await save("2"), 1, /dust restore: .*cannot read/);
    Deno.removeSync(first);
    assertEnds(await dust("history", copy), 1, /nothing can be restored/);
  });

  await t.step("stores a base for each new key, without a write", async () => {
    for (const count of [5, 6]) {
      const [key, identity_file] = [await generateX25519Identity(), folder.file("key")];
      Deno.writeTextFileSync(identity_file, key);
      const settings = folderSettings(source, {
        recipients: [await identityToRecipient(key)],
        identity_file,
      });
      await single.start(["--history", settings]);
      await eventually(
        async () => (await historiesAt(source))[0]?.bases.length === count,
        "a base",
      );
      await single.sql(`INSERT INTO t VALUES('key ${count}')`);
      await single.stop();
      strictEqual(await restoredValue(settings, { sql: COUNT }), `${count + 2}`);
    }
    const listed = await dust("history", `${source}.json`, "--grep", "key");
    assertEnds(listed, 1, /^.*another key.*\n$/);
    match(listed.stdout, /key 6/);
  });
});

async function assertUsesUrl(url: string, environment: Record<string, string>): Promise<void> {
  await using first = await startNode({ flags: ["--history", url], environment });
  await writeIndex({ node: first }, "CREATE TABLE t AS SELECT 1");
  await flush({ node: first });
  match((await dustWith(environment, "history", url)).stdout, /CREATE TABLE t/);
  await using node = await startNode({ flags: ["--auto-restore", url], environment });
  strictEqual(await values({ node }, COUNT), "[[1]]");
  const restored = await dustWith(
    environment,
    "restore",
    "-H",
    node.url,
    "--from",
    `${url}/`,
    "--yes",
  );
  assertEnds(restored, 0, /the history ends at.*\nRestored. The node keeps no history/);
}

Deno.test(testUnless(await installMinio(), "an s3:// URL names a bucket"), async () => {
  await using minio = await startMinio();
  await assertUsesUrl("s3://backups/a b/c", {
    AWS_ENDPOINT_URL_S3: `http://localhost:${minio.port}`,
    AWS_IGNORE_CONFIGURED_ENDPOINT_URLS: "false",
    AWS_EC2_METADATA_DISABLED: "true",
    AWS_REGION: MINIO_REGION,
    AWS_ACCESS_KEY_ID: MINIO_KEYS.accessKeyId,
    AWS_SECRET_ACCESS_KEY: MINIO_KEYS.secretAccessKey,
  });
  match(await (await minio.request("?list-type=2")).text(), /<Key>a b\/c\/dust1_/);
});

Deno.test("a gs:// URL names a bucket, and another scheme is refused", async () => {
  using folder = new TemporaryFolder();
  await using gcs = new FakeGcs("backups");
  Deno.writeTextFileSync(folder.file("key"), gcs.keyFile);
  await assertUsesUrl("gs://backups", {
    STORAGE_EMULATOR_HOST: gcs.endpoint,
    GOOGLE_APPLICATION_CREDENTIALS: folder.file("key"),
  });
  match([...gcs.objects.keys()].join(), /^dust1_/);
  const refused = await dust("history", gcs.endpoint.replace("//", "//user:secret@"));
  assertEnds(refused, 1, /http:\/\/ is not supported/);
  doesNotMatch(refused.stderr, /secret/);
});
