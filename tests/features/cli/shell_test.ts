/**
 * `dust shell` as a process, as scripts use it: lines on standard input, against small mock HTTP
 * servers. Only the test that needs a large file uses a real node here. Other tests against real
 * nodes are tests/lint/readme_test.ts and rqlite's own.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import {
  makeTestCertificate,
  type TestCertificate,
} from "../../../src/base/os/testing/test_certificate.ts";
import { Connection } from "../../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { query } from "../limits/client.ts";
import { homeVariables } from "../../support/home.ts";
import { dustCommand, freePort, newDustCommand, startNode } from "../../support/process.ts";

const TABLE = '{"results":[{"columns":["1"],"types":["integer"],"values":[[1]]}]}';

const TERMINAL_MS_MAX = 60_000;

interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

function spawnShell(
  args: readonly string[],
  environment: Record<string, string> = {},
): Deno.ChildProcess {
  return newDustCommand({
    args: ["shell", ...args],
    stdin: "piped",
    stdout: "piped",
    stderr: "piped",
    env: { NO_COLOR: "1", DUST_HOST: "", RQLITE_HOST: "", ...environment },
  }).spawn();
}

async function sendLines(child: Deno.ChildProcess, lines: readonly string[]): Promise<void> {
  const writer = child.stdin.getWriter();
  await writer.write(new TextEncoder().encode(lines.join("\n")));
  await writer.close();
}

/** Runs the shell with `lines` on its standard input. */
async function runShell(
  args: readonly string[],
  lines: readonly string[],
  environment: Record<string, string> = {},
): Promise<Outcome> {
  const child = spawnShell(args, environment);
  await sendLines(child, lines);
  const { code, stdout, stderr } = await child.output();
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
  return { code, stdout: text(stdout), stderr: text(stderr) };
}

interface TestServer extends AsyncDisposable {
  readonly port: string;
  readonly requests: string[];
}

/** Starts a mock node that handles every request except /status with `respond`. */
function startServer(respond: (request: Request) => Response | Promise<Response>): TestServer {
  const requests: string[] = [];
  const server = Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, (request) => {
    const path = new URL(request.url).pathname;
    requests.push(`${request.method} ${path}`);
    return path.endsWith("/status") ? new Response("{}") : respond(request);
  });
  return {
    port: String(server.addr.port),
    requests,
    [Symbol.asyncDispose]: async () => await server.shutdown(),
  };
}

/** Starts a mock node that responds to everything with a table and records the request bodies. */
function startListener(bodies: string[]): TestServer {
  return startServer(async (request) => {
    bodies.push(await request.text());
    return new Response(TABLE);
  });
}

Deno.test("dust shell exits silently when its output pipe is closed, as by head", async () => {
  await using server = startServer(() => new Response(TABLE));
  const child = spawnShell(["--port", server.port]);
  await child.stdout.cancel();
  await sendLines(child, ["SELECT 1", "SELECT 1"]);
  const [{ code }, stderr] = await Promise.all([child.status, new Response(child.stderr).text()]);
  deepStrictEqual([code, stderr], [141, ""]);
});

Deno.test("dust shell runs the lines of a pipe in order and exits with 0", async () => {
  await using server = startServer(() => new Response(TABLE));
  const { code, stdout, stderr } = await runShell(
    ["--port", server.port],
    [".help", ".mode csv", "SELECT 1", ".mode line", "SELECT 1"],
  );
  strictEqual(stderr, "");
  strictEqual(code, 0);
  ok(stdout.includes("Show"));
  ok(stdout.endsWith("1\n1\n1 = 1\n"), stdout);
});

