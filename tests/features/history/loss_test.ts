/** The history when a cluster ends: all nodes are lost or stopped, or a quorum is recovered (M3). */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { generateX25519Identity, identityToRecipient } from "age-encryption";
import { TemporaryFolder } from "../../../src/sqlite/testing/fixtures.ts";
import { eventually, TestCluster, values } from "../../support/cluster.ts";
import { FakeS3 } from "../../support/fakes/fake_s3.ts";
import { foundCluster } from "../../support/founding.ts";
import { CLIENT_PAUSE_MS, sleep, startNode } from "../../support/process.ts";
import {
  bucketSettings,
  historiesAt,
  historyStatusOf,
  restoredValue,
  untilRestorable,
  writeIndex,
} from "../../support/stored_history.ts";

const THREE = [undefined, undefined, undefined];
const COUNT = "SELECT count(*) FROM t";
const INSERT = "INSERT INTO t VALUES(random())";

/** Both histories promise a second. The rest is for a busy machine. */
const LOST_MS_MAX = 2_000;

/** Kills all nodes amid writes. @returns when each row was acknowledged, before the kill. */
async function loseCluster(source: string): Promise<readonly number[]> {
  await using cluster = await foundCluster(THREE, ["--history", source]);
  const leader = await cluster.leader();
  await untilRestorable(leader, { source, index: await writeIndex(leader, "CREATE TABLE t(a)") });
  const times: number[] = [];
  while (performance.now() - (times[0] ?? Infinity) < 1.25 * LOST_MS_MAX) {
    await writeIndex(leader, INSERT);
    times.push(performance.now());
    await sleep(CLIENT_PAUSE_MS);
  }
  return times.map((timeMs) => performance.now() - timeMs);
}

/** @param use gets the new cluster, which has the data of the lost one and a row more. */
async function assertReplaced(
  source: string,
  use?: (cluster: TestCluster, count: number) => Promise<void>,
): Promise<void> {
  const ages = await loseCluster(source);
  await using cluster = await foundCluster(THREE, ["--history", source, "--auto-restore", source]);
  const leader = await cluster.leader();
  const [[count]] = JSON.parse(await values(leader, COUNT));
  ok(count <= ages.length && (ages[count] ?? 0) < LOST_MS_MAX, `lost ${ages[count]} ms`);
  const all = "SELECT group_concat(a) FROM t";
  const restored = JSON.stringify([[await restoredValue(source, { sql: all })]]);
  for (const member of cluster.members) strictEqual(await values(member, all), restored);
  await untilRestorable(leader, { source, index: await writeIndex(leader, INSERT) });
  const [lost, current] = await historiesAt(source);
  strictEqual(current?.predecessor, lost?.clusterId);
  strictEqual(await restoredValue(source, { sql: COUNT }), `${count + 1}`);
  await use?.(cluster, count + 1);
}

Deno.test("a new cluster continues the history in a folder after all disks are lost, and after a quorum recovery", async () => {
  using folder = new TemporaryFolder();
  const source = folder.file("history");
  await assertReplaced(source, async (cluster, count) => {
    const survivor = await cluster.leader();
    for (const { node } of cluster.members) await node.stop("SIGKILL");
    const { name: nodeId, dataDirectory, node: at } = survivor;
    const peers = JSON.stringify([{ id: nodeId, address: at.raftAddress }]);
    await Deno.writeTextFile(`${dataDirectory}/raft/peers.json`, peers);
    const ram = survivor.flags.slice(survivor.flags.indexOf("--ram-dir")).slice(0, 2);
    const flags = [...ram, "--history", source];
    survivor.node = await startNode({ nodeId, dataDirectory, at, flags });
    await untilRestorable(survivor, { source, index: await writeIndex(survivor, INSERT) });
    const histories = await historiesAt(source);
    deepStrictEqual(
      histories.map(({ predecessor }) => predecessor),
      [undefined, ...histories.slice(0, 2).map(({ clusterId }) => clusterId)],
    );
    strictEqual(await restoredValue(source, { sql: COUNT }), `${count + 1}`);
    const previous = histories[1]?.clusterId ?? "";
    strictEqual(await restoredValue(source, { sql: COUNT, cluster: previous }), `${count}`);
  });
});

Deno.test("a new cluster continues an encrypted history in S3 after all disks are lost", async () => {
  using folder = new TemporaryFolder();
  await using storage = new FakeS3("backups");
  const [key, identity_file] = [await generateX25519Identity(), folder.file("key")];
  await Deno.writeTextFile(identity_file, key);
  const members = { interval: "1s", recipients: [await identityToRecipient(key)], identity_file };
  const source = bucketSettings(
    folder.file("history.json"),
    { endpoint: storage.endpoint },
    members,
  );
  await assertReplaced(source);
  for (const content of storage.objects.values()) {
    match(new TextDecoder().decode(content), /^age-encryption\.org\/v1\n/);
  }
});

Deno.test("no node of an idle cluster reports a lag, and the last write is stored when all nodes stop", async () => {
  using folder = new TemporaryFolder();
  const source = folder.file("history.json");
  const useInterval = (interval: string): void => {
    const sub = { dir: folder.file("history") };
    Deno.writeTextFileSync(source, JSON.stringify({ version: 1, type: "file", interval, sub }));
  };
  useInterval("100ms");
  await using cluster = await TestCluster.start(1, { flags: ["--history", source] });
  const first = await cluster.leader();
  await untilRestorable(first, { source, index: await writeIndex(first, "CREATE TABLE t(a)") });
  // The log of the others then ends with entries that are not writes.
  useInterval("1h");
  for (const name of ["n2", "n3"]) await cluster.add(name);
  for (const member of cluster.members) {
    await eventually(async () => (await historyStatusOf(member)).lag_seconds === 0, "no lag");
  }

  await first.node.stop("SIGTERM");
  await cluster.restart(first);
  const leader = await cluster.leader();
  await writeIndex(leader, INSERT);
  await writeIndex(leader, INSERT);
  const stops = await Promise.all(cluster.members.map(({ node }) => node.stop("SIGTERM")));
  deepStrictEqual(stops.map(({ code }) => code), [0, 0, 0]);
  strictEqual(await restoredValue(source, { sql: COUNT }), "2");
});
