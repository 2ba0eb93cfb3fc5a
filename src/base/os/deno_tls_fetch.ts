/**
 * A `fetch` with custom TLS settings, for etcd, Consul and CDC endpoints.
 */
import { abortableFetch } from "./deno_workarounds/deno_abortable_fetch.ts";
import type { Fetch } from "./fetch.ts";

const BODILESS_STATUSES: ReadonlySet<number> = new Set([204, 205, 304]);

/** Certificates and the key are PEM text. */
export interface TlsFetchOptions {
  /** The certificate authorities that verify the server. */
  readonly ca?: string;
  /** The client certificate; requires `key`. */
  readonly cert?: string;
  readonly key?: string;
  /** The name to verify the server's certificate against, instead of the URL's host. */
  readonly serverName?: string | undefined;
  /** Accept any server certificate. */
  readonly isUnverified?: boolean;
}

/**
 * Returns a `fetch` that uses `options`. With `serverName` or `isUnverified` it follows no
 * redirects, uses no proxy, and its responses carry only the status, `Location` and the body.
 */
export async function tlsFetch(options: TlsFetchOptions): Promise<Fetch> {
  const { ca, cert, key, serverName, isUnverified } = options;
  if (serverName !== undefined || isUnverified === true) return await nodeJsFetch(options);
  if (ca === undefined && cert === undefined) return abortableFetch;
  const client = Deno.createHttpClient({
    ...(ca === undefined ? {} : { caCerts: [ca] }),
    ...(cert === undefined || key === undefined ? {} : { cert, key }),
  });
  return (url, init) => abortableFetch(url, { ...init, client });
}

/**
 * Deno's HTTP client can neither override the server name nor skip verification; node:https can.
 */
async function nodeJsFetch(
  { serverName, isUnverified = false, ...pem }: TlsFetchOptions,
): Promise<Fetch> {
  const { Agent, request } = await import("node:https");
  const { Readable } = await import("node:stream");
  const name = serverName === undefined ? {} : { servername: serverName };
  const agent = new Agent({ ...pem, ...name, rejectUnauthorized: !isUnverified });
  return (url, { method, headers, body, signal }) =>
    new Promise((resolve, reject) => {
      const options = {
        agent,
        method: method ?? "GET",
        headers: Object.fromEntries(new Headers(headers)),
        ...(signal ? { signal } : {}),
      };
      const sent = request(url, options, (response) => {
        const status = response.statusCode ?? 0;
        const isEmpty = BODILESS_STATUSES.has(status);
        const content = isEmpty ? null : Readable.toWeb(response) as ReadableStream<Uint8Array>;
        const { location } = response.headers;
        resolve(new Response(content, { status, headers: location ? { location } : {} }));
        if (isEmpty) response.destroy();
      });
      sent.on("error", reject);
      sent.end(body);
    });
}
