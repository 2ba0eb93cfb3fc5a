import { deepStrictEqual, ok, rejects, strictEqual } from "node:assert/strict";
import { FatalError, OperatingError } from "../errors/errors.ts";
import { DenoClock } from "./deno_clock.ts";
import { forSending, type MessageEnd, ThreadChannel } from "./thread_channel.ts";

const BUG = new TypeError("a bug");

function connect() {
  const log: unknown[] = [];
  const messages: unknown[] = [];
  const fatal = Promise.withResolvers<unknown>();
  const service = {
    note: (value: string) => void log.push(value),
    double: (value: number) => Promise.resolve(2 * value),
    refuse: (message: string) => Promise.reject(new OperatingError("conflict", message)),
    damage: (message: string) =>
      Promise.reject(new FatalError(74, message, { isStateDamaged: true })),
    fail: (_: undefined) => {
      throw BUG;
    },
  };
  const endTo = (other: () => MessageEnd): MessageEnd => ({
    onmessage: null,
    postMessage: (data) => {
      messages.push(data);
      other().onmessage?.(new MessageEvent("message", { data: structuredClone(data) }));
    },
  });
  const near: MessageEnd = endTo(() => far);
  const far: MessageEnd = endTo(() => near);
  const options = { service, clock: new DenoClock() };
  new ThreadChannel<typeof service, typeof service>(far, options);
  const channel = new ThreadChannel<typeof service, typeof service>(near, {
    ...options,
    onFatal: fatal.resolve,
  });
  return { channel, log, messages, fatal: fatal.promise };
}

Deno.test("ThreadChannel sends the calls of one turn in order and as one message", async () => {
  const { channel, log, messages } = connect();
  channel.notify("note", "first");
  const results = [channel.call("double", 1), channel.call("note", "second")];
  deepStrictEqual(await Promise.all([...results, channel.call("double", 3)]), [2, undefined, 6]);
  deepStrictEqual(log, ["first", "second"]);
  strictEqual(messages.length, 2);
});

Deno.test("ThreadChannel returns errors to the caller, except fatal ones and those without a caller", async () => {
  const { channel, fatal } = connect();
  await rejects(channel.call("refuse", "No"), new OperatingError("conflict", "No"));
  await rejects(channel.call("fail", undefined), { message: BUG.message, stack: BUG.stack });
  channel.notify("fail", undefined);
  strictEqual((await fatal as Error).stack, BUG.stack);
  const other = connect();
  const error = await Promise.race([other.channel.call("damage", "Corrupt"), other.fatal]);
  ok(error instanceof FatalError && error.isStateDamaged && error.exitStatus === 74);
});

Deno.test("forSending() copies a partial view, and no whole buffer", () => {
  const whole = Uint8Array.of(1, 2, 3);
  strictEqual(forSending(whole), whole);
  deepStrictEqual(new Uint8Array(forSending(whole.subarray(1)).buffer), Uint8Array.of(2, 3));
});
