/**
 * What applications rely on in libSQL's server: errors, counts, large cursors and the first HTTP
 * API. The expected values come from its source and its specification.
 */
import { deepStrictEqual, match, ok, rejects, strictEqual } from "node:assert/strict";
import { BatchCond, type Client, openHttp, type Stream, WsClient } from "@libsql/hrana-client";
// @ts-types="@types/ws"
import { WebSocket } from "ws";
import { MIB, readFigures, resetPeak } from "../limits/process_figures.ts";
import { STEADY_LEADER, TestCluster } from "../../support/cluster.ts";
import { startNode, type TestNode } from "../../support/process.ts";
import { connect } from "./libsql_clients.ts";

const JSON_BODY = { "content-type": "application/json" };
const USE_CURSOR = true;
const ROW_LENGTH = 10_000;

/** Numbered rows of ROW_LENGTH characters; without end for -1. */
function rowsSql(count: number): string {
  return `WITH RECURSIVE c(n) AS (VALUES(1) UNION ALL SELECT n+1 FROM c LIMIT ${count}) ` +
    `SELECT n, hex(zeroblob(${ROW_LENGTH / 2})) FROM c`;
}

function overSocket(node: TestNode, protocol: string): Client {
  const socket = new WebSocket(`ws://${node.httpAddress}`, [protocol]);
  return new WsClient(socket as ConstructorParameters<typeof WsClient>[0], undefined);
}

/** The client uses cursors over HTTP only in Protobuf. */
const CLIENTS: Readonly<Record<string, (node: TestNode) => Client>> = {
  "HTTP in Protobuf": (node) => openHttp(node.url, undefined, fetch, undefined, 3),
  "WebSocket in JSON": (node) => overSocket(node, "hrana3"),
  "WebSocket in Protobuf": (node) => overSocket(node, "hrana3-protobuf"),
};

interface Entry {
  readonly type: string;
  readonly step?: number;
  readonly error?: { readonly code: string };
}

/** The client's own cursor, which `batch` hides. */
function openCursor(
  stream: Stream,
  ...sqls: readonly string[]
): Promise<{ next(): Promise<Entry | undefined>; close(): void }> {
  const stmtOf = (sql: string): object => ({ sql, args: [], namedArgs: [], wantRows: true });
  return Object(stream)._openCursor({ steps: sqls.map((sql) => ({ stmt: stmtOf(sql) })) });
}

/** One word for each entry, with a run of rows as its length. */
function summarize(summary: (string | number)[], { type, step, error }: Entry): void {
  const last = summary.at(-1);
  if (type !== "row") summary.push([type, step, error?.code].join(" ").trim());
  else if (typeof last === "number") summary[summary.length - 1] = last + 1;
  else summary.push(1);
}

/** Reads POST /v3/cursor line by line. */
async function jsonCursor(
  { url }: TestNode,
  steps: readonly unknown[],
): Promise<{ readonly baton: string; readonly summary: readonly (string | number)[] }> {
  const all = steps.map((sql) => typeof sql === "string" ? { stmt: { sql } } : sql);
  const body = JSON.stringify({ batch: { steps: all } });
  const response = await fetch(`${url}/v3/cursor`, { method: "POST", body });
  const summary: (string | number)[] = [];
  let baton: string | undefined;
  let rest = "";
  for await (const chunk of response.body?.pipeThrough(new TextDecoderStream()) ?? []) {
    const lines = (rest + chunk).split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      if (baton === undefined) baton = String(JSON.parse(line).baton);
      else summarize(summary, JSON.parse(line));
    }
  }
  strictEqual(rest, "");
  return { baton: baton ?? "", summary };
}

async function post(
  { url }: TestNode,
  path: string,
  body: unknown,
  headers: Record<string, string> = {},
): Promise<readonly [number, string]> {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  const response = await fetch(url + path, { method: "POST", body: text, headers });
  const reply = await response.text();
  return [response.status, reply.replaceAll(/,"query_duration_ms":[\d.]+/g, "")];
}