Deno.test("dust shell does not resend a write whose connection closes before the response", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  let writes = 0;
  const serve = async (connection: Deno.Conn): Promise<void> => {
    const buffer = new Uint8Array(65_536);
    for (;;) {
      const count = await connection.read(buffer);
      if (count === null) return connection.close();
      const isWrite = new TextDecoder().decode(buffer.subarray(0, count)).startsWith("POST");
      writes += isWrite ? 1 : 0;
      // Respond to the first write, so that the shell has a keep-alive connection.
      if (isWrite && writes > 1) return connection.close();
      const text = isWrite ? TABLE : "{}";
      const head = `HTTP/1.1 200 OK\r\ncontent-length: ${text.length}\r\n\r\n`;
      await connection.write(new TextEncoder().encode(head + text));
    }
  };
  const accepting = (async () => {
    const open: Promise<void>[] = [];
    try {
      for await (const connection of listener) open.push(serve(connection));
    } catch (error) {
      // Closed at the end of the test.
      if (!(error instanceof Deno.errors.BadResource)) throw error;
    }
    await Promise.allSettled(open);
  })();
  const port = String((listener.addr as Deno.NetAddr).port);
  const { stdout } = await runShell(["-p", port], ["SELECT 1", "SELECT 2"]);
  strictEqual(writes, 2);
  match(stdout, /may still take effect/);
  listener.close();
  await accepting;
});

Deno.test("dust shell waits for a WHERE clause from a slow pipe, and executes at a semicolon", async () => {
  const bodies: string[] = [];
  await using server = startListener(bodies);
  const child = spawnShell(["-p", server.port]);
  const [writer, reader] = [child.stdin.getWriter(), child.stdout.getReader()];
  await writer.write(new TextEncoder().encode("SELECT 1;\nDELETE FROM t\n"));
  // The pipe stays open: a program may wait for this output before it writes more.
  ok((await reader.read()).value);
  await new Promise((resolve) => setTimeout(resolve, 500));
  await writer.write(new TextEncoder().encode("WHERE a = 1\nSELECT 2"));
  await writer.close();
  reader.releaseLock();
  strictEqual((await child.output()).code, 0);
  deepStrictEqual(bodies, ['["SELECT 1;"]', '["DELETE FROM t\\nWHERE a = 1"]', '["SELECT 2"]']);
});

Deno.test("dust shell does not wait for more input after a semicolon and a comment, or after quit", async () => {
  const bodies: string[] = [];
  await using server = startListener(bodies);
  const child = spawnShell(["-p", server.port]);
  const [writer, reader] = [child.stdin.getWriter(), child.stdout.getReader()];
  const limit = setTimeout(() => child.kill("SIGKILL"), TERMINAL_MS_MAX);
  const lines = ["SELECT 1; -- one", "SELECT 2; /* two */", "SELECT 'a--b';"];
  for (const line of lines) {
    await writer.write(new TextEncoder().encode(`${line}\n`));
    ok((await reader.read()).value, line);
  }
  await writer.write(new TextEncoder().encode("quit\n"));
  reader.releaseLock();
  strictEqual((await child.output()).code, 0);
  clearTimeout(limit);
  await writer.close();
  deepStrictEqual(bodies, lines.map((line) => JSON.stringify([line])));
});

Deno.test("dust shell stops a piped script at the first failing line, and exits with 1", async () => {
  using folder = new TemporaryFolder();
  const file = folder.file("script.sql");
  Deno.writeTextFileSync(file, "SELECT wrong;\nSELECT 2;\n");
  const cases = [
    { lines: ["SELECT 1;", "SELECT 2;"], code: 0, sentCount: 2 },
    { lines: ["SELECT wrong;", "SELECT 2;"], code: 1, sentCount: 1 },
    { lines: [`.read ${file}`, "SELECT 3;"], code: 1, sentCount: 1 },
    { lines: [".nonsense", "SELECT 2;"], code: 1, sentCount: 0 },
    { lines: ["COMMIT;", "SELECT 2;"], code: 1, sentCount: 0 },
    { lines: ["SELECT 'no end"], code: 1, sentCount: 0 },
  ];
  for (const { lines, ...expected } of cases) {
    await using server = startServer(async (request) => {
      const isWrong = (await request.text()).includes("wrong");
      return new Response(isWrong ? '{"results":[{"error":"no such column"}]}' : TABLE);
    });
    const { code } = await runShell(["-p", server.port], lines);
    const sentCount = server.requests.filter((each) => each.startsWith("POST")).length;
    deepStrictEqual({ code, sentCount }, expected, lines.join());
  }
});

