/**
 * Protects the node from malicious web pages, in a browser on this machine or in the browser of an
 * authorized user.
 *
 * Cross-site request forgery (CSRF): a browser sends a POST on behalf of any page, even to
 * localhost, and attaches the password that its user entered earlier. The page cannot read the
 * response, but the write would be applied. Browsers identify the page in headers that the page
 * cannot change; other clients do not send those headers.
 *
 * DNS rebinding: a page's owner temporarily resolves its host name to this node's address. The browser
 * then treats this node as the page's own server, so the page can also read responses. It sends no
 * stored password to that name, so only what is open to all clients is at risk.
 */
import type { ClientRequest } from "../shared/exchange.ts";

const IP_ADDRESS = /^(\d{1,3}(\.\d{1,3}){3}|\[[\da-f:.%]+\]|)$/;

/**
 * Whether `host` is safe from DNS rebinding. `ownHosts` are this node's names, in lower case. One with
 * a leading dot stands for all names that end with it.
 */
export function isOwnName(host: string, ownHosts: readonly string[]): boolean {
  const name = host.replace(/\.?(:\d*)?$/, "").toLowerCase();
  return IP_ADDRESS.test(name) || /(^|\.)localhost$/.test(name) ||
    ownHosts.some((own) => own.startsWith(".") ? name.endsWith(own) : name === own);
}

/**
 * Whether a request to a host other than `localhost` may come from a browser. Every browser sends
 * `Accept-Language`, which a page can change but not remove. So does `fetch` in Node and Deno, but it
 * also sends `Sec-Fetch-Mode` or accepts Brotli. Browsers do those only over HTTPS, where rebinding
 * fails the certificate check, and a page cannot add either header.
 */
export function isFromBrowser({ headers }: ClientRequest): boolean {
  return headers.has("accept-language") && !headers.has("sec-fetch-mode") &&
    !/\bbr\b/.test(headers.get("accept-encoding") ?? "");
}

/**
 * Whether a request that can write, which is a WebSocket handshake or any method but GET, comes
 * from a page whose origin is not this node or `allowOrigin`. `*` is no origin.
 */
export function isCrossOrigin(request: ClientRequest, allowOrigin: string | undefined): boolean {
  if (request.method === "GET" && !request.headers.has("upgrade")) return false;
  const origin = request.headers.get("origin");
  if (origin === null || origin === allowOrigin) return false;
  // Behind a proxy, only the browser knows whether the origins match. It sends this header only
  // over HTTPS and to localhost.
  const site = request.headers.get("sec-fetch-site");
  if (site !== null) return site !== "same-origin";
  return URL.parse(origin)?.host !== URL.parse(request.url)?.host;
}
