/**
 * Tests /db/backup and /db/load against a fake database: which requests reach it and which are
 * rejected.
 */
import { deepStrictEqual, match, rejects, strictEqual } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import { OperatingError } from "../../../base/errors/errors.ts";
import {
  decodeBody,
  type ExecuteRequest,
  type LoadRequest,
  type TextBody,
} from "../../../command/request.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { FakeDatabase } from "../testing/fake_database.ts";
import type { HttpApi } from "../http_api.ts";
import { BODY_BYTES_MAX, BODY_IDLE_MS_MAX } from "../limits.ts";
import { testApi } from "../testing/test_api.ts";

interface Setup {
  readonly api: HttpApi;
  readonly database: FakeDatabase;
  readonly clock: FakeClock;
}

function setUp({ bodyBytesMax = BODY_BYTES_MAX } = {}): Setup {
  const database = new FakeDatabase();
  const clock = new FakeClock();
  const api = testApi(database, { clock, bodyBytesMax });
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
    deepStrictEqual(
      [body.kind, decodeBody((body as TextBody).text), transaction],
      ["sql", sql, false],
    );
  }
});

const utf8 = (text: string): Uint8Array<ArrayBuffer> => new TextEncoder().encode(text);
const utf16 = (text: string): Buffer<ArrayBuffer> => Buffer.from(text, "utf16le");
const gzip = (bytes: Uint8Array): Uint8Array<ArrayBuffer> => new Uint8Array(gzipSync(bytes));

function chunked(bytes: Uint8Array, chunkBytes: number): RequestInit {
  function* chunks(): Generator<Uint8Array> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.slice(at, at + chunkBytes);
  }
  const headers = { "transfer-encoding": "chunked" };
  return { method: "POST", body: ReadableStream.from(chunks()), headers };
}

/** `sizeBytes` bytes whose header says that they are `pages` pages of 512 bytes. */
function fileOf(pages: number, sizeBytes: number): Uint8Array<ArrayBuffer> {
  const file = Buffer.alloc(sizeBytes);
  file.write("SQLite format 3\0");
  file.writeUint16BE(512, 16);
  file.writeUint32BE(pages, 28);
  return new Uint8Array(file);
}

/** The last call to the database: how it was loaded, and what. */
function lastLoad({ database }: Setup): readonly [string, Uint8Array] {
  const { name, argument } = database.calls.at(-1) ?? {};
  if (name === "execute") {
    return [name, utf8(decodeBody((argument as { body: TextBody }).body.text))];
  }
  const { kind, content } = argument as { readonly kind: string; readonly content: Uint8Array };
  return [kind, content];
}

Deno.test("POST /db/load takes SQL in every encoding and chunking, as one entry if it fits", async () => {
  const sql = "INSERT INTO t VALUES('é€😀\x01');\r\n".repeat(30);
  const { length } = utf8(sql);
  const forms = [sql, `\ufeff${sql}`].flatMap((text) => [
    utf8(text),
    utf16(text),
    utf16(text).swap16(),
  ]).map((form) => new Uint8Array(form));
  for (const [bodyBytesMax, way] of [[length, "execute"], [length - 1, "sql"]] as const) {
    const setup = setUp({ bodyBytesMax });
    for (const body of [...forms, ...forms.map(gzip)]) {
      for (const init of [post(body), chunked(body, 1), chunked(body, 77)]) {
        await expectText(call(setup, "/db/load", init), { status: 200, text: '{"results":[]}' });
        deepStrictEqual(lastLoad(setup), [way, utf8(sql)]);
        setup.database.calls.length = 0;
      }
    }
  }
});

Deno.test("POST /db/load streams files, and dumps that write the schema table", async () => {
  const setup = setUp({ bodyBytesMax: 100 });
  const file = fileOf(2, 1024);
  const dump = utf8("BEGIN;\nPRAGMA writable_schema=ON;\nCOMMIT;");
  for (const [kind, content] of [["file", file], ["sql", dump]] as const) {
    for (const init of [post(content), post(gzip(content)), chunked(content, 7)]) {
      await expectText(call(setup, "/db/load", init), { status: 200, text: '{"results":[]}' });
      deepStrictEqual(lastLoad(setup), [kind, content]);
      setup.database.calls.length = 0;
    }
  }
});

