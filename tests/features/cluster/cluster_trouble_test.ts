/**
 * Diagnostics for problems that only an operator can fix. They must be accurate and actionable.
 */
import { deepStrictEqual, doesNotMatch, match, ok, strictEqual } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { RawClient } from "../limits/raw_client.ts";
import {
  eventually,
  get,
  type Member,
  mustExecute,
  ramDirectoryOf,
  TestCluster,
} from "../../support/cluster.ts";
import { NotifySocket, reasonAgainstListener } from "../../support/fakes/notify_socket.ts";
import { freePort, startNode } from "../../support/process.ts";

Deno.test("a node that lost its directory and joined another cluster is not shown as the former member", async () => {
  await using cluster = await TestCluster.start(3);
  const [first, second] = cluster.members;
  ok(first !== undefined && second !== undefined);
  await first.node.stop("SIGKILL");
  await Deno.remove(first.dataDirectory, { recursive: true });
  await using stranger = await startNode({ nodeId: "stranger" });
  await cluster.restart(first, ["--join", stranger.raftAddress]);
  await eventually(async () => {
    const { n1 } = JSON.parse(await get(second, "/nodes"));
    ok(!n1.reachable && !n1.leader);
    return /is n1 with a different data directory/.test(n1.error);
  }, "the other n1 to be told apart");
});

Deno.test("a survivor of quorum loss fails every kind of health check, and logs which members are missing and what to do", async () => {
  await using cluster = await TestCluster.start(3);
  const [left, ...lost] = cluster.members;
  ok(left !== undefined);
  const probe = async (method: string, path: string, headers = {}): Promise<number> => {
    const response = await fetch(left.node.url + path, { method, headers });
    await response.bytes();
    return response.status;
  };
  const probeAll = (path: string): Promise<number[]> =>
    Promise.all(["GET", "HEAD", "OPTIONS"].map((method) => probe(method, path)));
  deepStrictEqual(await probeAll("/readyz"), [200, 200, 200]);
  for (const { node } of lost) await node.stop("SIGKILL");
  await eventually(() => {
    return Promise.resolve(
      /No leader, so writes are unavailable.*dust recover.*n2 at .*; n3 at /.test(left.node.log()),
    );
  }, "the warning");

  deepStrictEqual(await probeAll("/readyz"), [503, 503, 503]);
  deepStrictEqual(await probeAll("/readyz?noleader"), [200, 200, 200]);
  deepStrictEqual(await probeAll("/health"), [200, 200, 200]);
  const preflight = { origin: "http://a.example", "access-control-request-method": "GET" };
  strictEqual(await probe("OPTIONS", "/readyz", preflight), 200);
  // HAProxy's default check.
  using haproxy = await RawClient.open(left.node.httpAddress);
  await haproxy.send("OPTIONS /readyz HTTP/1.0\r\n\r\n");
  match(await haproxy.read(12), /^HTTP\/1\.[01] 503/);
});

Deno.test("a member that advertises a wrong address logs that, and does not suggest dust recover", async () => {
  await using cluster = await TestCluster.start(2);
  const [, second] = cluster.members;
  ok(second !== undefined);
  const { name: nodeId, dataDirectory, node: at } = second;
  await at.stop("SIGTERM");
  const advertised = `127.0.0.1:${freePort()}`;
  const flags = [...second.flags, "--raft-adv-addr", advertised];
  second.node = await startNode({ nodeId, dataDirectory, at, flags, isNotAwaited: true });
  await eventually(() => {
    return Promise.resolve(/WARN .*No leader has contacted this node/.test(second.node.log()));
  }, "the warning");
  ok(second.node.log().includes(`advertised=${advertised}`));
  doesNotMatch(second.node.log(), /dust recover/);
});

/** Starts a member that was removed while it was down, with its previous service settings. */
async function startRemoved(member: Member, notifySocket: string): Promise<void> {
  const { name: nodeId, dataDirectory, node: at } = member;
  member.node = await startNode({
    nodeId,
    dataDirectory,
    at,
    flags: ["--ram-dir", ramDirectoryOf(member)],
    environment: { NOTIFY_SOCKET: notifySocket },
    isNotAwaited: true,
  });
}

Deno.test({
  ...testUnless(
    reasonAgainstListener(),
    "a node that learns it was removed while it was down does not report ready",
  ),
  fn: async () => {
    await using cluster = await TestCluster.start(3);
    const [first, , third] = cluster.members;
    ok(first !== undefined && third !== undefined);
    await mustExecute(first, ["CREATE TABLE t(a)"]);
    await third.node.stop("SIGKILL");
    const body = JSON.stringify({ id: "n3" });
    const response = await fetch(`${first.node.url}/remove`, { method: "DELETE", body });
    strictEqual(response.status, 200, await response.text());
    await using socket = await NotifySocket.open(`${third.dataDirectory}/notify`);
    await startRemoved(third, socket.name);
    await eventually(() => {
      return Promise.resolve(/was removed.*restart it with -join/.test(third.node.log()));
    }, "the node to detect its removal");
    const open = await fetch(`${third.node.url}/readyz?noleader&open`);
    strictEqual(open.status, 503, await open.text());
    strictEqual((await third.node.stop("SIGTERM")).code, 0);
    match(await socket.next(), /^STOPPING=1\n/);
  },
});
