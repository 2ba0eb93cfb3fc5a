/** Checks that the counters of /debug/vars count the events that their names say. */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import {
  eventually,
  execute,
  get,
  type Member,
  STEADY_LEADER,
  TestCluster,
} from "../support/cluster.ts";

/** The counters of one group with these names, in order. */
async function counts(member: Member, group: string, names: string): Promise<number[]> {
  const variables = JSON.parse(await get(member, "/debug/vars"));
  return names.split(" ").map((name) => variables[group][name]);
}

async function post({ node }: Member, path: string, body?: BodyInit): Promise<void> {
  const response = await fetch(node.url + path, { method: "POST", body: body ?? null });
  strictEqual(response.status, 200, await response.text());
}

Deno.test("/debug/vars counts snapshots, joins, forwarded and queued writes, and restarts", async () => {
  await using cluster = await TestCluster.start(1, { flags: STEADY_LEADER });
  const leader = await cluster.leader();
  await execute(leader, ["CREATE TABLE t (a)"]);
  await execute(leader, ["DELETE FROM t", "DELETE FROM missing"], "?transaction");
  const file = await (await fetch(`${leader.node.url}/db/backup`)).arrayBuffer();
  await post(leader, "/boot", file);
  deepStrictEqual(await counts(leader, "store", "num_backups num_boots num_loads"), [1, 1, 1]);
  // The boot has replaced the writer thread.
  deepStrictEqual(await counts(leader, "db", "executions execution_errors execute_transactions"), [
    3,
    1,
    1,
  ]);
  await execute(leader, ["INSERT INTO t VALUES (1)", "INSERT INTO t VALUES (2)"], "?queue&wait");
  deepStrictEqual(await counts(leader, "queue", "objects_rx objects_tx num_timeout"), [2, 2, 1]);
  deepStrictEqual(await counts(leader, "http", "queued_executions_num_stmts_tx"), [2]);
  const { store } = JSON.parse(await get(leader, "/status"));
  deepStrictEqual([store.heartbeat_timeout, store.raft.config.HeartbeatTimeout], ["3s", 3e9]);
  deepStrictEqual([store.observer.observed, store.cdc.enabled], [1, false]);
  await post(leader, "/snapshot");
  deepStrictEqual(await counts(leader, "store", "num_user_snapshots num_joins"), [1, 0]);

  const follower = await cluster.add("n2", ["--raft-non-voter"]);
  deepStrictEqual(await counts(leader, "cluster", "num_join_req"), [1]);
  deepStrictEqual(await counts(leader, "store", "num_joins num_restores"), [1, 0]);
  deepStrictEqual(await counts(follower, "store", "num_restores leader_changes_observed"), [1, 1]);
  await execute(follower, ["INSERT INTO t VALUES (3)"]);
  await execute(leader, ["INSERT INTO t VALUES (4)"]);
  deepStrictEqual(await counts(follower, "proxy", "remote_executions remote_executions_failed"), [
    1,
    0,
  ]);
  deepStrictEqual(await counts(leader, "proxy", "remote_executions"), [0]);
  deepStrictEqual(await counts(leader, "cluster", "num_execute_req"), [1]);

  await follower.node.stop("SIGKILL");
  await cluster.restart(follower);
  deepStrictEqual(
    await counts(follower, "store", "num_restores_start num_restores_start_skipped"),
    [0, 1],
  );
});

Deno.test("/debug/vars counts automatic backups and the restore of one", async () => {
  const folder = await Deno.makeTempDir({ prefix: "dust-expvar-" });
  try {
    const storage = { version: 1, type: "file", sub: { dir: folder, name: "backup" } };
    await Deno.writeTextFile(
      `${folder}/save.json`,
      JSON.stringify({ ...storage, interval: "100ms" }),
    );
    await Deno.writeTextFile(`${folder}/restore.json`, JSON.stringify(storage));
    await using source = await TestCluster.start(1, {
      flags: ["--auto-backup", `${folder}/save.json`],
    });
    const saver = await source.leader();
    await execute(saver, ["CREATE TABLE t (a)"]);
    const count = async (name: string): Promise<number> =>
      (await counts(saver, "uploader", name))[0] ?? NaN;
    await eventually(async () => await count("num_uploads_ok") === 1, "a backup");
    const skipped = await count("num_uploads_skipped");
    await eventually(async () => await count("num_uploads_skipped") > skipped, "a skipped backup");
    const { size } = await Deno.stat(`${folder}/backup`);
    ok(size > 0);
    deepStrictEqual(
      await counts(saver, "uploader", "num_uploads_ok num_uploads_fail total_upload_bytes"),
      [1, 0, size],
    );

    await using target = await TestCluster.start(1, {
      flags: ["--auto-restore", `${folder}/restore.json`],
    });
    const restorer = await target.leader();
    deepStrictEqual(await counts(restorer, "downloader", "num_downloads_ok download_bytes"), [
      1,
      size,
    ]);
    deepStrictEqual(await counts(restorer, "store", "num_auto_restores"), [1]);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});