Deno.test("POST /db/load rejects a body that it cannot load, and names the cause", async () => {
  const lines = utf8("SELECT 'é';\n".repeat(100));
  const cases: [Uint8Array, RegExp][] = [
    [new Uint8Array(0), /the body is empty/],
    [gzip(new Uint8Array(0)), /the body is empty/],
    [utf8("\ufeff"), /the body is empty/],
    [utf16("\ufeff"), /the body is empty/],
    [Uint8Array.of(0x27, 0xff, 0x27), /not UTF-8 \(line 1\).*CAST/],
    [Uint8Array.of(...lines, 0xe9, ...lines), /not UTF-8 \(line 101\)/],
    [Uint8Array.of(...lines, 0xc3), /not UTF-8 \(line 101\)/],
    [utf16("SELECT 1;").subarray(0, -1), /invalid or truncated UTF-16/],
    [gzip(lines).subarray(0, -1), /gzip data is truncated or corrupt/],
    [Uint8Array.from({ length: 4096 }, (_, at) => at * 167 + 13), /may be encrypted or corrupt\n$/],
    [Uint8Array.of(...gzip(lines), ...gzip(lines)), /more data follows the end of the gzip/],
    [new Uint8Array(4096), /may be encrypted or corrupt\n$/],
    [utf8("PK\x03\x04..."), /is a zip archive/],
    [fileOf(3, 1024), /truncated: it has 1024 bytes, and its header says 1536/],
    [gzip(fileOf(3, 1024)), /truncated: it has 1024 bytes, and its header says 1536/],
  ];
  for (const setup of [setUp(), setUp({ bodyBytesMax: 100 })]) {
    for (const [body, message] of cases) {
      for (const init of [post(new Uint8Array(body)), chunked(body, 5)]) {
        const response = await call(setup, "/db/load", init);
        match(await response.text(), message);
        strictEqual(response.status, 400);
      }
    }
    deepStrictEqual(setup.database.calls, []);
  }
});

Deno.test("POST /db/load gives up on a stalled upload", async () => {
  const setup = setUp();
  const body = new ReadableStream({ start: (controller) => controller.enqueue(fileOf(9, 1024)) });
  const headers = { "content-length": "4608" };
  const response = call(setup, "/db/load", { method: "POST", body, headers });
  await new Promise((resolve) => setTimeout(resolve));
  setup.clock.advance(2 * BODY_IDLE_MS_MAX);
  const text = "Cannot read request: timed out waiting for the body\n";
  await expectText(response, { status: 408, text });
});

Deno.test("POST /db/load aborts a load when the client disconnects, or a follower's timeout passes", async () => {
  const setup = setUp();
  setup.database.leaderUrl = "http://leader:4001";
  setup.database.answer = async () => {
    const { signal } = setup.database.calls.at(-1)?.argument as LoadRequest;
    setup.clock.advance(1000);
    if (!signal.aborted) return { results: "[]", raftIndex: 1 };
    return await Promise.reject(new OperatingError("canceled", "The call was canceled"));
  };
  const init = post(fileOf(1, 512));
  await expectText(call(setup, "/db/load?timeout=2s", init), {
    status: 200,
    text: '{"results":[]}',
  });
  await expectText(call(setup, "/db/load?timeout=500ms", init), {
    status: 500,
    text: "timeout waiting for the leader to respond; the load may still take effect\n",
  });
  await expectText(call(setup, "/db/load", { ...init, signal: AbortSignal.abort() }), {
    status: 408,
    text: "The client has disconnected\n",
  });
  strictEqual((await call(setup, "/db/load?redirect", init)).status, 301);
});

Deno.test("POST /boot loads a file into a single-node cluster, and otherwise reports why not", async () => {
  const setup = setUp();
  const boot = (text: string): Promise<Response> =>
    call(setup, "/boot", post(new TextEncoder().encode(text)));
  const file = `SQLite format 3\0${"\0".repeat(500)}`;
  setup.database.answer = { results: '[{"rows_affected":1}]', raftIndex: 3 };
  await expectText(boot(file), { status: 200, text: "" });
  deepStrictEqual(setup.database.calls.map(({ name }) => name), ["nodes", "load"]);
  await expectText(boot("SQLite format 3\0"), { status: 503, text: "EOF\n" });
  await expectText(boot("é".repeat(100)), { status: 400, text: "invalid SQLite data\n" });
  const contact = { reachable: false, error: "down" } as const;
  const member = { id: "n", address: "n:4002", voter: true, contact };
  setup.database.members = [member, member];
  await expectText(boot(file), { status: 503, text: "not single-node\n" });
  setup.database.leaderUrl = "http://leader:4001";
  await expectText(boot(file), { status: 503, text: "not leader\n" });
  strictEqual(setup.database.calls.filter(({ name }) => name === "load").length, 1);
});
