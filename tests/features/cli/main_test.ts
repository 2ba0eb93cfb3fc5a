/**
 * The command line as a process: command selection, what goes to stdout and stderr, and exit
 * statuses. Also covers TZ, and the shell against a real node as driven by rqlite's end-to-end
 * test.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { newDustCommand, startNode } from "../../support/process.ts";

interface Outcome {
  readonly code: number;
  readonly stdout: string;
  readonly stderr: string;
}

async function dust(args: readonly string[], input = ""): Promise<Outcome> {
  const child = newDustCommand({
    args: [...args],
    stdin: "piped",
    stdout: "piped",
    stderr: "piped",
    env: { NO_COLOR: "1", DUST_DATA_DIR: "", DUST_HOST: "", RQLITE_HOST: "" },
  }).spawn();
  const writer = child.stdin.getWriter();
  if (input !== "") await writer.write(new TextEncoder().encode(input));
  await writer.close();
  const { code, stdout, stderr } = await child.output();
  const text = (bytes: Uint8Array): string => new TextDecoder().decode(bytes);
  return { code, stdout: text(stdout), stderr: text(stderr) };
}

Deno.test("dust --help lists commands and flags on stdout, status 0", async () => {
  const { code, stdout, stderr } = await dust(["--help"]);
  deepStrictEqual([code, stderr], [0, ""]);
  for (const words of ["dust shell", "dust bench", "--http-addr", "--on-disk", "DUST_HTTP_ADDR"]) {
    ok(stdout.includes(words), words);
  }
  const [start = ""] = stdout.split("\nCommands:\n");
  deepStrictEqual([/^ {2}\$ dust /gm, /^ {2}--/gm].map((each) => start.match(each)?.length), [
    3,
    10,
  ]);
});

Deno.test("dust --help exits without a stack trace when its pipe is closed, as by head", async () => {
  for (const args of [["--help"], ["check", "--help"], ["bench", "--help"]]) {
    const child = newDustCommand({
      args: [...args],
      stdout: "piped",
      stderr: "piped",
    }).spawn();
    await child.stdout.cancel();
    const [{ code }, stderr] = await Promise.all([child.status, new Response(child.stderr).text()]);
    deepStrictEqual([code, stderr], [141, ""], args.join(" "));
  }
});

Deno.test("dust -version prints one line on stderr with status 0, even among node flags", async () => {
  const ways = [
    "-version",
    "--version",
    "serve -version",
    "-fk -version",
    "serve -- -version",
    "-- -version",
  ];
  for (const args of ways.map((way) => way.split(" "))) {
    const { code, stdout, stderr } = await dust(args);
    deepStrictEqual([code, stdout], [0, ""]);
    ok(
      /^dust \d+\.\d+\.\d+ \w+ \w+ deno2\.\d+\.\d+ sqlite3\.\d+\.\d+ \(v8 .*\)\n$/.test(stderr),
      stderr,
    );
  }
});

Deno.test("dust exits with 2 for arguments it cannot parse and for an invalid configuration", async () => {
  const unknown = await dust(["-nope", "x"]);
  strictEqual(unknown.code, 2);
  ok(unknown.stderr.startsWith("Unknown flag: -nope\nUsage: "), unknown.stderr);
  const missing = await dust([]);
  strictEqual(missing.code, 2);
  ok(missing.stderr.startsWith("fatal: No data directory given"), missing.stderr);
});

Deno.test("dust does not mistake an unknown command for a data directory, and lists the commands", async () => {
  const { code, stderr } = await dust(["boot"]);
  strictEqual(code, 2);
  ok(stderr.startsWith("No such command: dust boot; use dust restore FILE"), stderr);
  const unknown = "dust --help lists the commands. A node's data directory goes after its flags";
  for (
    const [line, advice] of Object.entries({
      "migarte migrations": "did you mean dust migrate?",
      "back-up --help": "did you mean dust backup?",
      "dump out.sql": unknown,
      "data --on-disk": unknown,
    })
  ) {
    const words = line.split(" ");
    const outcome = await dust(words);
    strictEqual(outcome.stderr, `No such command: dust ${words[0]}; ${advice}\n`);
    strictEqual(outcome.code, 2);
  }
});

Deno.test("dust shell prints what rqlite's end-to-end test expects", async () => {
  await using node = await startNode();
  const port = node.httpAddress.split(":")[1] ?? "";
  const lines = [
    ".help",
    ".ready",
    ".consistency",
    ".nodes",
    ".status",
    ".expvar",
    "CREATE TABLE foo (id INTEGER NOT NULL PRIMARY KEY, name TEXT)",
    "CREATE INDEX names ON foo(name)",
    'INSERT INTO foo(name) VALUES("fiona")',
    "INSERT INTO foo(id, name) WITH RECURSIVE c(x) AS (SELECT 2 UNION ALL SELECT x+1 FROM c LIMIT 1899) SELECT x, x FROM c",
    ".tables",
    ".indexes",
    ".schema",
    "SELECT COUNT(*) FROM foo",
    "SELECT * FROM bar",
    ".exit",
  ];
  const { code, stdout, stderr } = await dust(["shell", "--port", port], lines.join("\n"));
  // rqlite's own shell exits with 0 after the failed query.
  deepStrictEqual([code, stderr.split("\n")[0]], [1, "  line 15: SELECT * FROM bar"]);
  const wanted = [
    "Show",
    "ready",
    "weak",
    "api_addr",
    "build",
    "memstats",
    "sql",
    "1 row affected",
  ];
  for (const word of [...wanted, "1899 rows affected", "names", "1900", "no such table"]) {
    ok(stdout.includes(word), `${word} is missing in:\n${stdout}`);
  }
});

Deno.test("a node uses UTC regardless of the machine's time zone", async () => {
  const before = Deno.env.get("TZ");
  Deno.env.set("TZ", "EST5");
  const starting = startNode();
  if (before === undefined) Deno.env.delete("TZ");
  else Deno.env.set("TZ", before);
  await using node = await starting;
  const response = await fetch(`${node.url}/db/query`, {
    method: "POST",
    headers: { "content-type": "application/json" },
    body: `["SELECT datetime(0, 'unixepoch', 'localtime')"]`,
  });
  const { results } = await response.json();
  deepStrictEqual(results[0].values, [["1970-01-01 00:00:00"]]);
});
