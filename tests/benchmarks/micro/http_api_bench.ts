/**
 * Serves the HTTP API over a stub database that responds immediately, so that an external load
 * generator can measure the HTTP layer alone:
 * `deno run -A tests/benchmarks/micro/http_api_bench.ts PORT [bare]`.
 * With `bare`, the server only reads the request body, as a baseline.
 */
import { REQUESTS_IN_FLIGHT_MAX } from "../../../src/base/limits.ts";
import { serverOptions } from "../../../src/api/http/testing/server_options.ts";
import { DenoClock } from "../../../src/base/os/deno_clock.ts";
import { DenoEntropy } from "../../../src/base/os/deno_entropy.ts";
import type { AdminPort, DatabasePort } from "../../../src/api/http/shared/database_port.ts";
import { FakeDatabase } from "../../../src/api/http/testing/fake_database.ts";
import { HttpApi } from "../../../src/api/http/http_api.ts";
import { BODY_BYTES_MAX } from "../../../src/api/http/limits.ts";
import { startHttpServer } from "../../../src/api/http/server/server.ts";

const LEADER_KNOWN = true;
const RESULTS = '[{"last_insert_id":1,"rows_affected":1}]';

function unused(): never {
  throw new Error("Not part of this measurement");
}

const database: DatabasePort & AdminPort = {
  named: {} as DatabasePort["named"],
  role: "leader",
  nodeId: "1",
  isRemoved: false,
  writeRefusal: () => undefined,
  lookUp: () => Promise.resolve({ kind: "none", text: "", index: 0 }),
  execute: () => Promise.resolve({ results: RESULTS, raftIndex: 7 }),
  query: () => Promise.resolve({ results: RESULTS, raftIndex: 0 }),
  streams: new FakeDatabase().streams,
  request: () => Promise.resolve({ results: RESULTS, raftIndex: 0 }),
  backup: unused,
  load: unused,
  cancel: () => {},
  hasLeader: () => Promise.resolve(LEADER_KNOWN),
  status: unused,
  nodes: unused,
  leader: unused,
  leaderUrlFor: unused,
  remove: unused,
  stepDown: unused,
  setRole: unused,
  optimize: unused,
  setTime: unused,
  flushHistory: unused,
  runningWrite: unused,
  cancelWrite: unused,
  activity: unused,
  cancelActivity: unused,
  readiness: unused,
  snapshot: unused,
  variables: unused,
  metricsText: unused,
  purgeLog: unused,
};

if (import.meta.main) {
  const port = Number(Deno.args[0]);
  const hostname = "127.0.0.1";
  if (Deno.args[1] === "bare") {
    Deno.serve({ port, hostname }, async (request) => {
      await request.text();
      return new Response(`{"results":${RESULTS}}`, {
        headers: { "content-type": "application/json" },
      });
    });
  } else {
    const clock = new DenoClock();
    const api = new HttpApi({
      database,
      admin: database,
      subscriptions: new FakeDatabase(),
      clock,
      entropy: new DenoEntropy(),
      version: "bench",
      advertisedAddress: `${hostname}:${port}`,
      bindAddress: `${hostname}:${port}`,
      allowOrigin: undefined,
      users: undefined,
      writeQueue: {
        capacity: 1024,
        batchSize: 128,
        timeoutMs: 50,
        retriesMax: 59,
        transaction: false,
      },
      bodyBytesMax: BODY_BYTES_MAX,
      requestsInFlightMax: REQUESTS_IN_FLIGHT_MAX,
    });
    startHttpServer({ ...serverOptions(api), port });
  }
}
