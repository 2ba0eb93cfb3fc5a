/**
 * The health service over a real socket, as ordinary gRPC tools use it.
 */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import * as grpc from "@grpc/grpc-js";
import { HealthCheckResponse } from "../generated/health.ts";
import { HEALTH_DEFINITION, HealthService } from "./health_service.ts";
import { HEALTH_WATCHERS_MAX } from "../limits.ts";

interface Served extends Disposable {
  readonly health: HealthService;
  readonly client: grpc.Client;
}

async function serve(): Promise<Served> {
  const server = new grpc.Server();
  const health = new HealthService();
  server.addService(HEALTH_DEFINITION, health.handlers);
  const port = await new Promise<number>((resolve, reject) =>
    server.bindAsync(
      "127.0.0.1:0",
      grpc.ServerCredentials.createInsecure(),
      (error, bound) => error === null ? resolve(bound) : reject(error),
    )
  );
  const address = `127.0.0.1:${port}`;
  const credentials = grpc.credentials.createInsecure();
  const client = new grpc.Client(address, credentials, {
    "grpc.use_local_subchannel_pool": 1,
  });
  return {
    health,
    client,
    [Symbol.dispose]: () => {
      client.close();
      server.forceShutdown();
    },
  };
}

const SERVING = Buffer.from([0x08, 1]);
const NOT_SERVING = Buffer.from([0x08, 2]);

/** Returns the bytes of the response, or the status code of an error. */
function check(client: grpc.Client, service: string): Promise<Buffer | grpc.status> {
  const { path, requestSerialize } = HEALTH_DEFINITION.check;
  return new Promise((resolve) =>
    client.makeUnaryRequest(
      path,
      requestSerialize,
      (bytes) => bytes,
      { service },
      (error, bytes) => resolve(bytes ?? error?.code ?? grpc.status.UNKNOWN),
    )
  );
}

Deno.test("HealthService reports the node's status in the standard encoding", async () => {
  using served = await serve();
  deepStrictEqual(await check(served.client, ""), NOT_SERVING);
  served.health.setServing({ isServing: true });
  deepStrictEqual(await check(served.client, ""), SERVING);
  deepStrictEqual(await check(served.client, "dust.v1.Peer"), SERVING);
  strictEqual(await check(served.client, "dust.v2.Peer"), grpc.status.NOT_FOUND);
});

Deno.test("The process survives clients and servers that end with a GOAWAY", async () => {
  for (let count = 0; count < 200; count++) {
    using served = await serve();
    deepStrictEqual(await check(served.client, ""), NOT_SERVING);
  }
});

interface Watching {
  /** Returns the next serving status, or the status code with which the stream ended. */
  next(): Promise<number>;
  cancel(): void;
}

function watch(client: grpc.Client): Watching {
  const { path, requestSerialize } = HEALTH_DEFINITION.watch;
  const decode = (bytes: Buffer): HealthCheckResponse => HealthCheckResponse.decode(bytes);
  const call = client.makeServerStreamRequest(path, requestSerialize, decode, { service: "" });
  const seen: number[] = [];
  let wake = Promise.withResolvers<void>();
  const add = (value: number): void => {
    seen.push(value);
    wake.resolve();
    wake = Promise.withResolvers();
  };
  call.on("data", ({ status }: HealthCheckResponse) => add(status));
  call.on("error", (error: grpc.ServiceError) => add(error.code));
  return {
    next: async () => {
      while (seen.length === 0) await wake.promise;
      return seen.shift() ?? -1;
    },
    cancel: () => call.cancel(),
  };
}

Deno.test("HealthService notifies watchers immediately and after each change", async () => {
  using served = await serve();
  const watching = watch(served.client);
  strictEqual(await watching.next(), 2);
  served.health.setServing({ isServing: true });
  served.health.setServing({ isServing: true });
  served.health.setServing({ isServing: false });
  strictEqual(await watching.next(), 1);
  strictEqual(await watching.next(), 2);
  watching.cancel();
  strictEqual(await watching.next(), grpc.status.CANCELLED);
});

Deno.test("HealthService limits the number of watchers, and admits another when one leaves", async () => {
  using served = await serve();
  const all = Array.from({ length: HEALTH_WATCHERS_MAX }, () => watch(served.client));
  for (const one of all) strictEqual(await one.next(), 2);
  strictEqual(await watch(served.client).next(), grpc.status.RESOURCE_EXHAUSTED);
  all[0]?.cancel();
  // The cancellation reaches the server on the same connection, before the next request.
  strictEqual(await all[0]?.next(), grpc.status.CANCELLED);
  strictEqual(await watch(served.client).next(), 2);
});
