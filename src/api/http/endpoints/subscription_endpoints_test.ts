/** Tests the end of a subscriber's stream. tests/features/changes/subscriptions_test.ts has the rest. */
import { ok, strictEqual } from "node:assert/strict";
import { setImmediate } from "node:timers/promises";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { Exchange } from "../shared/exchange.ts";
import { Responses } from "../response/responses.ts";
import { UnreadResponses } from "../response/result_stream.ts";
import { DelayedCalls } from "../shared/delayed_calls.ts";
import {
  SubscriptionEndpoints,
  type SubscriptionEndpointsOptions,
} from "./subscription_endpoints.ts";

for (const last of ["a message", "the expiry of its token"]) {
  Deno.test(`No timer throws after a subscriber has left just before ${last}`, async () => {
    const clock = new FakeClock();
    let message = Promise.withResolvers();
    let isClosed = false;
    const subscription = { next: () => message.promise, close: () => isClosed = true };
    const endpoints = new SubscriptionEndpoints({
      clock,
      subscriptions: { changes: () => Promise.resolve(subscription) },
      responses: new Responses({ version: "", allowOrigin: undefined, hasUsers: false }),
      unread: new UnreadResponses(new DelayedCalls({ clock, delayMs: 1_000 })),
    } as unknown as SubscriptionEndpointsOptions);
    const exchange = { request: new Request("http://localhost"), grant: { untilMs: 5_000 } };
    const reader = (await endpoints.changes(exchange as unknown as Exchange)).body?.getReader();
    ok(reader !== undefined);
    message.resolve({ lines: "" });
    await reader.read();
    message = Promise.withResolvers();
    const read = reader.read();
    await setImmediate();

    // Deno's server does this when it finds the connection closed. No other reader can.
    const { prototype } = ReadableStreamDefaultController;
    const { enqueue } = prototype;
    using patch = new DisposableStack();
    patch.defer(() => prototype.enqueue = enqueue);
    let canceled;
    prototype.enqueue = function (chunk) {
      enqueue.call(this, chunk);
      canceled = reader.cancel();
    };
    if (last === "a message") message.resolve({ lines: "" });
    else clock.advance(5_000);
    await read;
    await canceled;
    clock.advance(10_000);
    ok(isClosed);
    strictEqual(clock.timerCount, 0);
  });
}
