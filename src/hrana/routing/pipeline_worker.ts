/** The thread of large_pipelines.ts. It passes each database request to the main thread. */
import { LARGE_BODY_CHARACTERS } from "../../base/limits.ts";
import { encodeExecuteBody } from "../../command/parsing/execute_body.ts";
import {
  bodyLength,
  type DatabaseResponse,
  decodeBody,
  type ExecuteRequest,
  type QueryRequest,
} from "../../command/request.ts";
import type { DataPort } from "../../node/client_ports.ts";
import { DenoClock } from "../../os/deno_clock.ts";
import { DenoEntropy } from "../../os/deno_entropy.ts";
import { serveThread } from "../../os/deno_worker_thread.ts";
import { type Content, receiveContent, type StreamSource } from "../../os/thread_streams.ts";
import { SHAPE_CHARACTERS_MAX } from "../../sql_text/shape.ts";
import { catchProtocolError, type HranaError } from "../protocol/errors.ts";
import { readPipeline } from "../protocol/request.ts";
import { pipelineJson } from "../protocol/response.ts";
import { Caller, type CallerOptions } from "../stream/caller.ts";
import { runStateless, statelessHost, type StatelessOptions } from "./stateless_pipeline.ts";

interface Job extends CallerOptions, Pick<StatelessOptions, "bodyBytesMax" | "hasStrictQuotes"> {
  readonly id: number;
  readonly body: Uint8Array<ArrayBuffer>;
  readonly clusterId: Uint8Array;
  readonly featureLevel: number;
}

/** `id` is that of the job. */
export type DatabaseCall =
  | { readonly id: number; readonly kind: "execute"; readonly request: ExecuteRequest }
  | { readonly id: number; readonly kind: "query" | "request"; readonly request: QueryRequest };

export interface MainService extends StreamSource {
  send(call: DatabaseCall): Promise<{ readonly results: Content; readonly raftIndex: number }>;
}

export interface PipelineService {
  /** @returns the response's JSON; undefined as `runStateless` does. */
  run(job: Job): Promise<Uint8Array<ArrayBuffer> | HranaError | undefined>;
}

const main = serveThread<MainService, PipelineService>({
  service: { run: (job) => run(job).catch(catchProtocolError) },
});

async function run(job: Job): Promise<Uint8Array<ArrayBuffer> | undefined> {
  const { id, bodyBytesMax, hasStrictQuotes } = job;
  const response = await runStateless(readPipeline(decodeBody(job.body)), new Caller(job), {
    database: databaseOf(id),
    host: statelessHost(job),
    clock: new DenoClock(),
    entropy: new DenoEntropy(),
    nextId: () => id,
    bodyBytesMax,
    hasStrictQuotes,
  });
  return response && new TextEncoder().encode(pipelineJson(response));
}

function databaseOf(id: number): DataPort {
  const send = async (call: DatabaseCall): Promise<DatabaseResponse> => {
    const { results, raftIndex } = await main.call("send", call);
    return { results: receiveContent(main, results), raftIndex };
  };
  return {
    execute: (request) => send({ id, kind: "execute", request: encoded(request) }),
    query: (request) => send({ id, kind: "query", request }),
    request: (request) => send({ id, kind: "request", request }),
    // The main thread sees the client disconnect, and cancels the request itself.
    cancel: () => {},
  };
}

function encoded(request: ExecuteRequest): ExecuteRequest {
  const { body, transaction, timeoutMs, rows = false } = request;
  if (body.kind !== "parsed" || bodyLength(body) <= LARGE_BODY_CHARACTERS) return request;
  const payload = encodeExecuteBody({ body, transaction, rows, timeoutMs });
  const head = body.statements[0]?.sql.slice(0, SHAPE_CHARACTERS_MAX) ?? "";
  return { ...request, body: { kind: "encoded", payload, head } };
}
