import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { DenoClock } from "../../../base/os/deno_clock.ts";
import { scaledLimit } from "../../../base/os/deno_memory_budget.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import {
  BODY_BYTES_MAX,
  BODY_IDLE_MS_MAX,
  BODY_PACE_BYTES,
  LARGE_BODIES_BYTES_MAX,
  SMALL_BODIES_BYTES_MAX,
  SMALL_BODY_BYTES_MAX,
} from "../limits.ts";
import { BodyReader } from "./request_body.ts";

function reader(): BodyReader {
  return new BodyReader({ clock: new DenoClock(), bodyBytesMax: BODY_BYTES_MAX });
}

function request(body: BodyInit, headers: HeadersInit = {}): Request {
  return new Request("http://h/", { method: "POST", body, headers });
}

/** A body without a length: `count` chunks of `sizeBytes` spaces. */
function chunks(count: number, sizeBytes: number): ReadableStream<Uint8Array> {
  const chunk = new Uint8Array(sizeBytes).fill(0x20);
  let left = count;
  return new ReadableStream({
    pull: (controller) => left-- > 0 ? controller.enqueue(chunk) : controller.close(),
  });
}

const withCode = (code: string) => (error: unknown): boolean =>
  error instanceof OperatingError && error.code === code;

Deno.test("BodyReader.read() reads bodies with and without a length", async () => {
  const bodies = reader();
  const announced = await bodies.read(request("é", { "content-length": "2" }));
  deepStrictEqual(announced, { text: "é", sizeBytes: 2 });
  const streamed = await bodies.read(request(chunks(3, 10)));
  deepStrictEqual(streamed, { text: " ".repeat(30), sizeBytes: 30 });
  deepStrictEqual(await bodies.read(new Request("http://h/", { method: "POST" })), {
    text: "",
    sizeBytes: 0,
  });
  strictEqual(bodies.heldBytes, 32);
  bodies.release(announced.sizeBytes);
  bodies.release(streamed.sizeBytes);
  strictEqual(bodies.heldBytes, 0);
});

Deno.test("BodyReader.read() accepts a Content-Length that a proxy has duplicated", async () => {
  const body = await reader().read(request("[]", { "content-length": "2, 2" }));
  deepStrictEqual(body, { text: "[]", sizeBytes: 2 });
});

Deno.test("BodyReader.read() rejects invalid UTF-8 with its offset, and releases the body", async () => {
  const bodies = reader();
  for (const offset of [3, SMALL_BODY_BYTES_MAX + 1]) {
    const bytes = new Uint8Array(offset + 2).fill(0x20).fill(0xeb, offset, offset + 1);
    bytes.set(new TextEncoder().encode("\ufffd"));
    for (
      const headers of [{ "transfer-encoding": "chunked" }, { "content-length": `${bytes.length}` }]
    ) {
      const error = { code: "bad_request", message: new RegExp(`not UTF-8: .* offset ${offset};`) };
      await rejects(bodies.read(request(bytes, headers)), error);
      await rejects(bodies.readComplete(request(bytes, headers)), error);
    }
  }
  strictEqual(bodies.heldBytes, 0);
  strictEqual((await bodies.read(request("a\ufffdb"))).text, "a\ufffdb");
});

Deno.test("BodyReader.read() returns a large body as bytes, in an exactly sized buffer if the length is known", async () => {
  const bodies = reader();
  const size = 3 * SMALL_BODY_BYTES_MAX;
  const text = "é".repeat(size / 2);
  const announced = await bodies.read(request(text, { "content-length": String(size) }));
  ok(announced.text instanceof Uint8Array);
  deepStrictEqual([announced.text.length, announced.text.buffer.byteLength], [size, size]);
  strictEqual(new TextDecoder().decode(announced.text), text);
  const streamed = await bodies.read(request(chunks(size / 1000, 1000)));
  ok(streamed.text instanceof Uint8Array);
  strictEqual(streamed.text.length, streamed.sizeBytes);
  ok(streamed.text.every((byte) => byte === 0x20));
});

Deno.test("BodyReader.read() stops a body without a length at the limit, and releases its bytes", async () => {
  const bodies = reader();
  const size = 16 * 1024 * 1024;
  const exact = await bodies.read(request(chunks(BODY_BYTES_MAX / size, size)));
  strictEqual(exact.sizeBytes, BODY_BYTES_MAX);
  bodies.release(exact.sizeBytes);
  await rejects(
    bodies.read(request(chunks(BODY_BYTES_MAX / size + 1, size))),
    withCode("too_large"),
  );
  strictEqual(bodies.heldBytes, 0);
});