Deno.test("libSQL's protocol through a follower", async (test) => {
  await using cluster = await TestCluster.start(2, { flags: STEADY_LEADER });
  const node = cluster.members[1]?.node;
  ok(node !== undefined);
  const client = connect(node);
  await client.execute("CREATE TABLE t(id INTEGER PRIMARY KEY, a UNIQUE)");

  await test.step("errors have libSQL's codes and messages, also in a transaction", async () => {
    const parse = "SQL_PARSE_ERROR: SQL string could not be parsed:";
    const input = "SQL_INPUT_ERROR: SQL input error:";
    const unknown = "SQLITE_UNKNOWN: SQLite error:";
    const cases = {
      "SELECT * FROM missing": `${unknown} no such table: missing`,
      "DELETE FROM missing": `${unknown} no such table: missing`,
      "INSERT INTO t(b) VALUES(1)": `${unknown} table t has no column named b`,
      "ALTER TABLE t ADD a": `${unknown} duplicate column name: a`,
      "SELECT json('{')": `${unknown} malformed JSON`,
      "SELECT b FROM t": `${input} no such column: b`,
      "SELECT a FROM t, t u": `${input} ambiguous column name: a`,
      "SELECT nope()": `${input} no such function: nope`,
      "SELECT abs()": `${input} wrong number of arguments to function abs()`,
      "CREATE TABLE t(a)": `${input} table t already exists`,
      "SELEC": `${parse} near "SELEC": syntax error`,
      "SELECT (": `${parse} incomplete input`,
      "SELECT 'a": `${parse} unrecognized token: "'a"`,
      "SELECT ?":
        "ARGS_INVALID: Arguments do not match SQL parameters: value for parameter 1 not found",
      "INSERT INTO t(a) VALUES(1), (1)":
        "SQLITE_CONSTRAINT: SQLite error: UNIQUE constraint failed: t.a",
      "INSERT INTO t(id) VALUES('a')": "SQLITE_MISMATCH: SQLite error: datatype mismatch",
    };
    for (const [sql, message] of Object.entries(cases)) {
      await rejects(client.execute(sql), { code: message.split(":")[0], message }, sql);
    }
    const transaction = await client.transaction("write");
    for (const [sql, message] of Object.entries(cases)) {
      await rejects(transaction.execute(sql), { code: message.split(":")[0] }, sql);
    }
    await transaction.rollback();
    const [, rqlite] = await post(node, "/db/query", ["SELECT * FROM missing"], JSON_BODY);
    strictEqual(JSON.parse(rqlite).results[0].error, "no such table: missing");
  });

  await test.step("only an INSERT has a rowid, and results have counts", async () => {
    // Rows, changed rows, rowid, rows read, rows written.
    const cases = [
      ["INSERT OR IGNORE INTO t SELECT 1, 1 WHERE 0", [0, 0, "0", 0, 0]],
      ["INSERT INTO t(a) VALUES(1), (2), (3)", [0, 3, "3", 0, 3]],
      ["UPDATE t SET a=a+10 WHERE id>1", [0, 2, null, 2, 2]],
      ["WITH x(n) AS (SELECT 4) INSERT INTO t(a) SELECT n FROM x RETURNING a", [1, 1, "4", 0, 1]],
      ["WITH replace AS (SELECT 4) DELETE FROM t WHERE a IN replace", [0, 1, null, 1, 1]],
      ["SELECT '[{\"type\":' FROM t", [3, 0, null, 3, 0]],
      [{ sql: "SELECT * FROM t", want_rows: false }, [0, 0, null, 3, 0]],
      [{ sql: "DELETE FROM t RETURNING *", want_rows: false }, [0, 3, null, 3, 3]],
    ] as const;
    const stmts = cases.map(([sql]) => typeof sql === "string" ? { sql } : sql);
    const countsOf = (result: Record<string, unknown> & { rows: unknown[] }): unknown => [
      ...[result.rows.length, result.affected_row_count, result.last_insert_rowid],
      ...[result.rows_read, result.rows_written],
    ];
    for (const around of [[], [{ sql: "BEGIN" }]]) {
      const requests = [...around, ...stmts].map((stmt) => ({ type: "execute", stmt }));
      const [, text] = await post(node, "/v2/pipeline", {
        requests: [...requests, { type: "close" }],
      });
      const results = JSON.parse(text).results.slice(around.length, -1);
      deepStrictEqual(
        results.map((each: object) => countsOf(Object(each).response.result)),
        cases.map(([, counts]) => counts),
      );
    }
    const steps = [{ stmt: { sql: rowsSql(2000), want_rows: false } }];
    const { result } = JSON.parse((await post(node, "/v1/batch", { batch: { steps } }))[1]);
    deepStrictEqual(countsOf(result.step_results[0]), [0, 0, null, 2000, 0]);
    deepStrictEqual((await jsonCursor(node, steps)).summary, ["step_begin 0", "step_end"]);
  });

  await test.step("an infinity keeps its value in JSON", async () => {
    const text = '{"type":"float","value":9.0e+999}';
    const requests = [{ type: "execute", stmt: { sql: `SELECT 9e999, -9e999, '${text}'` } }];
    const valuesAt = async (path: string): Promise<unknown> =>
      JSON.parse((await post(node, path, { requests }))[1]).results[0].response.result.rows[0]
        .map(({ value }: { value: unknown }) => value);
    deepStrictEqual(await valuesAt("/v2/pipeline"), [Infinity, -Infinity, text]);
    deepStrictEqual(await valuesAt("/v3/pipeline?infinity"), [Infinity, -Infinity, text]);
  });

  await test.step("a cursor over 100 MB in JSON ends as specified, and memory stays flat", async () => {
    // The first one grows the heap to its working size.
    await jsonCursor(node, [rowsSql(5000)]);
    resetPeak(node.pid);
    const beforeBytes = readFigures(node.pid).residentBytes;
    const { baton, summary } = await jsonCursor(node, [rowsSql(20_000), "SELECT 1"]);
    const grownBytes = readFigures(node.pid).peakBytes - beforeBytes;
    deepStrictEqual(summary, ["step_begin 0", 20_000, "step_end", "step_begin 1", 1, "step_end"]);
    ok(grownBytes < 100 * MIB, `200 MB of rows took ${grownBytes} bytes`);
    match(baton, /^empty-/, "the baton must not expire");
  });

  await test.step("a streamed step can fail after its rows, or within a transaction", async () => {
    const failing = rowsSql(200).replace("SELECT n, ", "SELECT iif(n<200, n, json('{')), ");
    const steps = ["BEGIN", rowsSql(100), failing, rowsSql(100), "COMMIT"].map((sql, at) => ({
      condition: at === 0 ? null : { type: "ok", step: at - 1 },
      stmt: { sql },
    }));
    const huge = "SELECT zeroblob(13000000)";
    deepStrictEqual((await jsonCursor(node, [...steps, huge, "SELECT 1"])).summary, [
      ...["step_begin 0", "step_end", "step_begin 1", 100, "step_end"],
      ...["step_begin 2", 199, "step_error 2 SQLITE_UNKNOWN"],
      ...["step_error 5 TOO_LARGE", "step_begin 6", 1, "step_end"],
    ]);
  });

  for (const [name, open] of Object.entries(CLIENTS)) {
    await test.step(`${name}: a stream keeps its state over large and abandoned cursors`, async () => {
      const hrana = open(node);
      await hrana.getVersion();
      const stream = hrana.openStream();
      const lastId = async (): Promise<unknown> =>
        (await stream.queryValue("SELECT last_insert_rowid()")).value;
      const batch = stream.batch(USE_CURSOR);
      const large = batch.step();
      const rows = large.query(rowsSql(2000));
      const inserted = batch.step().condition(BatchCond.ok(large))
        .run("REPLACE INTO t(id) VALUES(7)");
      await batch.execute();
      const numbers = Array.from({ length: 2000 }, (_, at) => at + 1);
      deepStrictEqual((await rows)?.rows.map(({ n }) => n), numbers);
      deepStrictEqual([(await inserted)?.affectedRowCount, await lastId()], [1, 7]);

      const endless = await openCursor(stream, "REPLACE INTO t(id) VALUES(8)", rowsSql(-1));
      const summary: (string | number)[] = [];
      for (let count = 0; count < 103; count++) summarize(summary, Object(await endless.next()));
      endless.close();
      deepStrictEqual(summary, ["step_begin 0", "step_end", "step_begin 1", 100]);
      strictEqual(await lastId(), 8);

      // The rest of this batch does not run, so the stream must not go on as if it had.
      (await openCursor(stream, rowsSql(-1), "DELETE FROM t")).close();
      await rejects(lastId(), { code: "STREAM_EXPIRED" });
      hrana.close();
      strictEqual((await client.execute("DELETE FROM t")).rowsAffected, 2);
    });
  }

  await test.step("POST / runs statements with parameters of every type", async () => {
    const body = `{"statements": [
      {"q": "INSERT INTO t VALUES(?, ?)", "params": [9223372036854775807, {"base64": "AP8"}]},
      "SELECT * FROM t",
      {"q": "SELECT :a a, @b b, $value c, :d d, :e e, :f f, 9e999 g",
       "params": {":a": 1.0, "b": "x'41'", "value": -0.0, "d": null, "e": true, "f": 1e2}}
    ]}`;
    const results = [
      '"columns":[],"rows":[],"rows_read":0,"rows_written":1',
      '"columns":["id","a"],"rows":[[9223372036854775807,{"base64":"AP8"}]],' +
      '"rows_read":1,"rows_written":0',
      `"columns":["a","b","c","d","e","f","g"],"rows":[[1.0,"x'41'",-0.0,null,1,100.0,null]],` +
      '"rows_read":1,"rows_written":0',
    ];
    const expected = `[${results.map((each) => `{"results":{${each}}}`).join()}]`;
    deepStrictEqual(await post(node, "/", body), [200, expected]);
    deepStrictEqual(await post(node, "/", { statements: [] }), [200, "[]"]);
    match((await post(node, "/", { statements: ["VACUUM"] })).join(), /^200,\[{"results"/);
  });

  await test.step("POST / writes nothing if a statement or the request is bad", async () => {
    const write = "DELETE FROM t";
    const failing = [
      [write, "SELECT * FROM u", write],
      ["BEGIN", write, "DROP TABLE u", "END"],
      [write, "SAVEPOINT s", "DROP TABLE u", "RELEASE s"],
    ];
    for (const statements of failing) {
      const [status, text] = await post(node, "/", { statements });
      deepStrictEqual(
        [status, JSON.parse(text).slice(-2)],
        [200, [{ error: "no such table: u" }, null]],
      );
    }
    const withParams = (params: unknown): unknown => ({ statements: [write, { q: "", params }] });
    const bad = [
      ["{", /not valid JSON/],
      ["[".repeat(50_000) + "]".repeat(50_000), /nested too deeply/],
      [{}, /statements must be an array/],
      [{ statements: [write, 1] }, /must be a string, or have q/],
      [{ statements: [`${write}; SELECT 1`] }, /more than one command/],
      [{ statements: [write, "BEGIN"] }, /interactive transaction not allowed/],
      [withParams(1), /params must be/],
      [withParams([[]]), /A parameter must be/],
      [withParams([{ base64: "!" }]), /A parameter must be/],
      ['{"statements":[{"q":"","params":[1e999]}]}', /out of range/],
    ] as const;
    for (const [body, message] of bad) {
      const [status, text] = await post(node, "/", body);
      strictEqual(status, 400, text);
      match(JSON.parse(text).error, message);
    }
    strictEqual((await client.execute("SELECT 1 FROM t")).rows.length, 1);
  });
  client.close();
});

Deno.test("POST / needs the permission query, and execute for a write", async () => {
  const path = await Deno.makeTempFile();
  await Deno.writeTextFile(
    path,
    JSON.stringify([
      { username: "r", password: "p", perms: ["query"] },
      { username: "*", perms: ["ready"] },
    ]),
  );
  await using node = await startNode({ flags: [`--auth=${path}`] });
  const reader = { authorization: `Basic ${btoa("r:p")}` };
  const run = async (sql: string, headers = {}): Promise<string> =>
    (await post(node, "/", { statements: [sql, "SELECT 1"] }, headers)).join();
  strictEqual(await run("SELECT 1"), "401,");
  match(await run("SELECT 7", reader), /^200,.*\[\[7\]\]/);
  match(await run("CREATE TABLE t(a)", reader), /^200,\[{"error":"not authorized.*"},null\]$/);
  await Deno.remove(path);
});
