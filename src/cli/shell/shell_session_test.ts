/**
 * Tests the requests and output of a shell session against a scripted node.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { ClientError } from "../../tools/client/client_error.ts";
import type { NodeRequest, NodeResponse } from "../../tools/client/node_client.ts";
import { dotCommandNames, runDotCommand } from "./shell_commands.ts";
import { ShellSession } from "./shell_session.ts";

interface Script {
  readonly session: ShellSession;
  /** `METHOD path body`, in order. */
  readonly sent: string[];
  /** Returns the output since the previous call. */
  readonly printed: () => string;
  readonly files: Map<string, string>;
}

/** Scripts a node's responses in order: a body with status 200, a status and body, or an error. */
function script(...responses: (string | readonly [number, string] | Error)[]): Script {
  const sent: string[] = [];
  const files = new Map<string, string>();
  let output = "";
  const send = async (request: NodeRequest): Promise<NodeResponse> => {
    const { method, path, body = "" } = request;
    const sentText = await new Response(typeof body === "function" ? body() : body).text();
    sent.push(`${method} ${path} ${sentText}`.trimEnd());
    const next = responses.shift() ?? [500, "no more answers"] as const;
    if (next instanceof Error) throw next;
    const [status, text] = typeof next === "string" ? [200, next] as const : next;
    const bytes = new TextEncoder().encode(text);
    if (status === 200) await request.into?.(new Blob([bytes]).stream(), new Headers());
    return { status, text, bytes, headers: new Headers() };
  };
  const session = new ShellSession({
    client: { address: "node:4001", baseUrl: "http://node:4001/", target: {}, send },
    runDotCommand,
    bails: false,
    isInteractive: false,
    output: {
      print: (text) => void (output += text),
      printError: () => {},
      appendFile: (path, text) => void files.set(path, (files.get(path) ?? "") + text),
    },
  });
  const printed = (): string => {
    const text = output;
    output = "";
    return text;
  };
  return { session, sent, printed, files };
}

const ROW =
  '{"results":[{"columns":["COUNT(*)"],"types":["integer"],"values":[[1900]],"time":0.5}]}';

Deno.test("runLine() sends SQL as a one-element array and prints the table", async () => {
  const { session, sent, printed } = script(ROW);
  ok(await session.runLine('  SELECT COUNT(*) FROM "foo"  '));
  deepStrictEqual(sent, ['POST db/request?level=weak ["SELECT COUNT(*) FROM \\"foo\\""]']);
  strictEqual(printed(), "+----------+\n| COUNT(*) |\n+----------+\n| 1900     |\n+----------+\n");
});

Deno.test("runLine() prints rows affected, in the plural only above one", async () => {
  const response = (rows: number): string =>
    `{"results":[{"last_insert_id":7,"rows_affected":${rows},"time":0.25}]}`;
  const { session, sent, printed } = script(
    response(0),
    response(1),
    response(2),
    response(1),
    '{"results":[{}]}',
  );
  for (const _ of [0, 1, 2]) await session.runLine("INSERT");
  strictEqual(printed(), "0 row affected\n1 row affected\n2 rows affected\n");
  await session.runLine(".timer on");
  await session.runLine(".changes on");
  await session.runLine(".forcewrites on");
  await session.runLine("INSERT");
  strictEqual(printed(), "1 row affected (0.250000 sec)\nlast insert ID: 7\n");
  strictEqual(sent.at(-1), 'POST db/execute?timings ["INSERT"]');
  await session.runLine("CREATE");
  strictEqual(printed(), "0 row affected (0.000000 sec)\nlast insert ID: 0\n");
});

Deno.test("runLine() distinguishes statement errors from request failures", async () => {
  const { session, printed } = script(
    '{"results":[{"error":"no such table: nope"}]}',
    '{"results":[],"error":"leader not found"}',
    [503, "store not open\n"],
    '{"results":[]}',
    '{"results":[{"columns":["a"]},{"columns":["a"]}]}',
    "<html>",
    new ClientError("Canceled"),
  );
  for (let at = 0; at < 7; at++) ok(await session.runLine("SELECT 1"));
  strictEqual(
    printed(),
    "Error: no such table: nope\n" +
      "ERR! leader not found\n" +
      "ERR! status 503: store not open\n" +
      "ERR! expected one result, got 0\n" +
      "ERR! expected one result, got 2\n" +
      "ERR! response is not JSON: <html>\n" +
      "ERR! Canceled\n",
  );
});

