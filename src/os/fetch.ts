/**
 * The port for outgoing HTTP requests.
 */

/** The global `fetch`, or one with TLS settings (deno_tls_fetch.ts). */
export type Fetch = (url: string, init: RequestInit) => Promise<Response>;
