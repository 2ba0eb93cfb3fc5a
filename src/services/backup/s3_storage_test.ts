/**
 * Tests backups in S3, as single and multipart uploads.
 */
import { deepStrictEqual, ok, rejects, strictEqual, throws } from "node:assert/strict";
import { Buffer } from "node:buffer";
import { FakeS3, refusal } from "../../../tests/support/fakes/fake_s3.ts";
import type { Timer } from "../../base/os/clock.ts";
import { ATTEMPTS_MAX } from "./retry.ts";
import { partBytes } from "./s3_parts.ts";
import type { S3Storage } from "./s3_storage.ts";
import { AlreadyExistsError, TransientStorageError } from "./storage.ts";
import { NoBackoffClock, testS3Storage } from "./testing/test_s3_storage.ts";

const SIGNAL = new AbortController().signal;
const MIB = 1024 * 1024;

function storageAt(
  endpoint: string,
  bucket: string,
  options: Pick<Parameters<typeof testS3Storage>[0], "forcePathStyle" | "clock"> = {},
): S3Storage {
  return testS3Storage({ endpoint, bucket, path: "a folder/db.gz", ...options });
}

/** Every timer fires after 200 ms. */
class FastTimerClock extends NoBackoffClock {
  override startTimer(_delayMs: number, callback: () => void): Timer {
    return super.startTimer(200, callback);
  }
}

/** Yields `sizeBytes` bytes in chunks of 1 MiB, each filled with its index. */
function* pieces(sizeBytes: number): Generator<Uint8Array> {
  for (let at = 0; at < sizeBytes; at += MIB) {
    yield new Uint8Array(Math.min(MIB, sizeBytes - at)).fill(at / MIB);
  }
}

Deno.test("S3Storage.save() stores backups of any size, using multipart uploads for large ones", async () => {
  await using server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups");
  for (const sizeBytes of [0, 5, 16 * MIB, 33 * MIB + 1]) {
    const name = `${sizeBytes} (it's db*!).gz`;
    const content = ReadableStream.from(pieces(sizeBytes));
    strictEqual(await storage.save(content, { name, signal: SIGNAL }), sizeBytes);
    const found = server.objects.get(`a folder/${name}`);
    strictEqual(found?.length, sizeBytes);
    ok(found.every((byte, at) => byte === Math.floor(at / MIB)));
    const read = await storage.read({ name, signal: SIGNAL });
    strictEqual(Buffer.compare(await new Response(read).bytes(), found), 0);
  }
  strictEqual(server.uploads.size, 0);
  const missing = storage.read({ name: "none", signal: SIGNAL });
  await rejects(missing, { message: "status 404: NoSuchKey: No." });
});

Deno.test("S3Storage.save() keeps the previous backup and leaves no parts if an upload fails", async () => {
  await using server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups");
  const options = { name: "db.gz", signal: SIGNAL };
  await storage.save(ReadableStream.from(pieces(1)), options);
  const broken = ReadableStream.from((function* (): Generator<Uint8Array> {
    yield* pieces(20 * MIB);
    throw new Error("broke off");
  })());
  await rejects(storage.save(broken, options), /broke off/);
  deepStrictEqual(server.objects.get("a folder/db.gz"), new Uint8Array(1));
  strictEqual(server.uploads.size, 0);
  const elsewhere = storageAt(server.endpoint, "none");
  const content = ReadableStream.from(pieces(1));
  await rejects(elsewhere.save(content, options), { message: "status 404: NoSuchBucket: No." });
});

Deno.test("S3Storage.save() with ifAbsent overwrites nothing, in one request or in parts", async () => {
  await using server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups");
  const options = { name: "db.gz", signal: SIGNAL, ifAbsent: true };
  await storage.save(ReadableStream.from(pieces(1)), options);
  for (const sizeBytes of [2, 17 * MIB]) {
    await rejects(
      storage.save(ReadableStream.from(pieces(sizeBytes)), options),
      AlreadyExistsError,
    );
  }
  deepStrictEqual([server.objects.get("a folder/db.gz")?.length, server.uploads.size], [1, 0]);
});

