/**
 * `dust bench`: its connection against a server that fragments responses, its load loop against a
 * failing server, and the whole command as a process.
 */
import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { setTimeout as delay } from "node:timers/promises";
import { BenchConnection } from "../../../src/cli/bench/bench_connection.ts";
import { runLoad } from "../../../src/cli/bench/bench_load.ts";
import { RequestGenerator } from "../../../src/cli/bench/bench_workload.ts";
import { WRITE } from "../../benchmarks/workloads.ts";
import { mustExecute, TestCluster, values } from "../../support/cluster.ts";
import { newDustCommand } from "../../support/process.ts";

const REQUEST = new TextEncoder().encode("POST / HTTP/1.1\r\nHost: x\r\n\r\n");

/** A server that responds to the first request with `parts`, one at a time, then closes. */
function pieces(parts: readonly string[]): { address: string; done: Promise<void> } {
  const listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const serve = async (): Promise<void> => {
    using connection = await listener.accept();
    await connection.read(new Uint8Array(1000));
    for (const part of parts) {
      await connection.write(new TextEncoder().encode(part));
      await new Promise((resolve) => setTimeout(resolve, 2));
    }
    listener.close();
  };
  return { address: `127.0.0.1:${listener.addr.port}`, done: serve() };
}

async function exchange(parts: readonly string[]): Promise<unknown> {
  const server = pieces(parts);
  const connection = await BenchConnection.open(server.address);
  try {
    return await connection.exchange(REQUEST);
  } finally {
    connection.close();
    await server.done;
  }
}

Deno.test("BenchConnection reads a response that arrives byte by byte", async () => {
  const text = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\nX: y\r\n\r\nhello";
  deepStrictEqual(await exchange([...text]), { status: 200, body: "hello" });
});

Deno.test("BenchConnection reads a chunked response split at any position", async () => {
  const text =
    "HTTP/1.1 503 No\r\ntransfer-encoding: chunked\r\n\r\n5\r\nhello\r\n6\r\n world\r\n0\r\n\r\n";
  deepStrictEqual(await exchange([text]), { status: 503, body: "hello world" });
  deepStrictEqual(await exchange([...text]), { status: 503, body: "hello world" });
});

Deno.test("BenchConnection reads a body that is larger than its buffer", async () => {
  const body = "x".repeat(200_000);
  const answer = await exchange([
    `HTTP/1.1 200 OK\r\ncontent-length: ${body.length}\r\n\r\n`,
    body,
  ]);
  deepStrictEqual(answer, { status: 200, body });
});

Deno.test("BenchConnection fails when the server closes, or never ends its header", async () => {
  await rejects(exchange(["HTTP/1.1 200 OK\r\nContent-Le"]), /closed by the server/);
  await rejects(exchange([`HTTP/1.1 200 OK\r\nX: ${"y".repeat(40_000)}`]), /too long/);
});

Deno.test("runLoad() counts successes, error responses and broken connections separately", async () => {
  let count = 0;
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    async (r) => {
      await r.text();
      count += 1;
      if (count % 10 === 1) return new Response('{"results":[{"error":"no such table"}]}');
      if (count % 10 === 2) return new Response("full", { status: 503 });
      return new Response('{"results":[{}]}');
    },
  );
  const address = `127.0.0.1:${server.addr.port}`;
  const body = new TextEncoder().encode(
    "POST / HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n[]",
  );
  const load = {
    clients: 3,
    seconds: 0.3,
    warmUpSeconds: 0,
    requests: () => ({ next: () => body }),
  };
  let result = await runLoad({ ...load, addresses: [address] });
  // A busy machine may stall for the whole run, so retry with a longer one.
  for (let seconds = 1; result.latencies.count <= 20 && seconds < 30; seconds *= 2) {
    count = 0;
    result = await runLoad({ ...load, seconds, addresses: [address] });
  }
  ok(result.latencies.count > 20, `count ${result.latencies.count}`);
  ok(result.errors > 0);
  strictEqual(result.firstError, '200 {"results":[{"error":"no such table"}]}');
  ok(result.latencies.max > 0 && result.seconds >= 0.3);
  const nobody = await runLoad({ ...load, addresses: ["127.0.0.1:1"] });
  strictEqual(nobody.latencies.count, 0);
  ok(/refused/.test(nobody.firstError), nobody.firstError);
});

/** Runs one client for 10 ms. */
function runBriefly({ addr }: { addr: Deno.NetAddr }, options = {}) {
  return runLoad({
    addresses: [`127.0.0.1:${addr.port}`],
    ...{ clients: 1, seconds: 0.01, warmUpSeconds: 0, ...options },
    requests: () => ({ next: () => REQUEST }),
  });
}

function serveSlowly(status: number, body: string) {
  return Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => delay(200, new Response(body, { status })),
  );
}

Deno.test("runLoad() measures a server whose response takes longer than the run", async () => {
  await using server = serveSlowly(200, '{"results":[{}]}');
  for (const warmUpSeconds of [0, 0.05]) {
    const { latencies, errors, seconds } = await runBriefly(server, { warmUpSeconds });
    deepStrictEqual([latencies.count, errors], [1, 0]);
    ok(latencies.max > 100e6 && seconds > 0.1, `${latencies.max} ns in ${seconds} s`);
  }
});

