/**
 * Protection against web pages in browsers on this machine, or of people who may use this node.
 *
 * Cross-site requests (CSRF): a browser sends a POST for any page, also to localhost, and adds the password that its user
 * once typed in. The page cannot read the answer, but the write would have happened. Browsers name the page in headers that
 * it cannot change; other clients do not send these headers.
 *
 * DNS rebinding: a page's owner lets its name mean 127.0.0.1 for a while. Then the browser takes this node for the page's
 * own server, and the page may read the answers, too.
 */
import type { ClientRequest } from "../exchange.ts";

const IP_ADDRESS = /^(\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.%]+\]|)$/;

/** Whether the `host` of a request cannot be a page's name: `ownHosts` are this node's, in lower case. */
export function isOwnName(host: string, ownHosts: readonly string[]): boolean {
  const name = host.replace(/:\d*$/, "").toLowerCase();
  return IP_ADDRESS.test(name) || /(^|\.)localhost$/.test(name) || ownHosts.includes(name);
}

/**
 * Whether a browser may have sent it under a name that is not `localhost`: all of them say their languages. So do programs
 * that run in Node or Deno, but those also send what browsers keep for HTTPS, where a foreign page fails at the certificate:
 * `Sec-Fetch-Mode`, or the wish for Brotli. No page can add either.
 */
export function isOfBrowser({ headers }: ClientRequest): boolean {
  return headers.has("accept-language") && !headers.has("sec-fetch-mode") &&
    !/\bbr\b/.test(headers.get("accept-encoding") ?? "");
}

/** Whether a request may change something and comes from a page that is neither this node's nor of `allowOrigin`. */
export function isOfForeignPage(request: ClientRequest, allowOrigin: string | undefined): boolean {
  if (request.method === "GET") return false;
  const origin = request.headers.get("origin");
  if (origin === null || allowOrigin === "*" || origin === allowOrigin) return false;
  // Behind a proxy only the browser knows. It sends this header to HTTPS and localhost alone.
  const site = request.headers.get("sec-fetch-site");
  if (site !== null) return site !== "same-origin";
  return URL.parse(origin)?.host !== URL.parse(request.url)?.host;
}
