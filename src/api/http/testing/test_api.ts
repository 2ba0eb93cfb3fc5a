/** The HTTP API in front of a fake node. */
import { REQUESTS_IN_FLIGHT_MAX } from "../../../base/limits.ts";
import { DenoEntropy } from "../../../base/os/deno_entropy.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { HttpApi, type HttpApiOptions } from "../http_api.ts";
import { BODY_BYTES_MAX } from "../limits.ts";
import type { FakeDatabase } from "./fake_database.ts";

export function testApi(database: FakeDatabase, options: Partial<HttpApiOptions> = {}): HttpApi {
  return new HttpApi({
    database,
    admin: database,
    subscriptions: database,
    clock: new FakeClock(),
    entropy: new DenoEntropy(),
    version: "v1.2.3",
    advertisedAddress: "dust:4001",
    bindAddress: "127.0.0.1:4001",
    allowOrigin: undefined,
    users: undefined,
    writeQueue: { capacity: 4, batchSize: 2, timeoutMs: 50, retriesMax: 59, transaction: false },
    bodyBytesMax: BODY_BYTES_MAX,
    requestsInFlightMax: REQUESTS_IN_FLIGHT_MAX,
    ...options,
  });
}