Deno.test("runLoad() counts a last request that fails, or gets no response", async () => {
  await using server = serveSlowly(503, "full");
  const failed = await runBriefly(server);
  deepStrictEqual([failed.errors, failed.firstError], [1, "503 full"]);
  using silent = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const hung = await runBriefly(silent, { timeoutMs: 100 });
  deepStrictEqual([hung.errors, hung.firstError], [1, "No response within 0.1 s"]);
});

Deno.test("dust bench prints one line of JSON, and its limits", async () => {
  const bodies: string[] = [];
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    async (r) => {
      if (bodies.length < 3) bodies.push(await r.text());
      else await r.text();
      return new Response('{"results":[{"last_insert_id":1,"rows_affected":1}]}');
    },
  );
  const folder = await Deno.makeTempDir({ prefix: "dust-bench-" });
  const args =
    `--mode bulk --batch 2 --clients 2 --seconds 1 --warm-up 0 --json --limits ${folder}`;
  const { code, stdout, stderr } = await runBench([
    "--",
    ...args.split(" "),
    "--addr",
    `127.0.0.1:${server.addr.port}`,
  ]);
  deepStrictEqual([...Deno.readDirSync(folder)], []);
  await Deno.remove(folder);
  strictEqual(stderr, "");
  strictEqual(code, 0);
  ok(
    bodies[0]?.includes("CREATE TABLE dust_bench") && bodies[1]?.includes("INSERT INTO dust_bench"),
  );
  const figures = JSON.parse(stdout);
  deepStrictEqual(
    [figures.mode, figures.clients, figures.batch, figures.errors],
    ["bulk", 2, 2, 0],
  );
  ok(figures.perSecond > 0 && Math.abs(figures.rowsPerSecond - 2 * figures.perSecond) <= 2);
  ok(figures.p50Ms <= figures.p90Ms && figures.p999Ms <= figures.maxMs);
  ok(figures.diskSyncsPerSecond > 0 && figures.bareServerPerSecond > 0);
});

Deno.test("dust bench --protocol hrana runs each mode, and counts a failed batch as an error", async () => {
  await using cluster = await TestCluster.start(1);
  const leader = await cluster.leader();
  const address = new URL(leader.node.url).host;
  const options = `--protocol hrana -c 2 -s 1 -w 0 --rows 10 --json --addr ${address}`;
  for (const mode of ["read", "range", "bulk", "write", "write --batch 3"]) {
    const { code, stdout } = await runBench(`${options} --mode ${mode}`.split(" "));
    deepStrictEqual([code, JSON.parse(stdout).firstError], [0, ""], mode);
  }
  strictEqual(await values(leader, "SELECT count(*) > 0, count(*) % 3 FROM dust_bench"), "[[1,0]]");
  await mustExecute(leader, ["DROP TABLE dust_bench"]);
  const { firstError, latencies } = await runLoad({
    ...{ addresses: [address], clients: 1, seconds: 1, warmUpSeconds: 0 },
    requests: (client) =>
      new RequestGenerator({
        workload: { ...WRITE, protocol: "hrana", batch: 3 },
        address,
        client,
      }),
  });
  ok(firstError.includes('"step_results"'), firstError);
  strictEqual(latencies.count, 0);
});

Deno.test("dust bench explains in one sentence why it cannot measure", async () => {
  const refused = await runBench(["--addr", "127.0.0.1:1"]);
  strictEqual(refused.code, 1);
  ok(/^fatal: .*refused/.test(refused.stderr), refused.stderr);
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => new Response(null, { status: 401 }),
  );
  const forbidden = await runBench(["--addr", `127.0.0.1:${server.addr.port}`]);
  strictEqual(forbidden.code, 1);
  ok(
    forbidden.stderr.endsWith(" requires credentials; use --user NAME:PASSWORD\n"),
    forbidden.stderr,
  );
  const wrong = await runBench(["--mode", "fast"]);
  strictEqual(wrong.code, 2);
  ok(wrong.stderr.startsWith("Flag -mode must be one of "), wrong.stderr);
});

Deno.test("dust bench takes the node and the database from their variables", async () => {
  const paths = new Set<string>();
  await using server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, (r) => {
    paths.add(new URL(r.url).pathname);
    return new Response(null, { status: 401 });
  });
  const address = `127.0.0.1:${server.addr.port}`;
  await runBench([], { DUST_HOST: address, DUST_DB: "acme" });
  await runBench(["--addr", address, "--db", "b"], { DUST_HOST: "127.0.0.1:1", DUST_DB: "c" });
  deepStrictEqual([...paths], ["/d/acme/db/execute", "/d/b/db/execute"]);
});

async function runBench(
  args: readonly string[],
  variables = {},
): Promise<{ code: number; stdout: string; stderr: string }> {
  const output = await newDustCommand({
    args: ["bench", ...args],
    stdin: "null",
    env: { NO_COLOR: "1", ...variables },
  }).output();
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
  return { code: output.code, stdout: text(output.stdout), stderr: text(output.stderr) };
}