Deno.test("dust shell runs nothing of a script after a failed copy, unless it has --bail=false", async () => {
  await using node = await startNode();
  using folder = new TemporaryFolder();
  const port = new URL(node.url).port;
  const script = ["INSERT INTO kopy SELECT * FROM t;", "DROP TABLE t;"];
  const hasTable = async () =>
    (await query(node.url, ["SELECT name FROM sqlite_schema"])).includes('[["t"]]');
  await runShell(["-p", port], ["CREATE TABLE t(a);"]);
  deepStrictEqual([(await runShell(["-p", port], script)).code, await hasTable()], [1, true]);
  Deno.writeTextFileSync(folder.file("move.sql"), script.join("\n"));
  const text = await typeAt(port, `.read ${folder.file("move.sql")}\rSELECT 40 + 2;\rexit\r`);
  match(text, /move\.sql was stopped at line 1[^]*\| 42 /);
  ok(await hasTable());
  const { code } = await runShell(["-p", port, "--bail=false"], script);
  deepStrictEqual([code, await hasTable()], [1, false]);
});

Deno.test("dust shell creates files that only their owner can read", async () => {
  await using node = await startNode();
  using folder = new TemporaryFolder();
  const commands = [
    ".backup @",
    ".dump @",
    ".export @.csv t",
    ".once @",
    ".output @",
    ".sysdump @",
  ];
  const lines = commands.map((command, at) => command.replace("@", folder.file(`${at}`)));
  const { code, stdout } = await runShell(["-H", node.url], ["CREATE TABLE t(a);", ...lines]);
  strictEqual(code, 0, stdout);
  const modes = [...Deno.readDirSync(folder.path)]
    .map(({ name }) => (Deno.statSync(folder.file(name)).mode ?? 0) & 0o777);
  deepStrictEqual(modes, commands.map(() => 0o600));
});

/** Runs the shell in a narrow pseudo-terminal and types the next of `inputs` at each prompt. */
function typeAt(port: string, ...inputs: string[]): Promise<string> {
  return typeWith({ port, columns: 30 }, ...inputs);
}

/** Like `typeAt`. A line that wraps redraws the prompt, so the next input is typed ahead. */
async function typeWith(
  { port, columns, redirect = "" }: {
    readonly port: string;
    readonly columns: number;
    readonly redirect?: string;
  },
  ...inputs: string[]
): Promise<string> {
  const shell = `${dustCommand().join(" ")} shell -p ${port} ${redirect}`;
  using home = new TemporaryFolder();
  const child = new Deno.Command("script", {
    // A process suspended by Ctrl-Z resumes immediately.
    args: [
      ...["--quiet", "--return", "--command"],
      `bash --norc -ic "stty cols ${columns}; ${shell}; while fg; do :; done"`,
      "/dev/null",
    ],
    stdin: "piped",
    stdout: "piped",
    env: { ...homeVariables(home.path), TERM: "xterm" },
  }).spawn();
  // A shell that has stopped reading input would never exit.
  const limit = setTimeout(() => child.kill("SIGKILL"), TERMINAL_MS_MAX);
  const writer = child.stdin.getWriter();
  let all = "";
  let text = "";
  for await (const piece of child.stdout.pipeThrough(new TextDecoderStream())) {
    all += piece;
    text += piece;
    if (!/> |running for/.test(text)) continue;
    const input = inputs.shift();
    if (input === undefined) continue;
    text = "";
    await writer.write(new TextEncoder().encode(input));
    if (inputs.length === 0) await writer.close();
  }
  const { signal } = await child.status;
  clearTimeout(limit);
  const progress = `${inputs.length} inputs were not typed, and it printed ${JSON.stringify(all)}`;
  ok(signal === null, `The shell still ran after ${TERMINAL_MS_MAX} ms; ${progress}`);
  ok(inputs.length === 0, `The shell exited early; ${progress}`);
  return all;
}

