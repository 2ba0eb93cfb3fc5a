/**
 * The response to libSQL's embedded replicas and offline sync. They copy pages from the server's
 * write-ahead log, and Dust replicates statements, so it has no such log to offer.
 */
import type { Exchange } from "../shared/exchange.ts";
import type { Responses } from "../response/responses.ts";

const MESSAGE = "Dust does not support embedded replicas: connect with the URL alone, without a " +
  "sync URL, or run a read replica with --local-reads beside the application";

const GRPC_UNIMPLEMENTED = "12";

/** Status 501, or its gRPC equivalent, which is the only form that a gRPC client shows. */
export function refuseReplica({ request }: Exchange, responses: Responses): Response {
  const contentType = request.headers.get("content-type") ?? "";
  if (!contentType.startsWith("application/grpc")) {
    return responses.error({ status: 501, message: MESSAGE });
  }
  const response = responses.empty({ status: 200, contentType });
  response.headers.append("grpc-status", GRPC_UNIMPLEMENTED);
  response.headers.append("grpc-message", MESSAGE);
  return response;
}
