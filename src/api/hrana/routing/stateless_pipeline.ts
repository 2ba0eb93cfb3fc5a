/** Runs a pipeline that needs nothing but its baton, and so can run on any thread of any node. */
import type { StreamsPort } from "../../../node/ports/clients.ts";
import { type Pipeline, readRequests, type StreamRequest } from "../protocol/request.ts";
import type { PipelineResponse, StreamResult } from "../protocol/response.ts";
import { mayBeginTransaction } from "../stream/batch.ts";
import type { Caller } from "../stream/caller.ts";
import type { ConnectionOptions } from "../stream/connection.ts";
import { transactionControlOf } from "../stream/control.ts";
import { HranaStream } from "../stream/stream.ts";
import { parseBaton, statelessBaton } from "./baton.ts";

/**
 * @returns undefined, before anything has run, if a node holds the stream or would have to.
 * @throws as `Pipelines.run`
 */
export async function runStateless(
  pipeline: Pipeline,
  caller: Caller,
  options: ConnectionOptions & { readonly host: Pick<StreamsPort, "clusterId"> },
): Promise<PipelineResponse | undefined> {
  if (pipeline.abandons === true) return undefined;
  const baton = parseBaton(pipeline.baton, options.host);
  if (baton.kind !== "stateless") return undefined;
  const requests = await readRequests(pipeline);
  if (!await staysStateless(requests, caller)) return undefined;
  caller.onRequests({ requests, firstAt: 0, isInTransaction: false });
  const stream = new HranaStream(options, baton.connection);
  stream.isNew = pipeline.baton === undefined;
  stream.lockWaitMs = pipeline.lockWaitMs;
  const results: StreamResult[] = [];
  for (const request of requests) {
    caller.requestAt = results.length;
    results.push(await stream.handle(request, caller));
  }
  if (stream.isClosed) return { baton: undefined, results };
  return { baton: statelessBaton(stream.connection, options.host, options.entropy), results };
}

async function staysStateless(
  requests: readonly StreamRequest[],
  caller: Caller,
): Promise<boolean> {
  let [hasTexts, mayHaveLost] = [false, false];
  for (const request of requests) {
    if (request.type === "close" || request.type === "invalid") return true;
    if (mayHaveLost || await mayBeginTransaction(request)) return false;
    // Even a complete transaction is lost if it fails, and no step rolls it back.
    mayHaveLost = caller.isBeforeHrana3 && "steps" in request &&
      request.steps.some(({ stmt }) => transactionControlOf(stmt.sql) === "begin");
    hasTexts ||= request.type === "store_sql";
  }
  return !hasTexts && !mayHaveLost;
}
