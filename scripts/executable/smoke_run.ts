/**
 * Starts a newly built executable as a node and queries it. A build tool's success does not show that
 * the Workers, the console and the SQLite library are in the file.
 */
import { dirname } from "node:path";
import { messageOf } from "../../src/base/errors.ts";
import { bypassProxyForLoopback } from "../../src/os/deno_proxy.ts";
import { BuildError } from "./parts.ts";

const RUN_MS_MAX = 120_000;
const POLL_MS = 50;
const JSON_TYPE = { "content-type": "application/json" };

/** A reader thread, not the main thread, parses a body of this size. */
const LARGE_TEXT = "x".repeat(100_000);

/** Each needs another part of the executable. */
const REQUESTS: readonly { path: string; body?: unknown; expected: RegExp }[] = [
  { path: "/db/execute", body: ["CREATE TABLE t AS SELECT 42 AS x"], expected: /^(?!.*"error")/ },
  {
    path: "/db/query",
    body: [["SELECT x, length(?) FROM t", LARGE_TEXT]],
    expected: /"values":\[\[42,100000\]\]/,
  },
  { path: "/db/backup", expected: /^SQLite format 3/ },
  { path: "/console/", expected: /<html/ },
];

/**
 * The node writes only to a temporary directory, and to the executable's own.
 * @throws {BuildError} with the node's output, unless it serves and then stops cleanly.
 */
export async function smokeRun(executable: string): Promise<void> {
  bypassProxyForLoopback();
  const folder = await Deno.makeTempDir({ prefix: "dust-build-" });
  try {
    const [http, raft] = freeAddresses();
    const node = spawn(executable, [
      ...["serve", "--http-addr", http, "--raft-addr", raft],
      ...["--ram-dir", folder, `${folder}/data`],
    ]);
    await check(node, `http://${http}`);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

function freeAddresses(): readonly [string, string] {
  using http = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  using raft = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  return [`127.0.0.1:${http.addr.port}`, `127.0.0.1:${raft.addr.port}`];
}

function spawn(executable: string, args: string[]): Deno.ChildProcess {
  // The user's settings could make this node join a real cluster, or hide a missing library.
  const inherited = Object.entries(Deno.env.toObject())
    .filter(([name]) => !/^(DUST_|NOTIFY_SOCKET$)/.test(name));
  const cwd = dirname(executable);
  try {
    return new Deno.Command(executable, {
      ...{ args, cwd, stdin: "null", stdout: "null", stderr: "piped", clearEnv: true },
      env: { ...Object.fromEntries(inherited), TMPDIR: cwd, NO_COLOR: "1" },
    }).spawn();
  } catch (error) {
    throw new BuildError(`what was built does not start: ${messageOf(error)}`);
  }
}

async function check(node: Deno.ChildProcess, url: string): Promise<void> {
  const exit = new AbortController();
  const output = node.output().finally(() => exit.abort(new Error("it has exited")));
  const kill = (signal: Deno.Signal): void => void (exit.signal.aborted || node.kill(signal));
  const timer = setTimeout(() => kill("SIGKILL"), RUN_MS_MAX);
  const [served] = await Promise.allSettled([query(url, exit.signal)]);
  kill("SIGTERM");
  const { code, stderr } = await output;
  clearTimeout(timer);
  if (served.status === "fulfilled" && code === 0) return;
  const reason = served.status === "rejected" ? messageOf(served.reason) : "its stop failed";
  const log = new TextDecoder().decode(stderr);
  throw new BuildError(`what was built does not work: ${reason} (status ${code})\n${log}`.trim());
}

async function query(url: string, signal: AbortSignal): Promise<void> {
  const send = async (path: string, body?: unknown): Promise<{ ok: boolean; text: string }> => {
    const post = body === undefined ? {} : { method: "POST", body: JSON.stringify(body) };
    const response = await fetch(url + path, { ...post, headers: JSON_TYPE, signal });
    return { ok: response.ok, text: await response.text() };
  };
  for (;; await new Promise((resolve) => setTimeout(resolve, POLL_MS))) {
    try {
      if ((await send("/readyz")).ok) break;
    } catch (error) {
      // The node is not listening yet.
      if (!(error instanceof TypeError)) throw error;
    }
  }
  for (const { path, body, expected } of REQUESTS) {
    const { ok, text } = await send(path, body);
    if (!ok || !expected.test(text)) throw new Error(`${path} returned ${text.slice(0, 200)}`);
  }
}
