/**
 * The gRPC health service on a node's peer port, for load balancers. It must agree with /readyz.
 */
import { ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as grpc from "@grpc/grpc-js";
import { eventually, TestCluster } from "../../support/cluster.ts";

const [SERVING, NOT_SERVING] = ["0801", "0802"];

/** Returns the response bytes in hex, or the reason for the failure. */
function healthAt(address: string): Promise<string> {
  const credentials = grpc.credentials.createInsecure();
  const client = new grpc.Client(address, credentials, { "grpc.use_local_subchannel_pool": 1 });
  const same = (bytes: Buffer): Buffer => bytes;
  const { promise, resolve } = Promise.withResolvers<string>();
  client.makeUnaryRequest(
    "/grpc.health.v1.Health/Check",
    same,
    same,
    Buffer.alloc(0),
    (error, bytes) => resolve(bytes?.toString("hex") ?? String(error)),
  );
  return promise.finally(() => client.close());
}

Deno.test("a node's gRPC health is SERVING while /readyz reports ready, and not without a quorum", async () => {
  await using cluster = await TestCluster.start(2);
  const [first, second] = cluster.members;
  ok(first !== undefined && second !== undefined);
  const { raftAddress, url } = first.node;
  const readyStatus = async (): Promise<number> => {
    const response = await fetch(`${url}/readyz`);
    await response.body?.cancel();
    return response.status;
  };
  await eventually(async () => await healthAt(raftAddress) === SERVING, "SERVING");
  strictEqual(await readyStatus(), 200);
  await second.node.stop("SIGKILL");
  await eventually(async () => await healthAt(raftAddress) === NOT_SERVING, "NOT_SERVING");
  strictEqual(await readyStatus(), 503);
  await cluster.restart(second);
  await eventually(async () => await healthAt(raftAddress) === SERVING, "SERVING again");
});

Deno.test("a node that is shutting down is NOT_SERVING while it finishes in-flight requests", async () => {
  await using cluster = await TestCluster.start(2);
  const [, second] = cluster.members;
  ok(second !== undefined);
  const { raftAddress, url, pid } = second.node;
  await eventually(async () => await healthAt(raftAddress) === SERVING, "SERVING");
  const endless =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";
  // The query is aborted when the test ends.
  fetch(`${url}/db/query?level=none&q=${encodeURIComponent(endless)}`).catch(() => {});
  await eventually(async () => {
    const metrics = await (await fetch(`${url}/metrics`)).text();
    return /^dust_queries_in_flight 1$/m.test(metrics);
  }, "the query");
  Deno.kill(pid, "SIGTERM");
  await eventually(async () => await healthAt(raftAddress) === NOT_SERVING, "NOT_SERVING");
});
