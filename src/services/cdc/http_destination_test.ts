/**
 * Tests the requests sent to an endpoint, and the errors reported about it.
 */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import type { Fetch } from "../../base/os/fetch.ts";
import { HttpDestination } from "./http_destination.ts";

const NEVER = new AbortController().signal;

function open(endpoint: string, fetch = globalThis.fetch): HttpDestination {
  return new HttpDestination(endpoint, { timeoutMs: 30_000, fetch, foreignFetch: fetch });
}

Deno.test("HttpDestination.send() reports why the endpoint is unreachable, without secrets", async () => {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const { port } = listener.addr;
  listener.close();
  const destination = open(`http://me:hush@127.0.0.1:${port}/a(hush)/ü?token=hush`);
  strictEqual(destination.place, `http://127.0.0.1:${port}`);
  await rejects(destination.send("{}", NEVER), ({ message }: Error) => {
    match(message, /^error sending request: .*refused/i);
    return !message.includes("hush");
  });
});

Deno.test("HttpDestination.send() accepts status 200 and 202, and does not follow 302", async () => {
  const outcomes = [];
  for (const status of [200, 202, 204, 302, 500]) {
    const answer = (_: string, { redirect }: RequestInit): Promise<Response> => {
      strictEqual(redirect, "manual");
      return Promise.resolve(new Response(null, { status }));
    };
    const sent = open("http://host", answer as typeof fetch).send("{}", NEVER);
    outcomes.push(await sent.then(() => "", ({ message }: Error) => message));
  }
  const refusals = [204, 302, 500].map((status) => `Endpoint responded with status ${status}`);
  deepStrictEqual(outcomes, ["", "", ...refusals]);
});

Deno.test("HttpDestination.send() enforces its timeout", async () => {
  const answer = (_: string, { signal }: RequestInit): Promise<Response> =>
    new Promise((_, reject) =>
      signal?.addEventListener("abort", () => reject(signal.reason), { once: true })
    );
  const options = { timeoutMs: 200, fetch: answer as typeof fetch, foreignFetch: fetch };
  await rejects(new HttpDestination("http://host", options).send("{}", NEVER), /timeout/);
});

/** A destination whose servers redirect as `locations` says, and the requests that they get. */
function redirecting(
  endpoint: string,
  locations: Readonly<Record<string, string>>,
): { readonly destination: HttpDestination; readonly requests: string[] } {
  const requests: string[] = [];
  const fetchAs = (client: string): Fetch => (url, { method, headers, body }) => {
    const login = new Headers(headers).get("authorization") ?? "-";
    requests.push(`${client} ${method} ${url} ${login} ${body}`);
    const location = locations[url];
    const status = 307 + requests.length % 2;
    return Promise.resolve(new Response(null, location ? { status, headers: { location } } : {}));
  };
  const options = { timeoutMs: 30_000, fetch: fetchAs("own"), foreignFetch: fetchAs("foreign") };
  return { destination: new HttpDestination(endpoint, options), requests };
}

Deno.test("HttpDestination.send() follows 307 and 308, and sends no credentials after another origin", async () => {
  const { destination, requests } = redirecting("https://me:pw@a.test/1", {
    "https://a.test/1": "/2",
    "https://a.test/2": "https://a.test:8443/3",
    "https://a.test:8443/3": "https://a.test/4",
  });
  await destination.send("{}", NEVER);
  deepStrictEqual(requests, [
    `own POST https://a.test/1 Basic ${btoa("me:pw")} {}`,
    `own POST https://a.test/2 Basic ${btoa("me:pw")} {}`,
    "foreign POST https://a.test:8443/3 - {}",
    "foreign POST https://a.test/4 - {}",
  ]);
});

Deno.test("HttpDestination.send() fails on a loop of redirects, and on one that leaves TLS", async () => {
  for (
    const [location, reason, count] of [
      ["/", /more than 10 times/, 11],
      ["http://a.test/hush", /from HTTPS to http:\/\/a.test, which/, 1],
      ["file:///events", /without a valid Location/, 1],
    ] as const
  ) {
    const { destination, requests } = redirecting("https://a.test/", {
      "https://a.test/": location,
    });
    await rejects(destination.send("{}", NEVER), reason);
    strictEqual(requests.length, count);
  }
});
