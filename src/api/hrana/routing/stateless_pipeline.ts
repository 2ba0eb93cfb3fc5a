/** Runs a pipeline that needs nothing but its baton, and so can run on any thread of any node. */
import { isCode } from "../../../base/errors/errors.ts";
import type { StreamsPort } from "../../../node/ports/clients.ts";
import { type Pipeline, readRequest, readRequests } from "../protocol/request.ts";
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
  if (baton.kind !== "stateless" || !await staysStateless(pipeline, caller)) return undefined;
  const stream = new HranaStream(options, baton.connection);
  stream.isNew = pipeline.baton === undefined;
  stream.lockWaitMs = pipeline.lockWaitMs;
  const results: StreamResult[] = [];
  for (const request of readRequests(pipeline)) {
    caller.requestAt = results.length;
    results.push(await stream.handle(await stream.read(request), caller));
  }
  if (stream.isClosed) return { baton: undefined, results };
  return { baton: statelessBaton(stream.connection, options.host, options.entropy), results };
}

async function staysStateless(pipeline: Pipeline, caller: Caller): Promise<boolean> {
  const texts = new Map<number, string>();
  let mayHaveLost = false;
  try {
    for (const each of readRequests(pipeline)) {
      const request = await readRequest(each, texts);
      if (request.type === "close") return true;
      if (mayHaveLost) return false;
      // Even a complete transaction is lost if it fails, and no step rolls it back.
      mayHaveLost = caller.isBeforeHrana3 && "steps" in request &&
        request.steps.some(({ stmt }) => transactionControlOf(stmt.sql) === "begin");
      if (request.type === "store_sql") texts.set(request.sqlId, request.sql);
      else if (await mayBeginTransaction(request)) return false;
    }
    return texts.size === 0 && !mayHaveLost;
  } catch (error) {
    // The requests before a malformed one run, and then the stream is closed with this error.
    if (isCode(error, "bad_request")) return true;
    throw error;
  }
}
