/**
 * Sends the requests that `fetch` cannot: without certificate verification, or of a stream with a
 * Content-Length.
 *
 * Without the length, a node on an old system takes quadratic time for a large body
 * (os/deno_workarounds/deno_chunked_body.ts).
 */
import { Buffer } from "node:buffer";
import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { PemKind } from "../../base/formats/pem.ts";
import { readPemSync } from "../../base/os/deno_pem_file.ts";
import type { ConnectionOptions } from "./connection_options.ts";

export interface NodejsRequest {
  readonly method: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: ReadableStream<Uint8Array> | Uint8Array | string | null;
  /** The length of a stream. Without it the stream is chunked. */
  readonly sizeBytes: number | undefined;
  readonly signal: AbortSignal;
}

/** Follows no redirect. @throws the signal's reason, or a `TypeError` like that of `fetch`. */
export async function nodejsRequest(
  url: string,
  { method, headers, body, sizeBytes, signal }: NodejsRequest,
  { caFile, certificateFile, keyFile, isUnverified }: ConnectionOptions,
): Promise<Response> {
  const { promise, resolve, reject } = Promise.withResolvers<Response>();
  const isSecure = url.startsWith("https:");
  // A bundle would load static imports at every start.
  const { request: send } = await (isSecure ? import("node:https") : import("node:http"));
  const pem = (path: string | undefined, kind: PemKind = "certificate"): string | undefined =>
    path && readPemSync(path, kind);
  const isStream = body instanceof ReadableStream;
  const length = isStream ? sizeBytes : Buffer.byteLength(body ?? "");
  const request = send(url, {
    ...{ method, agent: false, signal, rejectUnauthorized: !isUnverified },
    ...{ ca: pem(caFile), cert: pem(certificateFile), key: pem(keyFile, "private key") },
    headers: { ...headers, ...(length === undefined ? {} : { "content-length": length }) },
  });
  let isConnected = false;
  const translate = (error: unknown): unknown =>
    signal.aborted ? signal.reason : new TypeError("The request failed", { cause: error });
  const fail = (error: Error): void => {
    reject(translate(isConnected ? error : new Error(`client error (Connect): ${error.message}`)));
    request.destroy();
  };
  request.on("error", fail);
  request.once("socket", (socket) => {
    socket.once(isSecure ? "secureConnect" : "connect", () => {
      isConnected = true;
      if (isStream) pipeline(Readable.from(body), request).catch(fail);
      else request.end(body ?? undefined);
    });
  });
  async function* contentOf(response: IncomingMessage): AsyncGenerator<Uint8Array> {
    try {
      yield* response;
    } catch (error) {
      throw translate(error);
    } finally {
      // Stops the upload after an early refusal.
      request.destroy();
    }
  }
  request.once("response", (response) => {
    const { statusCode: status = 0 } = response;
    const fields = Object.entries(response.headers).map(([name, value]) => [name, String(value)]);
    const isEmpty = status === 204 || status === 304;
    if (isEmpty) request.destroy();
    const content = isEmpty ? null : ReadableStream.from(contentOf(response));
    resolve(new Response(content, { status, headers: Object.fromEntries(fields) }));
  });
  return await promise;
}
