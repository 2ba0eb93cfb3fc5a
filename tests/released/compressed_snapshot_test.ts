/** A node of release 25382b2 installs a snapshot that was sent with --compress-snap-transport. */
import { ok } from "node:assert/strict";
import { connect, createServer } from "node:net";
import { hasCommit, OtherBuild } from "../support/builds.ts";
import {
  eventually,
  execute,
  get,
  STEADY_LEADER,
  TestCluster,
  values,
} from "../support/cluster.ts";
import { freePort, startNode } from "../support/process.ts";

const RELEASE = "25382b2";
const hasHistory = hasCommit(RELEASE);
const skipped = hasHistory ? "" : " (skipped: the Git history lacks the release)";
const BLOB_BYTES = 4_000_000;

Deno.test(
  `the release installs a compressed snapshot${skipped}`,
  { ignore: !hasHistory },
  async () => {
    using release = await OtherBuild.ofRelease(RELEASE);
    await using cluster = await TestCluster.start(1, {
      program: release.program,
      flags: STEADY_LEADER,
    });
    const old = await cluster.leader();
    await using upgraded = await startNode({
      nodeId: "new",
      flags: [...STEADY_LEADER, "--compress-snap-transport", "--join", old.node.raftAddress],
    });
    const leader = { ...old, node: upgraded };
    await eventually(async () => {
      if (await get(leader, "/status?key=store.raft.state") === '"Leader"') return true;
      await (await fetch(`${old.node.url}/leader?wait`, { method: "POST" })).text();
      return false;
    }, "the leadership transfer");
    await execute(leader, [`CREATE TABLE t AS SELECT zeroblob(${BLOB_BYTES}) AS a`]);
    for (let row = 0; row < 5; row++) await execute(leader, ["INSERT INTO t VALUES ('')"]);
    const snapshot = await fetch(`${leader.node.url}/snapshot?trailing_logs=1`, { method: "POST" });
    ok(snapshot.ok, await snapshot.text());

    // The leader reaches the new member through a proxy that counts the bytes.
    const [port, proxyPort] = [freePort(), freePort()];
    let sentBytes = 0;
    const proxy = createServer((inbound) => {
      const outbound = connect(port, "127.0.0.1");
      inbound.on("data", (chunk) => sentBytes += chunk.length).pipe(outbound).pipe(inbound);
      inbound.on("error", () => outbound.destroy());
      outbound.on("error", () => inbound.destroy());
    }).listen(proxyPort, "127.0.0.1");
    using _closing = { [Symbol.dispose]: (): void => void proxy.close() };
    await using node = await startNode({
      nodeId: "old",
      program: release.program,
      at: { httpAddress: `127.0.0.1:${freePort()}`, raftAddress: `127.0.0.1:${port}` },
      flags: ["--raft-adv-addr", `127.0.0.1:${proxyPort}`, "--join", leader.node.raftAddress],
    });
    const total = (): Promise<string> =>
      values({ ...leader, node }, "SELECT sum(length(a)) FROM t", "none");
    await eventually(async () => await total() === `[[${BLOB_BYTES}]]`, "the snapshot");
    ok(sentBytes > 0 && sentBytes < BLOB_BYTES / 10, `${sentBytes} bytes were sent`);
  },
);
