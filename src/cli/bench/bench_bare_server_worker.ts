/**
 * Worker entry point: the bare HTTP server that `dust bench --limits` uses as a baseline. It reads
 * each body and returns a constant. It posts its port once it listens, and runs until `terminate`.
 */

/** The part of a dedicated Worker's global scope that is used. */
interface WorkerScope {
  postMessage(message: number): void;
}

const RESPONSE_BODY = '{"results":[{"last_insert_id":1,"rows_affected":1}]}';
const HEADERS = { "content-type": "application/json; charset=utf-8" };

// TypeScript checks this file against the main thread's globals.
const scope = globalThis as unknown as WorkerScope;

Deno.serve({
  hostname: "127.0.0.1",
  port: 0,
  onListen: ({ port }) => scope.postMessage(port),
}, async (request) => {
  await request.text();
  return new Response(RESPONSE_BODY, { headers: HEADERS });
});