Deno.test("dust shell at a terminal runs every line that is pasted", async () => {
  const bodies: string[] = [];
  await using server = startListener(bodies);
  await typeAt(server.port, "INSERT 1;\nINSERT 2;\nINSERT 3;\nexit\n");
  deepStrictEqual(bodies, ['["INSERT 1;"]', '["INSERT 2;"]', '["INSERT 3;"]']);
});

Deno.test("dust shell at a terminal runs a statement only at its semicolon", async () => {
  const bodies: string[] = [];
  await using server = startListener(bodies);
  const statements = [
    "UPDATE t SET name='z'\nWHERE id=1;",
    "DELETE FROM t\n\nWHERE a\nAND b\n;",
    "WITH u AS (SELECT 1) DELETE FROM t\nWHERE a IN u;",
    "INSERT INTO t SELECT * FROM u\nWHERE a;",
    "SELECT 1; DELETE FROM t\nWHERE a;",
    "SELECT a\nFROM t\n\nWHERE b;",
    // This one runs when the next command begins.
    "SELECT 2",
  ];
  const lines = statements.flatMap((sql) => sql.split("\n")).map((line) => `${line}\r`);
  await typeWith({ port: server.port, columns: 200 }, ...lines, "exit\r");
  const sent = statements.flatMap((sql) => sql.split(/(?<=;) /));
  deepStrictEqual(bodies, sent.map((sql) => JSON.stringify([sql])));
});

Deno.test("dust shell at a terminal discards an unfinished write at Ctrl-C and Ctrl-D", async () => {
  const bodies: string[] = [];
  await using server = startListener(bodies);
  const typed = ["DELETE FROM a\r", "\x03", ";\r"];
  const pasted = ["DELETE FROM b\r\x03;\r", "DELETE FROM c\rSELECT 1\r\x03"];
  const text = await typeAt(server.port, ...typed, ...pasted, "DELETE FROM d\r\x04");
  deepStrictEqual(bodies.filter((body) => body.includes("DELETE")), []);
  match(text, /nothing was run from this line on: DELETE FROM d[^]*bye~/);
});

Deno.test("dust shell discards an unfinished write at Ctrl-D when only its input is a terminal", async () => {
  const bodies: string[] = [];
  await using server = startListener(bodies);
  // The echo is the prompt that typeWith() waits for: the shell prints none into a pipe.
  const text = await typeWith(
    { port: server.port, columns: 200, redirect: "| (echo 'ready> '; cat)" },
    "DELETE FROM t\nWHERE a;\nDELETE FROM u\n\x04",
  );
  deepStrictEqual(bodies, ['["DELETE FROM t\\nWHERE a;"]']);
  match(text, /nothing was run from this line on: DELETE FROM u/);
});

Deno.test("dust shell needs no semicolons in a pipe, nor in a file read at a terminal", async () => {
  const bodies: string[] = [];
  await using server = startListener(bodies);
  const lines = ["CREATE TABLE t(a)", "UPDATE t SET a = 1", "DELETE FROM t"];
  strictEqual((await runShell(["-p", server.port], lines)).code, 0);
  using folder = new TemporaryFolder();
  Deno.writeTextFileSync(folder.file("script.sql"), lines.join("\n"));
  await typeAt(server.port, `.read ${folder.file("script.sql")}\rexit\r`);
  deepStrictEqual(bodies, [...lines, ...lines].map((sql) => JSON.stringify([sql])));
});

