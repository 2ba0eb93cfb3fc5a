/**
 * Requests over TLS that are told what the runtime's own `fetch` cannot be: for which name the server's certificate has to
 * be, or that any will do. Of an answer there is only the status: nobody reads the rest.
 */
import { Agent, type AgentOptions, request } from "node:https";
import type { Fetch } from "../discovery/shared_key.ts";

/** With certificates and names as Node's `tls` has them. It follows no redirects. */
export function httpsFetch(tls: AgentOptions): Fetch {
  const agent = new Agent(tls);
  return (url, { method, headers, body, signal }) =>
    new Promise((resolve, reject) => {
      const options = {
        agent,
        method: method ?? "GET",
        headers: Object.fromEntries(new Headers(headers)),
        ...(signal ? { signal } : {}),
      };
      const sent = request(url, options, (answer) => {
        resolve(new Response(null, { status: answer.statusCode ?? 0 }));
        answer.destroy();
      });
      sent.on("error", reject);
      sent.end(body);
    });
}
