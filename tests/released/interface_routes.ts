/**
 * One request for each route and method of the HTTP API. Routes cannot be listed from outside, so a
 * release is recorded with these requests and the statuses that it returned.
 */
import type { TestNode } from "../support/process.ts";

export interface RouteProbe {
  /** Method and target, such as `GET /status`. */
  readonly request: string;
  readonly body?: string;
}

const SELECT = '["SELECT 1"]';
const PIPELINE = '{"requests":[{"type":"close"}]}';

/**
 * The requests to /boot, /remove, /promote, /demote and POST /leader are invalid on purpose: they must change nothing.
 */
export const ROUTE_PROBES: readonly RouteProbe[] = [
  { request: "POST /db/execute", body: '["CREATE TABLE probe(x)"]' },
  { request: "GET /db/query?q=SELECT+1" },
  { request: "POST /db/query", body: SELECT },
  { request: "POST /db/request", body: SELECT },
  { request: "GET /db/sql?q=SELECT+1" },
  { request: "POST /db/sql", body: SELECT },
  { request: "GET /db/backup" },
  { request: "POST /db/load", body: "INSERT INTO probe VALUES(1);" },
  { request: "OPTIONS /db/query" },
  { request: "GET /v2" },
  { request: "GET /v3" },
  { request: "POST /v2/pipeline", body: PIPELINE },
  { request: "POST /v3/pipeline", body: PIPELINE },
  { request: "POST /v3/cursor", body: '{"batch":{"steps":[{"stmt":{"sql":"SELECT 1"}}]}}' },
  { request: "GET /v1" },
  { request: "POST /v1/execute", body: '{"stmt":{"sql":"SELECT 1"}}' },
  { request: "POST /v1/batch", body: '{"batch":{"steps":[{"stmt":{"sql":"SELECT 1"}}]}}' },
  { request: "GET /v3-protobuf" },
  { request: "POST /v3-protobuf/pipeline", body: "" },
  { request: "POST /v3-protobuf/cursor", body: "" },
  { request: "GET /health" },
  { request: "HEAD /health" },
  { request: "GET /version" },
  { request: "GET /dump" },
  { request: "GET /running-write" },
  { request: "DELETE /running-write?index=x" },
  { request: "GET /nodes?health" },
  { request: "GET /db/query?typed&q=SELECT+1" },
  { request: "POST /", body: '{"statements":["SELECT 1"]}' },
  { request: "POST /v3/pipeline?infinity", body: PIPELINE },
  { request: "GET /db/live?q=SELECT+1" },
  { request: "GET /db/changes" },
  { request: "GET /statements" },
  { request: "DELETE /statements" },
  { request: "HEAD /readyz" },
  { request: "GET /" },
  { request: "GET /console" },
  { request: "GET /console/" },
  { request: "HEAD /console/" },
  { request: "POST /boot", body: "not a database" },
  { request: "POST /snapshot" },
  { request: "POST /reap" },
  { request: "POST /history/flush" },
  { request: "GET /leader" },
  { request: "POST /leader", body: "{" },
  { request: "DELETE /remove", body: "{" },
  { request: "POST /time" },
  { request: "GET /licenses" },
  { request: "GET /metrics" },
  { request: "GET /status" },
  { request: "GET /nodes" },
  { request: "GET /readyz" },
  { request: "GET /debug/vars" },
  { request: "GET /debug/pprof" },
  { request: "GET /readyz?leader" },
  { request: "POST /v1/namespaces/a/create", body: "{}" },
  { request: "POST /v1/namespaces/a/fork/b", body: "{}" },
  { request: "POST /v1/namespaces/a/config", body: '{"max_db_size":"1GB"}' },
  { request: "GET /v1/namespaces/a/config" },
  { request: "GET /v1/namespaces/a/stats" },
  { request: "GET /v1/namespaces?after=a&limit=1" },
  { request: "DELETE /v1/namespaces/b" },
  { request: "POST /d/a/db/execute", body: '["CREATE TABLE probe(x)"]' },
  { request: "GET /d/a/db/query?q=SELECT+1" },
  { request: "GET /d/a/db/backup" },
  { request: "POST /d/a/v2/pipeline", body: PIPELINE },
  { request: "GET /d/a/console/" },
  { request: "GET /d/a/statements" },
  { request: "GET /v1/namespaces?sort=size" },
  { request: "GET /v1/namespaces?after_forks" },
  { request: "POST /v1/namespaces/a/config", body: '{"delete_protection":true}' },
  { request: "GET /db/backup?fmt=tar&partial" },
  { request: "POST /snapshot?purge" },
  { request: "GET /readyz?noleader&open" },
  { request: "GET /activity" },
  { request: "GET /console-session" },
  { request: "GET /db/query?errors=v2&q=SELECT+x" },
  { request: "POST /promote", body: "{" },
  { request: "POST /demote", body: "{" },
  { request: "POST /db/optimize" },
];

/** Returns the status of the response; redirects are not followed. */
export async function probeRoute(node: TestNode, { request, body }: RouteProbe): Promise<number> {
  const [method = "", target = ""] = request.split(" ");
  const response = await fetch(node.url + target, {
    method,
    redirect: "manual",
    ...(body === undefined ? {} : { body, headers: { "content-type": "application/json" } }),
  });
  const isEndless = /^\/db\/(live|changes)/.test(target);
  await (isEndless ? response.body?.cancel() : response.arrayBuffer());
  return response.status;
}