Deno.test("dust shell resumes after Ctrl-Z", async () => {
  await using server = startServer(() => new Response(TABLE));
  match(await typeAt(server.port, "\x1a", "SELECT 1;\nexit\n"), /Stopped[^]*\| 1 \|[^]*bye~/);
});

Deno.test("dust shell cancels at Ctrl-C, even after Ctrl-D", async () => {
  const { promise: never, resolve } = Promise.withResolvers<void>();
  await using server = startServer(async () => {
    await never;
    return new Response(TABLE);
  });
  const text = await typeAt(server.port, "SELECT 1;\n\x04", "\x03");
  resolve();
  match(text, /Canceled; a write may[^]*bye~/);
  // The progress line must fit the terminal, because a wrapped line cannot be erased.
  match(text, /running for 1\.\d s, Ctrl-C can[^c]/);
});

Deno.test("dust shell exits at a line that is not UTF-8 rather than store altered text", async () => {
  await using server = startServer(() => new Response(TABLE));
  const child = spawnShell(["-p", server.port]);
  const writer = child.stdin.getWriter();
  await writer.write(new TextEncoder().encode("INSERT 'ü';\nINSERT '"));
  await writer.write(Uint8Array.of(0xfc, 0x27, 0x3b, 0x0a));
  await writer.close();
  const { code, stderr } = await child.output();
  strictEqual(code, 1);
  match(new TextDecoder().decode(stderr), /^ERR! standard input is not UTF-8 text/);
  deepStrictEqual(server.requests, ["GET /status", "POST /db/request"]);
});

Deno.test("dust shell does not run a DELETE without the WHERE that follows an empty line or a comment", async () => {
  const sent: string[] = [];
  await using server = startListener(sent);
  const statements = ["DELETE FROM t\n\nWHERE a;", "DELETE FROM t\n-- WHERE a;\nWHERE b;"];
  await runShell(["-p", server.port], statements);
  deepStrictEqual(sent, statements.map((sql) => JSON.stringify([sql])));
});

Deno.test("dust shell stops at .exit, and prints no prompt into a pipe", async () => {
  await using server = startServer(() => new Response(TABLE));
  const { code, stdout } = await runShell(["-p", server.port], [".exit", "SELECT 1"]);
  deepStrictEqual({ code, stdout }, { code: 0, stdout: "" });
  deepStrictEqual(server.requests, ["GET /status"]);
});

Deno.test("dust shell reports an unreachable node and exits with 1", async () => {
  const port = String(freePort());
  const { code, stdout, stderr } = await runShell(["-p", port], ["SELECT 1"]);
  deepStrictEqual({ code, stdout }, { code: 1, stdout: "" });
  match(stderr, new RegExp(`^ERR! Cannot reach http://127.0.0.1:${port}: .*refused`));
});

Deno.test("dust shell refuses to start against a server that is not a node's API", async () => {
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    () => new Response("page not found", { status: 404 }),
  );
  const { code, stderr } = await runShell(["-p", `${server.addr.port}`, "-P", "api"], ["SELECT 1"]);
  strictEqual(code, 1);
  match(stderr, /has no API at this path; check --prefix\n$/);
});