Deno.test("runLine() buffers lines until the node accepts them as a complete statement", async () => {
  const incomplete = '{"results":[{"error":"incomplete input"}]}';
  const { session, sent, printed } = script(incomplete, ROW, incomplete, incomplete);
  const lines = ["CREATE VIEW v AS", " SELECT 1;", "DELETE FROM t; INSERT INTO t", "SELECT"];
  const waits: boolean[] = [];
  for (const line of lines) {
    await session.runLine(line);
    waits.push(session.isInStatement);
  }
  // The third contains a terminated statement, which has already run and must not be resent.
  deepStrictEqual(waits, [true, false, true, true]);
  deepStrictEqual(sent.map((each) => each.slice(27)), [
    '["CREATE VIEW v AS"]',
    '["CREATE VIEW v AS\\n SELECT 1;"]',
    '["DELETE FROM t; INSERT INTO t"]',
    '["INSERT INTO t\\nSELECT"]',
  ]);
  printed();
  session.endStatement();
  strictEqual(
    printed(),
    "Error: incomplete input; nothing was run from this line on: INSERT INTO t\n",
  );
  ok(!session.isInStatement);
});

Deno.test("runLine() sends a line of writes, or a lone semicolon, as one request", async () => {
  const lines = [";", "INSERT 1; INSERT 2;", "BEGIN; DELETE; COMMIT;", "INSERT; SELECT changes();"];
  const { session, sent, printed } = script(...lines.map(() => '{"results":[{}]}'));
  for (const line of lines) await session.runLine(line);
  deepStrictEqual(sent, lines.map((line) => `POST db/request?level=weak ["${line}"]`));
  strictEqual(printed(), "0 row affected\n".repeat(lines.length));
});

Deno.test("runLine() exits on exit and quit, with or without a dot", async () => {
  const { session, sent } = script();
  ok(await session.runLine(""));
  ok(await session.runLine("   "));
  for (const line of ["exit", "QUIT", ".exit", ".Quit"]) {
    ok(!(await script().session.runLine(line)), line);
  }
  deepStrictEqual(sent, []);
});

Deno.test("dot commands are case-insensitive, and unknown ones are reported", async () => {
  const { session, printed } = script([200, "ok"], [503, "no leader"]);
  await session.runLine(".READY");
  await session.runLine(".ready");
  await session.runLine(".nope");
  await session.runLine(".read");
  strictEqual(
    printed(),
    "ready\nnot ready\nERR! unknown command .nope, see .help\nERR! usage: .read FILE\n",
  );
  await session.runLine(".help");
  const help = printed();
  for (const name of dotCommandNames()) ok(help.includes(`${name} `), name);
  ok(help.includes("Show"));
});

Deno.test(".tables, .indexes and .schema query at the session's level", async () => {
  const { session, sent } = script(ROW, ROW, ROW);
  await session.runLine(".consistency strong");
  await session.runLine(".blobarray on");
  await session.runLine(".tables");
  await session.runLine(".indexes");
  await session.runLine(".schema");
  deepStrictEqual(sent, [
    'POST db/query?level=strong&blob_array ["SELECT name FROM sqlite_master WHERE ' +
    `type IN ('table','view') ORDER BY name ASC"]`,
    `POST db/query?level=strong&blob_array ["SELECT sql FROM sqlite_master WHERE type='index'"]`,
    'POST db/query?level=strong&blob_array ["SELECT sql FROM sqlite_master WHERE sql IS NOT ' +
    'NULL ORDER BY rowid ASC"]',
  ]);
});

Deno.test("settings can be shown and set, and invalid values are rejected", async () => {
  const { session, printed } = script();
  for (const line of [".consistency", ".mode", ".timer", ".timer", ".timer on"]) {
    await session.runLine(line);
  }
  strictEqual(printed(), "weak\ncolumn\non\noff\n");
  for (const line of [".consistency maybe", ".mode html", ".timer perhaps", ".snapshot x"]) {
    await session.runLine(line);
  }
  strictEqual(
    printed(),
    "ERR! level must be one of none, weak, linearizable, strong\n" +
      "ERR! mode must be one of box, column, csv, json, line\n" +
      "ERR! expected on or off\nERR! TRAILING must be a number\n",
  );
  await session.runLine(".mode CSV");
  await session.runLine(".show");
  ok(/node: node:4001\n {4}mode: csv\n {3}level: weak\n {3}timer: on/.test(printed()));
});

Deno.test(".status, .nodes, .expvar and .leader show trees", async () => {
  const nodes =
    '{"1":{"api_addr":"http://a:1","leader":false},"2":{"api_addr":"http://b:1","leader":true}}';
  const { session, sent, printed } = script(
    '{"build":{"version":"1"}}',
    nodes,
    '{"cmdline":["a"]}',
    nodes,
    "{}",
  );
  await session.runLine(".status store.raft");
  strictEqual(printed(), "build:\n  version: 1\n");
  await session.runLine(".nodes all");
  ok(printed().includes("  api_addr: http://a:1\n"));
  await session.runLine(".expvar");
  strictEqual(printed(), "cmdline:\n  - a\n");
  await session.runLine(".leader");
  strictEqual(printed(), "2:\n  api_addr: http://b:1\n  leader: true\n");
  await session.runLine(".leader");
  strictEqual(printed(), "ERR! no leader found\n");
  deepStrictEqual(sent, [
    "GET status?key=store.raft",
    "GET nodes?nonvoters",
    "GET debug/vars",
    "GET nodes",
    "GET nodes",
  ]);
});

