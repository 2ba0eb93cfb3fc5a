import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { resultStream, UnreadResponses } from "./result_stream.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { RESPONSE_STALL_MS_MAX, UNREAD_BYTES_MAX } from "../limits.ts";
import { prettyJson } from "./pretty_json.ts";

interface Source {
  readonly stream: ReadableStream<Uint8Array>;
  pulled: number;
  cancelled: unknown;
}

/** A stream of `chunks` that counts how many were pulled. */
function source(chunks: readonly Uint8Array[], failure?: Error): Source {
  const state = { pulled: 0, cancelled: undefined as unknown };
  const stream = new ReadableStream<Uint8Array>(
    {
      pull: (controller) => {
        const chunk = chunks[state.pulled++];
        if (chunk !== undefined) controller.enqueue(chunk);
        else if (failure !== undefined) controller.error(failure);
        else controller.close();
      },
      cancel: (reason) => {
        state.cancelled = reason;
      },
    },
    { highWaterMark: 0 },
  );
  return Object.assign(state, { stream });
}

function answer(
  results: Source,
  options: { readonly clock?: FakeClock; readonly pretty?: boolean } = {},
): ReadableStream<Uint8Array> {
  const clock = options.clock ?? new FakeClock();
  return resultStream({
    head: '{"results":',
    results: results.stream,
    tail: ',"time":1}',
    pretty: options.pretty ?? false,
    stalls: new DelayedCalls({ clock, delayMs: RESPONSE_STALL_MS_MAX }),
  });
}

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);

Deno.test("resultStream() puts results between head and tail", async () => {
  const results = source([bytes('[{"a"'), bytes(":1}]")]);
  strictEqual(await new Response(answer(results)).text(), '{"results":[{"a":1}],"time":1}');
});

Deno.test("resultStream() pretty-prints even when a chunk ends inside a character", async () => {
  const text = '[{"é€":"\u{1f600}"},[]]';
  const chunks = [...bytes(text)].map((byte) => Uint8Array.of(byte));
  strictEqual(
    await new Response(answer(source(chunks), { pretty: true })).text(),
    prettyJson(`{"results":${text},"time":1}`),
  );
});

Deno.test("resultStream() pretty-prints a large row incrementally, so as not to block the event loop", async () => {
  const text = `[[${"1,".repeat(500_000)}"é"]]`;
  const chunks: Uint8Array[] = [];
  for await (const chunk of answer(source([bytes(text)]), { pretty: true })) chunks.push(chunk);
  ok(chunks.length > 15, `${chunks.length} pieces`);
  ok(await new Blob(chunks as BlobPart[]).text() === prettyJson(`{"results":${text},"time":1}`));
});

Deno.test("resultStream() reads a chunk only after the client has taken the previous one", async () => {
  const results = source(Array.from({ length: 100 }, () => bytes("x".repeat(1000))));
  const reader = answer(results).getReader();
  for (let count = 1; count <= 5; count++) {
    await reader.read();
    await Promise.resolve();
    ok(results.pulled <= count + 1, `${results.pulled} pulled after ${count}`);
  }
  await reader.cancel("enough");
  strictEqual(results.cancelled, "enough");
});

Deno.test("resultStream() disconnects a client that stops reading, and cancels the results", async () => {
  const clock = new FakeClock();
  const results = source([bytes("[1,"), bytes("2]")]);
  const reader = answer(results, { clock }).getReader();
  await reader.read();
  await new Promise((resolve) => setTimeout(resolve));
  clock.advance(2 * RESPONSE_STALL_MS_MAX);
  ok(results.cancelled instanceof Error);
  await rejects(reader.read(), /stopped reading/);
});

Deno.test("resultStream() does not count slow results as a client stall", async () => {
  const clock = new FakeClock();
  const { promise, resolve } = Promise.withResolvers<void>();
  const slow = new ReadableStream<Uint8Array>(
    {
      pull: async (controller) => {
        await promise;
        controller.enqueue(bytes("[]"));
        controller.close();
      },
    },
    { highWaterMark: 0 },
  );
  const text = new Response(answer({ stream: slow, pulled: 0, cancelled: undefined }, { clock }))
    .text();
  await new Promise((done) => setTimeout(done));
  clock.advance(10 * RESPONSE_STALL_MS_MAX);
  resolve();
  strictEqual(await text, '{"results":[],"time":1}');
});

Deno.test("resultStream() fails when the results fail", async () => {
  const reader = answer(source([bytes("[1")], new Error("read failed"))).getReader();
  const seen: string[] = [];
  await rejects(async () => {
    for (;;) {
      const { done, value } = await reader.read();
      if (done) break;
      seen.push(new TextDecoder().decode(value));
    }
  }, /read failed/);
  deepStrictEqual(seen, ['{"results":', "[1"]);
});

Deno.test("UnreadResponses.stream() aborts the least recently read stream when the total exceeds the limit", async () => {
  const texts = new UnreadResponses(
    new DelayedCalls({ clock: new FakeClock(), delayMs: RESPONSE_STALL_MS_MAX }),
  );
  const text = `${"x".repeat(UNREAD_BYTES_MAX / 2 - 2)}\u{1f600}`;
  const [first, second] = [texts.stream([text]).getReader(), texts.stream([text]).getReader()];
  await first.read();
  const third = texts.stream([text]);
  await rejects(second.read(), { code: "overloaded" });
  ok((await first.read()).value !== undefined);
  ok(await new Response(third as ReadableStream<Uint8Array<ArrayBuffer>>).text() === text);
});