Deno.test("dust shell names the file in its options that it cannot use", async () => {
  for (
    const [args, said] of [
      [["-c", "/none.pem"], /^ERR! Cannot read certificates and keys: .*none\.pem'\n$/],
      [["-d", "main.ts", "-k", "main.ts"], /^ERR! Cannot use main\.ts: not a PEM file.*\n$/],
    ] as const
  ) {
    const { code, stderr } = await runShell(args, []);
    strictEqual(code, 1);
    match(stderr, said);
  }
});

Deno.test("dust shell explains HTTPS errors", async () => {
  const authority = makeTestCertificate({ commonName: "authority", isAuthority: true });
  const own = makeTestCertificate({ commonName: "dust", authority, addresses: ["127.0.0.1"] });
  const serve = ({ certificate: cert, key }: TestCertificate): Deno.HttpServer<Deno.NetAddr> =>
    Deno.serve(
      { hostname: "127.0.0.1", port: 0, onListen: () => {}, cert, key },
      () => new Response("{}"),
    );
  await using unknown = serve(own);
  await using authoritys = serve(authority);
  await using plain = startServer(() => new Response(TABLE));
  for (
    const [port, said] of [
      [unknown.addr.port, /specify one with --ca-cert FILE \(UnknownIssuer\)/],
      [authoritys.addr.port, /a server certificate must have CA:FALSE/],
      [plain.port, /it does not serve HTTPS/],
    ] as const
  ) {
    match((await runShell(["-s", "https", "-p", `${port}`], [])).stderr, said);
  }
});

Deno.test("dust shell fails over to an alternative when the first node is unreachable", async () => {
  await using server = startServer(() => new Response(TABLE));
  const args = ["-p", String(freePort()), "-a", `127.0.0.1:${server.port}`];
  const { code, stdout } = await runShell(args, [".show", ".mode csv", "SELECT 1"]);
  strictEqual(code, 0);
  ok(stdout.includes(`node: 127.0.0.1:${server.port}`), stdout);
  ok(stdout.endsWith("1\n1\n"), stdout);
});

Deno.test("dust shell sends credentials and prefix, and follows 301", async () => {
  const seen: string[] = [];
  await using server = startServer((request) => {
    const url = new URL(request.url);
    seen.push(`${url.pathname}${url.search} ${request.headers.get("authorization")}`);
    return seen.length === 1
      ? new Response(null, {
        status: 301,
        headers: { location: `${url.origin}/other${url.search}` },
      })
      : new Response(TABLE);
  });
  const args = ["-p", server.port, "-P", "/api", "-u", "user:pass:word"];
  const { code } = await runShell(args, ["SELECT 1"]);
  strictEqual(code, 0);
  const credentials = `Basic ${btoa("user:pass:word")}`;
  deepStrictEqual(seen, [
    `/api/db/request?level=weak ${credentials}`,
    `/other?level=weak ${credentials}`,
  ]);
});

Deno.test("dust shell gives up at its timeout and warns that a write may have been applied", async () => {
  const { promise: never, resolve } = Promise.withResolvers<void>();
  await using server = startServer(async () => {
    await never;
    return new Response(TABLE);
  });
  // The timeout also applies to the shell's initial request, which must succeed.
  const args = ["-p", server.port, "-t", "3s", "--bail=false"];
  const { code, stdout } = await runShell(args, ["INSERT", ".ready"]);
  resolve();
  strictEqual(code, 1);
  strictEqual(
    stdout,
    "ERR! No response within 3 s; a write may still take effect\nERR! No response within 3 s\n",
  );
});

Deno.test("dust shell refuses an unknown option with status 2", async () => {
  const { code, stderr } = await runShell(["--nope"], []);
  strictEqual(code, 2);
  strictEqual(stderr, "Unknown flag: -nope\nUsage: dust shell [options]; see dust shell --help\n");
});

Deno.test(".restore loads a file that exceeds the request size limit", async () => {
  await using node = await startNode();
  using folder = new TemporaryFolder();
  const path = folder.file("large.sqlite");
  using made = Connection.open(testLibrary(), { path, mode: "create" });
  made.exec(`CREATE TABLE t(b);
    WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<40) INSERT INTO t SELECT randomblob(1000000) FROM n`);
  const port = new URL(node.url).port;
  const { stdout, stderr } = await runShell(["-p", port], [`.restore ${path}`]);
  match(
    `${stdout}${stderr}`,
    /^Database restored successfully\.\n$/,
  );
  const sums = "SELECT count(*), sum(length(b)) FROM t";
  ok((await query(node.url, [sums])).includes("[[40,40000000]]"));
});