Deno.test("BodyReader.read() limits the totals of large and of small bodies separately", async () => {
  const bodies = reader();
  const never = (sizeBytes: number): Request =>
    request(new ReadableStream(), { "content-length": String(sizeBytes) });
  const large = [];
  const size = 16 * 1024 * 1024;
  while (bodies.heldBytes < LARGE_BODIES_BYTES_MAX) {
    large.push(await bodies.read(request(chunks(BODY_BYTES_MAX / size, size))));
  }
  await rejects(bodies.read(request(chunks(2, 40_000))), withCode("overloaded"));
  strictEqual(bodies.heldBytes, LARGE_BODIES_BYTES_MAX);
  bodies.release((await bodies.read(request(chunks(1, 1)))).sizeBytes);
  const left = scaledLimit(SMALL_BODIES_BYTES_MAX);
  const small = Array.from(
    { length: left / SMALL_BODY_BYTES_MAX },
    () => bodies.read(never(SMALL_BODY_BYTES_MAX)),
  );
  strictEqual(bodies.heldBytes, LARGE_BODIES_BYTES_MAX + small.length * SMALL_BODY_BYTES_MAX);
  await rejects(bodies.read(never(SMALL_BODY_BYTES_MAX)), withCode("overloaded"));
  await rejects(bodies.read(request(chunks(1, SMALL_BODY_BYTES_MAX))), withCode("overloaded"));
  strictEqual(large.length, 3);
  for (const { sizeBytes } of large) bodies.release(sizeBytes);
});

Deno.test("BodyReader.read() counts only received bytes, so announced large bodies do not lock out others", async () => {
  const bodies = reader();
  const headers = { "content-length": String(BODY_BYTES_MAX) };
  const slow = Array.from(
    { length: 100 },
    () => bodies.read(request(new ReadableStream(), headers)),
  );
  const { sizeBytes } = await bodies.read(request(chunks(2, SMALL_BODY_BYTES_MAX)));
  deepStrictEqual([slow.length, bodies.heldBytes], [100, sizeBytes]);
});

Deno.test("BodyReader.read() times out on a large body that arrives too slowly", async () => {
  const clock = new FakeClock();
  const bodies = new BodyReader({ clock, bodyBytesMax: BODY_BYTES_MAX });
  for (const [sizeBytes, isRefused] of [[BODY_PACE_BYTES, false], [1000, true]] as const) {
    let left = 8;
    const body = new ReadableStream<Uint8Array>(
      {
        pull: (controller) => {
          clock.advance(BODY_IDLE_MS_MAX * 0.75);
          if (left-- === 0) controller.close();
          else controller.enqueue(new Uint8Array(sizeBytes).fill(0x20));
        },
      },
      { highWaterMark: 0 },
    );
    const reading = bodies.read(request(body, { "transfer-encoding": "chunked" }));
    if (isRefused) await rejects(reading, withCode("canceled"));
    else bodies.release((await reading).sizeBytes);
    strictEqual(bodies.heldBytes, 0);
  }
});

Deno.test("BodyReader.read() releases a small body's bytes when it stalls, however it ends later", async () => {
  for (const end of ["close", "error"] as const) {
    const clock = new FakeClock();
    const bodies = new BodyReader({ clock, bodyBytesMax: BODY_BYTES_MAX });
    const other = await bodies.read(request("[]", { "content-length": "2" }));
    const { readable, writable } = new TransformStream<Uint8Array, Uint8Array>();
    const reading = bodies.read(request(readable, { "content-length": "2" }));
    clock.advance(2 * BODY_IDLE_MS_MAX);
    await rejects(reading, withCode("canceled"));
    await (end === "close" ? writable.close() : writable.abort(new TypeError("reset")));
    await new Promise((resolve) => setTimeout(resolve, 0));
    strictEqual(bodies.heldBytes, other.sizeBytes, end);
  }
});

Deno.test("BodyReader.read() rejects a truncated body, and releases its bytes", async () => {
  const bodies = reader();
  const broken = (): ReadableStream =>
    new ReadableStream({ pull: (controller) => controller.error(new TypeError("reset")) });
  await rejects(bodies.read(request(broken())), withCode("bad_request"));
  await rejects(
    bodies.read(request(broken(), { "content-length": "10" })),
    withCode("bad_request"),
  );
  await rejects(
    bodies.read(request(broken(), { "content-length": "100000" })),
    withCode("bad_request"),
  );
  strictEqual(bodies.heldBytes, 0);
});

Deno.test("BodyReader.read() creates no stream for a small body, which would cost more than reading it", async () => {
  class Watched extends Request {
    override get body(): Request["body"] {
      throw new Error("made a stream");
    }
  }
  const options = { method: "POST", body: "[]", headers: { "content-length": "2" } };
  strictEqual((await reader().read(new Watched("http://h/", options))).text, "[]");
});

Deno.test("BodyReader lets other sockets be read although a body's next chunk is always ready", async () => {
  using listener = Deno.listen({ hostname: "127.0.0.1", port: 0 });
  using client = await Deno.connect({ port: listener.addr.port });
  using server = await listener.accept();
  const body = reader().stream(request(chunks(4000, 65_000), { "content-length": "260000000" }));
  const wasOver = server.read(new Uint8Array(1)).then(() => body.isOver);
  await Promise.all([client.write(new Uint8Array(1)), body.drain()]);
  await body.close();
  strictEqual(await wasOver, false);
});