Deno.test("S3Storage.save() repeats a request after a conflict, but not the end of a multipart upload", async () => {
  await using server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups");
  const save = (name: string, sizeBytes: number) =>
    storage.save(ReadableStream.from(pieces(sizeBytes)), { name, signal: SIGNAL, ifAbsent: true });
  let conditionalCount = 0;
  server.outage = ({ headers }) => {
    if (!headers.has("if-none-match") || conditionalCount++ > 0) return Promise.resolve(undefined);
    server.uploads.clear();
    return Promise.resolve(refusal(409, "ConditionalRequestConflict"));
  };
  strictEqual(await save("small", 5), 5);
  conditionalCount = 0;
  await rejects(save("large", 17 * MIB), /ConditionalRequestConflict/);
  strictEqual(conditionalCount, 1);
  strictEqual(await save("large", 17 * MIB), 17 * MIB);
});

Deno.test("S3Storage lists its folder across pages, and removes backups", async () => {
  await using server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups");
  const names = ["1", "2 & it's+", "3", "4", "5"];
  for (const name of [...names, "", "sub/6"]) {
    server.objects.set(`a folder/${name}`, new Uint8Array(1));
  }
  server.objects.set("a folder 2/7", new Uint8Array(1));
  deepStrictEqual(await storage.list({ signal: SIGNAL }), names);
  for (const name of ["2 & it's+", "4", "none"]) await storage.remove({ name, signal: SIGNAL });
  deepStrictEqual(await storage.list({ signal: SIGNAL }), ["1", "3", "5"]);
});

Deno.test("S3Storage reports its location without secrets", () => {
  strictEqual(storageAt("https://s.example", "b").place, "https://s.example/b/a folder/db.gz");
});

Deno.test("S3Storage reports why the storage is unreachable", async () => {
  const server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups");
  await server[Symbol.asyncDispose]();
  const saved = storage.save(ReadableStream.from(pieces(1)), { name: "db.gz", signal: SIGNAL });
  await rejects(saved, /^Error: client error \(Connect\): .*Connection refused/);
});

Deno.test("S3Storage.read() reports a truncated response as a transient error", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const server = (async (): Promise<void> => {
    using connection = await listener.accept();
    await connection.read(new Uint8Array(4096));
    await connection.write(
      new TextEncoder().encode("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\nhalf"),
    );
  })();
  const storage = storageAt(`http://127.0.0.1:${listener.addr.port}`, "backups");
  const content = await storage.read({ name: "db.gz", signal: SIGNAL });
  await server;
  await rejects(new Response(content).bytes(), TransientStorageError);
});

Deno.test("S3Storage.read() times out on a stalled storage, which would silently stop automatic backups", async () => {
  const clock = new FastTimerClock();
  const server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups", { clock });
  server.objects.set("a folder/db.gz", new Uint8Array(2));
  server.isStuck = true;
  const reading = storage.read({ name: "db.gz", signal: SIGNAL });
  await rejects(reading.then((content) => new Response(content).bytes()), TransientStorageError);
  await server[Symbol.asyncDispose]();
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  const silent = storageAt(`http://127.0.0.1:${listener.addr.port}`, "backups", { clock });
  await rejects(silent.read({ name: "db.gz", signal: SIGNAL }), TransientStorageError);
});

Deno.test("S3Storage uses path-style addressing if the bucket cannot be a subdomain", async () => {
  await using server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups", { forcePathStyle: false });
  await storage.save(ReadableStream.from(pieces(1)), { name: "db.gz", signal: SIGNAL });
  deepStrictEqual([...server.objects.keys()], ["a folder/db.gz"]);
});

