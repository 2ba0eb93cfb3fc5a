/**
 * Posts a stream with a Content-Length, which `fetch` cannot do.
 *
 * Works around a defect of Deno 2.9.6: `Deno.serve` buffers a chunked body without limit while the
 * client is faster than the disk, and takes quadratic time for that (118 s for 313 MB).
 */
import { request as plainRequest } from "node:http";
import { request as secureRequest } from "node:https";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { type PemKind } from "../../base/pem.ts";
import { readPemSync } from "../../os/deno_pem_file.ts";
import type { ConnectionOptions } from "./connection_options.ts";

export interface SizedPost {
  readonly headers: Readonly<Record<string, string>>;
  readonly body: ReadableStream<Uint8Array>;
  readonly sizeBytes: number;
  readonly signal: AbortSignal;
}

/** Follows no redirect. @throws the signal's reason, or a `TypeError` like that of `fetch`. */
export function postSized(
  url: string,
  { headers, body, sizeBytes, signal }: SizedPost,
  { caFile, certificateFile, keyFile }: ConnectionOptions,
): Promise<Response> {
  const { promise, resolve, reject } = Promise.withResolvers<Response>();
  const isSecure = url.startsWith("https:");
  const pem = (path: string | undefined, kind: PemKind = "certificate"): string | undefined =>
    path && readPemSync(path, kind);
  const request = (isSecure ? secureRequest : plainRequest)(url, {
    ...{ method: "POST", agent: false, signal },
    ...{ ca: pem(caFile), cert: pem(certificateFile), key: pem(keyFile, "private key") },
    headers: { ...headers, "content-length": sizeBytes },
  });
  let isConnected = false;
  const fail = (error: Error): void => {
    const cause = isConnected ? error : new Error(`client error (Connect): ${error.message}`);
    reject(signal.aborted ? signal.reason : new TypeError("The request failed", { cause }));
    request.destroy();
  };
  request.on("error", fail);
  request.once("socket", (socket) => {
    socket.once(isSecure ? "secureConnect" : "connect", () => {
      isConnected = true;
      pipeline(Readable.from(body), request).catch(fail);
    });
  });
  request.once("response", (response) => {
    const { statusCode: status = 0, headers: { location } } = response;
    const chunks: Uint8Array<ArrayBuffer>[] = [];
    response.on("error", fail).on("data", (chunk) => chunks.push(chunk)).once("end", () => {
      const content = chunks.length === 0 ? null : new Blob(chunks);
      resolve(new Response(content, { status, headers: location ? { location } : {} }));
      // Stops the upload after an early refusal.
      request.destroy();
    });
  });
  return promise;
}
