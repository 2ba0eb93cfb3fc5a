import { notStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { ReusedThread } from "./deno_reused_thread.ts";
import { FakeClock } from "./testing/fake_clock.ts";
import type { NamingService } from "./testing/naming_worker.ts";

const SOURCE = new URL("./testing/naming_worker.ts", import.meta.url);

function reused() {
  const clock = new FakeClock();
  const threads = new ReusedThread<NamingService>(SOURCE, clock);
  const id = () => threads.use((thread) => thread.call("id", undefined));
  return { clock, threads, id, [Symbol.dispose]: () => threads.endAll() };
}

Deno.test("a job that repeats soon finds its thread waiting, until a long pause", async () => {
  using test = reused();
  const ids = new Set<string>();
  for (let job = 0; job < 1000; job++) {
    ids.add(await test.id());
    test.clock.advance(14_500);
  }
  // The first five have waited for 10 to 14 seconds.
  strictEqual(ids.size, 6);
  test.clock.advance(1_000);
  strictEqual(ids.has(await test.id()), false);
});

Deno.test("a thread is not kept after a failure, or if all were ended during its job", async () => {
  using test = reused();
  const first = await test.id();
  await rejects(test.threads.use(() => Promise.reject(new Error("failed"))), /failed/);
  const running = test.id();
  test.threads.endAll();
  notStrictEqual(await running, first);
  notStrictEqual(await test.id(), await running);
});
