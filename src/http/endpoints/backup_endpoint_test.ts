/**
 * Tests /db/backup and /db/load against a fake database: which requests reach it and which are
 * rejected.
 */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors.ts";
import { REQUESTS_IN_FLIGHT_MAX } from "../../base/limits.ts";
import { decodeBody, type ExecuteRequest } from "../../command/request.ts";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import { DenoEntropy } from "../../os/deno_entropy.ts";
import { FakeDatabase } from "../testing/fake_database.ts";
import { HttpApi } from "../http_api.ts";
import { BODY_BYTES_MAX } from "../limits.ts";

interface Setup {
  readonly api: HttpApi;
  readonly database: FakeDatabase;
  readonly clock: FakeClock;
}

function setUp({ bodyBytesMax = BODY_BYTES_MAX } = {}): Setup {
  const database = new FakeDatabase();
  const clock = new FakeClock();
  const api = new HttpApi({
    database,
    admin: database,
    clock,
    entropy: new DenoEntropy(),
    version: "v1.2.3",
    advertisedAddress: "dust:4001",
    bindAddress: "127.0.0.1:4001",
    allowOrigin: undefined,
    users: undefined,
    writeQueue: { capacity: 4, batchSize: 2, timeoutMs: 50, transaction: false },
    bodyBytesMax,
    requestsInFlightMax: REQUESTS_IN_FLIGHT_MAX,
    commandLine: ["serve", "data"],
    crash: (error) => {
      throw error;
    },
  });
  return { api, database, clock };
}

function call({ api }: Setup, path: string, init: RequestInit = {}): Promise<Response> {
  return api.handle(new Request(`http://h${path}`, init));
}

async function expectText(
  response: Promise<Response>,
  expected: { readonly status: number; readonly text: string },
): Promise<Response> {
  const answer = await response;
  deepStrictEqual({ status: answer.status, text: await answer.text() }, expected);
  return answer;
}

const post = (body: Uint8Array<ArrayBuffer>, headers: HeadersInit = {}): RequestInit => ({
  method: "POST",
  body,
  headers: { "content-length": String(body.length), ...headers },
});

Deno.test("GET /db/backup passes on its options and streams the backup", async () => {
  const setup = setUp();
  const plain = await expectText(call(setup, "/db/backup?fmt=other"), {
    status: 200,
    text: "backup",
  });
  strictEqual(plain.headers.get("Content-Type"), "application/octet-stream");
  strictEqual(plain.headers.get("Dust-Raft-Index"), "7");
  // The length lets an HTTP/1.0 client detect truncation.
  strictEqual(plain.headers.get("Content-Length"), "6");
  const path = "/db/backup?fmt=SQL&compress&tables=a,%20b,,&noleader&timeout=1s";
  const text = await expectText(call(setup, path), { status: 200, text: "backup" });
  strictEqual(text.headers.get("Content-Type"), "application/sql");
  strictEqual(text.headers.get("Content-Encoding"), null);
  deepStrictEqual(setup.database.calls.map(({ argument }) => argument), [
    {
      request: { format: "binary", vacuum: false, compress: false, tables: [] },
      options: { isStale: false, timeoutMs: 30_000 },
    },
    {
      request: { format: "sql", vacuum: false, compress: true, tables: ["a", "b"] },
      options: { isStale: true, timeoutMs: 1000 },
    },
  ]);
});

Deno.test("GET /db/backup waits for a proxy that pauses until its own client has caught up", async () => {
  const setup = setUp();
  const answer = await call(setup, "/db/backup");
  setup.clock.advance(10 * 60_000);
  strictEqual(await answer.text(), "backup");
  const left = await call(setup, "/db/backup");
  setup.clock.advance(20 * 60_000);
  await rejects(left.text(), { code: "canceled" });
});

Deno.test("GET /db/backup rejects resuming, because wget would splice two backups together", async () => {
  const setup = setUp();
  const from = (range: string): Promise<Response> =>
    call(setup, "/db/backup", { headers: { range } });
  await expectText(from("bytes=0-"), { status: 200, text: "backup" });
  await expectText(from("bytes=3-"), {
    status: 400,
    text: "Cannot resume a backup: restart the download\n",
  });
});

Deno.test("GET /db/backup reports why a backup failed", async () => {
  const setup = setUp();
  for (const format of ["sql", "delete"]) {
    await expectText(call(setup, `/db/backup?vacuum&fmt=${format}`), {
      status: 400,
      text: "invalid backup format\n",
    });
  }
  setup.database.backupText = new OperatingError("disk_full", "Cannot make backup: no room");
  await expectText(call(setup, "/db/backup"), {
    status: 507,
    text: "Cannot make backup: no room\n",
  });
  setup.database.leaderUrl = "http://leader:4001";
  const redirected = await call(setup, "/db/backup?redirect&fmt=sql");
  strictEqual(redirected.status, 301);
  strictEqual(redirected.headers.get("Location"), "http://leader:4001/db/backup?redirect&fmt=sql");
});

