/**
 * The health service on the peer port of a whole node, for load balancers that ask by gRPC: it says what /readyz says.
 */
import { ok, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";
import * as grpc from "@grpc/grpc-js";
import { channelCredentials } from "../../src/transport/tls/peer_credentials.ts";
import { OpenSockets } from "../../src/transport/grpc/close_without_goaway.ts";
import { eventually, TestCluster } from "../support/cluster.ts";

const [SERVING, NOT_SERVING] = ["0801", "0802"];

/** The answer's bytes in hex, or why there is none. */
function healthAt(address: string): Promise<string> {
  // It ends without a goodbye: the runtime may crash on either side of one, also on this.
  const sockets = new OpenSockets();
  const onSocket = (socket: Socket): void => sockets.add(socket);
  const credentials = channelCredentials(grpc, { tls: undefined, address, onSocket });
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
  return promise.finally(() => {
    sockets.destroy();
    client.close();
  });
}

Deno.test("a node's gRPC health is SERVING while /readyz says ready, and not without a majority", async () => {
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

Deno.test("a node that stops is NOT_SERVING while it answers what is in flight", async () => {
  await using cluster = await TestCluster.start(2);
  const [, second] = cluster.members;
  ok(second !== undefined);
  const { raftAddress, url, pid } = second.node;
  await eventually(async () => await healthAt(raftAddress) === SERVING, "SERVING");
  const endless =
    "WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n) SELECT max(i) FROM n";
  // The end of the test cuts it off.
  fetch(`${url}/db/query?level=none&q=${encodeURIComponent(endless)}`).catch(() => {});
  await eventually(async () => {
    const metrics = await (await fetch(`${url}/metrics`)).text();
    return /^dust_queries_in_flight 1$/m.test(metrics);
  }, "the query");
  Deno.kill(pid, "SIGTERM");
  await eventually(async () => await healthAt(raftAddress) === NOT_SERVING, "NOT_SERVING");
});