Deno.test("S3Storage.save() fails unless the response confirms that the backup was stored", async () => {
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    ({ url }) => {
      if (url.includes("/moved/")) return Response.redirect(new URL("/login", url), 303);
      if (!url.includes("/endless/")) return new Response("Welcome");
      const pull = (stream: ReadableStreamDefaultController): void =>
        stream.enqueue(new Uint8Array(MIB));
      return new Response(new ReadableStream({ pull }), { status: 403 });
    },
  );
  const endpoint = `http://127.0.0.1:${server.addr.port}`;
  const save = (bucket: string): Promise<number> =>
    storageAt(endpoint, bucket).save(ReadableStream.from(pieces(1)), {
      name: "db.gz",
      signal: SIGNAL,
    });
  await rejects(save("moved"), { message: "status 303: invalid S3 response" });
  await rejects(save("b"), { message: "invalid S3 response" });
  await rejects(save("endless"), { message: "status 403: invalid S3 response" });
});

Deno.test("S3Storage repeats a request after a transient error, and after no other", async () => {
  await using server = new FakeS3("backups");
  const storage = storageAt(server.endpoint, "backups");
  const attemptsFor = async (status: number, code: string): Promise<number> => {
    server.readCount = 0;
    server.readFaults = Array.from({ length: 20 }, () => refusal(status, code));
    await rejects(storage.read({ name: "db.gz", signal: SIGNAL }), new RegExp(code));
    return server.readCount;
  };
  const transient = { RequestTimeout: 400, OperationAborted: 409, SlowDown: 503, Proxy: 502 };
  for (const [code, status] of Object.entries(transient)) {
    strictEqual(await attemptsFor(status, code), ATTEMPTS_MAX, code);
  }
  const permanent = { ExpiredToken: 400, AccessDenied: 403, NoSuchKey: 404, NotImplemented: 501 };
  for (const [code, status] of Object.entries(permanent)) {
    strictEqual(await attemptsFor(status, code), 1, code);
  }
});

Deno.test("S3Storage names the region of a bucket that redirects", async () => {
  await using server = new FakeS3("backups");
  const headers = { "x-amz-bucket-region": "ap-south-1" };
  server.readFaults = [new Response(null, { status: 301, headers })];
  await rejects(storageAt(server.endpoint, "backups").read({ name: "db.gz", signal: SIGNAL }), {
    message: "the bucket is in region ap-south-1, not eu-west-1; set sub.region or AWS_REGION",
  });
});

Deno.test("partBytes() fits more than a terabyte into S3's 10,000 parts", () => {
  const sizes = Array.from({ length: 10_000 }, (_, at) => partBytes(at + 1));
  ok(sizes.every((size) => size >= 5 * MIB && size <= 5 * 1024 * MIB));
  ok(sizes.reduce((sum, size) => sum + size) > 1.2e12);
  ok(sizes.filter((size) => size === 16 * MIB).length * 16 * MIB > 150e9);
  throws(() => partBytes(10_001), /exceeds 1.2 TB/);
});

Deno.test("S3Storage.save() asks for encryption when it begins a multipart upload, and not for the parts", async () => {
  await using server = new FakeS3("backups");
  const requests: string[] = [];
  server.outage = ({ method, headers }) => {
    const sent = [...headers].filter(([name]) => name.includes("encryption"));
    ok(sent.every(([name]) => headers.get("authorization")?.includes(name)));
    requests.push([method, ...sent.map(([, value]) => value)].join(" "));
    return Promise.resolve(undefined);
  };
  const encryption = { algorithm: "aws:kms:dsse", keyId: "alias/a" } as const;
  const storage = testS3Storage({
    endpoint: server.endpoint,
    bucket: "backups",
    path: "db",
    encryption,
  });
  await storage.save(ReadableStream.from(pieces(17 * MIB)), { name: "db", signal: SIGNAL });
  deepStrictEqual(requests, ["POST aws:kms:dsse alias/a", "PUT", "PUT", "POST"]);
});
