/**
 * Calls one method of a gRPC service outside the cluster, such as etcd. Importing this file loads
 * grpc-js.
 *
 * Each call has its own connection, so the caller has nothing to close.
 */
import { Buffer } from "node:buffer";
import * as grpc from "@grpc/grpc-js";
import { channelCredentials, type ChannelTls } from "../tls/peer_credentials.ts";

const OPTIONS: grpc.ChannelOptions = {
  "grpc.use_local_subchannel_pool": 1,
  "grpc.enable_retries": 0,
  "grpc.enable_channelz": 0,
  "grpc.enable_http_proxy": 0,
  "grpc.service_config_disable_resolution": 1,
};

export interface GrpcServer {
  /** `host:port`, or the path of a Unix socket. */
  readonly address: string;
  readonly isSocket?: boolean;
  /** Undefined for plaintext. */
  readonly tls: ChannelTls | undefined;
}

export interface UnaryCall {
  /** `/package.Service/Method`. */
  readonly path: string;
  readonly request: Uint8Array;
  readonly metadata: Readonly<Record<string, string>>;
  readonly timeoutMs: number;
}

/** A call that did not end with the status OK. */
export class GrpcCallError extends Error {
  /** Whether the connection failed, or the server was unavailable or too slow. */
  readonly isUnavailable: boolean;

  constructor(address: string, cause: grpc.ServiceError) {
    super(`${address}: ${cause.details.replace(/ Resolution note: *$/, "")}`, { cause });
    this.isUnavailable = cause.code === grpc.status.UNAVAILABLE ||
      cause.code === grpc.status.DEADLINE_EXCEEDED;
  }
}

/** @returns the encoded response. @throws {GrpcCallError} */
export async function callUnary(
  { address, isSocket = false, tls }: GrpcServer,
  { path, request, metadata, timeoutMs }: UnaryCall,
): Promise<Uint8Array> {
  const credentials = channelCredentials(grpc, { tls, address });
  const client = new grpc.Client(`${isSocket ? "unix" : "dns"}:${address}`, credentials, OPTIONS);
  const headers = new grpc.Metadata();
  for (const [name, value] of Object.entries(metadata)) headers.set(name, value);
  try {
    return await new Promise((resolve, reject) => {
      client.makeUnaryRequest(
        path,
        (bytes: Uint8Array) => Buffer.from(bytes),
        (buffer: Buffer) => new Uint8Array(buffer),
        request,
        headers,
        { deadline: Date.now() + timeoutMs },
        (error, response) =>
          error ? reject(new GrpcCallError(address, error)) : resolve(response ?? new Uint8Array()),
      );
    });
  } finally {
    client.close();
  }
}
