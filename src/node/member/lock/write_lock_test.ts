import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { reasonText } from "../../../base/errors/error_reasons.ts";
import type { OperatingError } from "../../../base/errors/errors.ts";
import { settle } from "../../testing/fakes.ts";
import { LOCK_WAIT_MS_MAX, type LockTicket, WriteLock } from "./write_lock.ts";

/** A lock on a leader whose state the test sets, and a record of what its users experience. */
class Setup {
  isLeading = true;
  isDrained = true;
  isStalled = false;
  readonly lock = new WriteLock({
    isStalled: () => this.isStalled,
    isLeading: () => this.isLeading,
    isDrained: () => this.isDrained,
  });
  readonly #events: string[] = [];

  acquire(name: string): LockTicket {
    const ticket = this.lock.acquire(() => this.#events.push(`${name} lost`));
    ticket.granted.then(() => this.#events.push(`${name} granted`), this.#onError(name));
    return ticket;
  }

  write(name: string): void {
    this.lock.defer(() => {
      this.isDrained = false;
      this.#events.push(`${name} proposed`);
    }, this.#onError(name));
  }

  drain(): void {
    this.isDrained = true;
    this.lock.poll();
  }

  /** The events since the last call. */
  async take(): Promise<readonly string[]> {
    await settle();
    return this.#events.splice(0);
  }

  #onError(name: string): (error: OperatingError) => void {
    return ({ code, message }) =>
      this.#events.push(`${name} ${message === reasonText("locked") ? "locked" : code}`);
  }
}

Deno.test("WriteLock holds back writes at once, but is granted only when earlier ones are applied (F2)", async () => {
  const setup = new Setup();
  setup.isDrained = false;
  const ticket = setup.acquire("a");
  deepStrictEqual(
    [await setup.take(), setup.lock.isClosed, setup.lock.isGranted],
    [[], true, false],
  );
  setup.drain();
  deepStrictEqual([await setup.take(), setup.lock.isGranted], [["a granted"], true]);
  ticket.release();
  deepStrictEqual([setup.lock.isClosed, setup.lock.isGranted], [false, false]);
});

Deno.test("WriteLock serves transactions in order of arrival, with all waiting writes between two of them (F2)", async () => {
  const setup = new Setup();
  const [a, b] = [setup.acquire("a"), setup.acquire("b")];
  setup.write("first");
  setup.acquire("c");
  setup.write("second");
  deepStrictEqual([await setup.take(), setup.lock.waitingCount], [["a granted"], 4]);
  a.release();
  setup.write("third");
  deepStrictEqual(await setup.take(), ["first proposed", "second proposed"]);
  setup.drain();
  a.release();
  deepStrictEqual(await setup.take(), ["b granted"]);
  b.release();
  setup.drain();
  deepStrictEqual(await setup.take(), ["third proposed", "c granted"]);
  strictEqual(setup.lock.waitingCount, 0);
});

Deno.test("WriteLock lets a transaction leave the line without affecting the holder", async () => {
  const setup = new Setup();
  const [a, b] = [setup.acquire("a"), setup.acquire("b"), setup.acquire("c")];
  setup.write("write");
  b.release();
  deepStrictEqual(await setup.take(), ["a granted", "b canceled"]);
  a.release();
  setup.drain();
  deepStrictEqual(await setup.take(), ["write proposed", "c granted"]);
});

Deno.test("WriteLock fails a waiter after its time behind transactions, not counting time behind a long write (A4, F2)", async () => {
  const setup = new Setup();
  setup.isDrained = false;
  const a = setup.acquire("a");
  setup.acquire("b");
  setup.write("early");
  const grantedMs = 10 * LOCK_WAIT_MS_MAX;
  setup.isStalled = true;
  setup.lock.tick(grantedMs);
  setup.isStalled = false;
  setup.drain();
  setup.lock.tick(grantedMs + LOCK_WAIT_MS_MAX - 1);
  setup.write("late");
  deepStrictEqual(await setup.take(), ["a granted"]);
  setup.lock.tick(grantedMs + LOCK_WAIT_MS_MAX);
  deepStrictEqual(await setup.take(), ["early locked", "b locked"]);
  a.release();
  deepStrictEqual([await setup.take(), setup.lock.isClosed], [["late proposed"], false]);
});

Deno.test("WriteLock fails the first in line if the log does not drain, and lets writes go on (F2)", async () => {
  const setup = new Setup();
  setup.isDrained = false;
  setup.acquire("a");
  setup.lock.tick(1);
  setup.write("write");
  setup.lock.tick(LOCK_WAIT_MS_MAX);
  deepStrictEqual(await setup.take(), ["write proposed", "a locked"]);
});

Deno.test("WriteLock ends with the leadership: the holder loses it, the line fails, and writes go on (F2)", async () => {
  const setup = new Setup();
  const [a] = [setup.acquire("a"), setup.acquire("b")];
  setup.write("write");
  await setup.take();
  setup.isLeading = false;
  setup.lock.poll();
  setup.acquire("c");
  deepStrictEqual(await setup.take(), ["a lost", "write proposed", "b not_leader", "c not_leader"]);
  setup.isLeading = true;
  setup.acquire("d");
  setup.drain();
  a.release();
  deepStrictEqual([await setup.take(), setup.lock.isGranted], [["d granted"], true]);
});

Deno.test("A reserved WriteLock goes to an interrupted transaction first, or to the others after a moment (F7)", async () => {
  for (const returns of [true, false]) {
    const setup = new Setup();
    setup.lock.tick(1000);
    setup.lock.reserve(1300);
    setup.write("write");
    setup.acquire("new");
    setup.lock.tick(1299);
    deepStrictEqual(await setup.take(), []);
    if (returns) {
      const ticket = setup.lock.acquire(() => {}, LOCK_WAIT_MS_MAX, { hadLock: true });
      await ticket.granted;
      deepStrictEqual(await setup.take(), []);
      ticket.release();
    } else setup.lock.tick(1300);
    setup.drain();
    setup.drain();
    deepStrictEqual((await setup.take()).length, returns ? 2 : 1);
  }
});
