/** rqlite's counters of forwarded requests, for /debug/vars. */
import { EXPVAR } from "../../../base/telemetry/expvar.ts";

const FORWARD_COUNTERS = {
  executions: {
    succeeded: (): number => EXPVAR.proxy.remote_executions += 1,
    failed: (): number => EXPVAR.proxy.remote_executions_failed += 1,
  },
  queries: {
    succeeded: (): number => EXPVAR.proxy.remote_queries += 1,
    failed: (): number => EXPVAR.proxy.remote_queries_failed += 1,
  },
  requests: {
    succeeded: (): number => EXPVAR.proxy.remote_requests += 1,
    failed: (): number => EXPVAR.proxy.remote_requests_failed += 1,
  },
};

/** Counts the outcome of a forwarded request. Returns the same promise, so that no delay is added. */
export function countForwarded<Response>(
  kind: "executions" | "queries" | "requests",
  response: Promise<Response>,
): Promise<Response> {
  response.then(FORWARD_COUNTERS[kind].succeeded, FORWARD_COUNTERS[kind].failed);
  return response;
}