Deno.test("operations are thin clients of the HTTP API", async () => {
  const ok200 = [200, ""] as const;
  const { session, sent, printed } = script(
    [204, ""],
    '{"snapshots_reaped":3,"wals_checkpointed":2}\n',
    ok200,
    ok200,
    ok200,
    ok200,
    [501, "Backups are not available yet\n"],
  );
  const lines = [
    ".snapshot 5",
    ".reap",
    ".remove n2",
    ".stepdown",
    ".stepdown n3",
    ".settime",
    ".backup /none/x",
  ];
  for (const line of lines) await session.runLine(line);
  deepStrictEqual(sent, [
    "POST snapshot?trailing_logs=5",
    "POST reap",
    'DELETE remove {"id":"n2"}',
    "POST leader?wait=true",
    'POST leader?wait=true {"id":"n3"}',
    "POST time",
    "GET db/backup",
  ]);
  strictEqual(
    printed(),
    "snapshots reaped: 3, WALs checkpointed: 2\nERR! status 501: Backups are not available yet\n",
  );
});

Deno.test(".backup, .dump, .restore, .boot, .read and .output use files", async () => {
  const folder = await Deno.makeTempDir({ prefix: "dust-shell-" });
  try {
    const status = '{"store":{}}';
    const names = '{"results":[{"columns":["name"],"values":[["t"],["u"]]}]}';
    const loaded = '{"results":[{"last_insert_id":4,"rows_affected":1}]}';
    const { session, sent, printed, files } = script(
      "SQLite format 3\0rest",
      names,
      "CREATE TABLE t(a);",
      names,
      status,
      [200, ""],
      status,
      loaded,
      status,
      '{"results":[]}',
      ROW,
      ROW,
    );
    await session.runLine(`.backup ${folder}/b`);
    await session.runLine(`.dump ${folder}/d t,u`);
    await session.runLine(`.dump ${folder}/my dump.sql`);
    await session.runLine(`.boot ${folder}/b`);
    await session.runLine(`.restore ${folder}/d`);
    await session.runLine(`.restore ${folder}/b`);
    await session.runLine(`.boot ${folder}/d`);
    await session.runLine(`.restore ${folder}/none`);
    await Deno.writeTextFile(`${folder}/b-wal`, "newest rows");
    await session.runLine(`.restore ${folder}/b`);
    await Deno.writeFile(`${folder}/empty`, new Uint8Array());
    await session.runLine(`.restore ${folder}/empty`);
    strictEqual(
      printed().replace(/none: .*\n/, "none: ...\n"),
      "backup file written successfully\nSQL text file written successfully\n" +
        `wrote t,u to the file ${folder}/d\n` +
        "ERR! no such table: dump.sql\n" +
        "Node booted successfully.\nlast inserted ID: 4\nrows affected: 1\n" +
        "Database restored successfully.\nDatabase restored successfully.\n" +
        `ERR! ${folder}/d is not an SQLite file\nERR! ${folder}/none: ...\n` +
        `ERR! ${folder}/b-wal is part of the database and would not be restored; restore a copy made with: sqlite3 ${folder}/b ".backup COPY"\n` +
        `ERR! ${folder}/empty is empty\n`,
    );
    strictEqual(sent[2], "GET db/backup?fmt=sql&tables=t%2Cu");
    strictEqual(sent[7], "POST db/load CREATE TABLE t(a);");
    await Deno.writeTextFile(`${folder}/sql`, "-- comment\n\nSELECT 1\n  SELECT 2  \n");
    await session.runLine(`.output ${folder}/out`);
    await session.runLine(`.read ${folder}/sql`);
    strictEqual(printed(), "");
    strictEqual(files.get(`${folder}/out`)?.match(/1900/g)?.length, 2);
    await Deno.writeFile(`${folder}/latin`, Uint8Array.of(0x27, 0xfc, 0x27));
    await session.runLine(`.read ${folder}/latin`);
    match(printed(), /latin is not UTF-8 text/);
    await Deno.writeFile(`${folder}/gz`, Uint8Array.of(0x1f, 0x8b, 8));
    await session.runLine(`.read ${folder}/gz`);
    match(printed(), /gz is compressed; load it with \.restore/);
    strictEqual(sent.at(-1), 'POST db/request?level=weak ["SELECT 2"]');
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
});

Deno.test(".dump of some tables needs no permission to query", async () => {
  const file = await Deno.makeTempFile();
  try {
    const { session, printed } = script([401, ""], "CREATE TABLE t(a);");
    await session.runLine(`.dump ${file} t`);
    strictEqual(printed(), `SQL text file written successfully\nwrote t to the file ${file}\n`);
    strictEqual(await Deno.readTextFile(file), "CREATE TABLE t(a);");
  } finally {
    await Deno.remove(file);
  }
});