Deno.test("POST /db/load runs its whole body as one string, whatever the content type", async () => {
  const setup = setUp();
  setup.database.answer = { results: '[{"rows_affected":1}]', raftIndex: 3 };
  const sql = "BEGIN;\nINSERT INTO t VALUES('é');\nCOMMIT;\n";
  for (const headers of [{}, { "content-type": "application/json" }, { "idempotency-key": "k" }]) {
    const init = post(new TextEncoder().encode(sql), headers);
    await expectText(call(setup, "/db/load?transaction", init), {
      status: 200,
      text: '{"results":[{"rows_affected":1}]}',
    });
  }
  const calls = setup.database.calls.map(({ argument }) => argument as ExecuteRequest);
  deepStrictEqual(calls.map(({ idempotencyKey }) => idempotencyKey), [undefined, undefined, "k"]);
  for (const { body, transaction } of calls) {
    deepStrictEqual([body.kind, decodeBody(body.text), transaction], ["sql", sql, false]);
  }
});

Deno.test("POST /db/load rejects a body that it cannot load, and says what to do", async () => {
  const setup = setUp({ bodyBytesMax: 100 });
  const cases: [Uint8Array<ArrayBuffer>, number, RegExp][] = [
    [
      new Uint8Array(101),
      413,
      /over 100 bytes \(--http-max-body\); split the dump between statements/,
    ],
    [Uint8Array.of(0x27, 0xff, 0x27), 400, /not UTF-8; write such values in hex/],
    [Uint8Array.of(0x1f, 0x8b, 8), 400, /the file is compressed; unpack it first/],
    [Uint8Array.of(0x27, 0xc3), 400, /not UTF-8/],
  ];
  for (const [body, status, message] of cases) {
    const response = await call(setup, "/db/load", post(body));
    strictEqual(response.status, status);
    match(await response.text(), message);
  }
  deepStrictEqual(setup.database.calls, []);
});

Deno.test("POST /db/load converts files and special dumps to SQL, and responds to a file as rqlite does", async () => {
  const setup = setUp();
  const file = post(new TextEncoder().encode("SQLite format 3\0..."));
  const dump = post(new TextEncoder().encode("BEGIN;\nPRAGMA writable_schema=ON;\nCOMMIT;"));
  setup.database.answer = { results: '[{"rows_affected":1}]', raftIndex: 3 };
  await expectText(call(setup, "/db/load", file), { status: 200, text: '{"results":[]}' });
  await expectText(call(setup, "/db/load", dump), {
    status: 200,
    text: '{"results":[{"rows_affected":1}]}',
  });
  const names = setup.database.calls.map(({ name, argument }) =>
    name === "readLoad" ? argument : decodeBody((argument as ExecuteRequest).body.text)
  );
  deepStrictEqual(names, ["file", "SELECT 1", "dump", "SELECT 1"]);
  setup.database.answer = { results: '[{"error":"no such module: x"}]', raftIndex: 3 };
  await expectText(call(setup, "/db/load", file), {
    status: 500,
    text: "Cannot load database: no such module: x\n",
  });
});

Deno.test("POST /boot loads a file into a single-node cluster, and otherwise reports why not", async () => {
  const setup = setUp();
  const boot = (text: string): Promise<Response> =>
    call(setup, "/boot", post(new TextEncoder().encode(text)));
  const file = `SQLite format 3\0${"\0".repeat(500)}`;
  setup.database.answer = { results: '[{"rows_affected":1}]', raftIndex: 3 };
  await expectText(boot(file), { status: 200, text: "" });
  deepStrictEqual(setup.database.calls.map(({ name }) => name), ["nodes", "readLoad", "execute"]);
  await expectText(boot("SQLite format 3\0"), { status: 503, text: "EOF\n" });
  await expectText(boot("é".repeat(100)), { status: 400, text: "invalid SQLite data\n" });
  const contact = { reachable: false, error: "down" } as const;
  const member = { id: "n", address: "n:4002", voter: true, contact };
  setup.database.members = [member, member];
  await expectText(boot(file), { status: 503, text: "not single-node\n" });
  setup.database.leaderUrl = "http://leader:4001";
  await expectText(boot(file), { status: 503, text: "not leader\n" });
  strictEqual(setup.database.calls.filter(({ name }) => name === "execute").length, 1);
});
