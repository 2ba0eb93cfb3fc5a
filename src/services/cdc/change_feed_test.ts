/**
 * Tests the change feed against a fake source and destination.
 */
import { deepStrictEqual, match, ok, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors/errors.ts";
import type { DeliveryRequest } from "../../command/request.ts";
import { DenoClock } from "../../base/os/deno_clock.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { ChangeFeed, type ChangeSource } from "./change_feed.ts";
import { type FeedSettings, readFeedSettings } from "./settings.ts";

/** A fake leader with one change event per entry, and a fake endpoint. */
class Fixture implements ChangeSource {
  readonly clusterId = "c1";
  readonly #stop = new AbortController();
  readonly feed: ChangeFeed;
  readonly lines: string[] = [];
  readonly sent: string[] = [];
  readonly kept: number[] = [];
  readonly clusters: string[] = [];
  isOlderCopy = () => false;
  lastIndex = 3;
  /** Number of upcoming requests that fail. */
  failures = 0;
  /** Requests with a longer body also fail. */
  lengthMax = Infinity;
  #running = Promise.resolve();

  constructor(settings: Partial<FeedSettings> = {}) {
    this.feed = new ChangeFeed({
      settings: {
        ...readFeedSettings({ endpoint: "stdout", max_batch_delay: "1ms" }),
        backoffMsMin: 1,
        backoffMsMax: 1,
        deliveredIntervalMs: 1,
        ...settings,
      },
      destination: { place: "there", send: (body) => this.#take(body) },
      nodeId: "a",
      clock: new DenoClock(),
      logger: new Logger({
        level: "INFO",
        format: "text",
        component: "test",
        sink: (line) => void this.lines.push(line),
        wallClockMs: () => 0,
      }),
    });
  }

  appliedIndex(): number | undefined {
    return this.lastIndex;
  }

  retainAfter(deliveredIndex: number): Promise<void> {
    this.kept.push(deliveredIndex);
    return Promise.resolve();
  }

  read({ afterIndex, countMax }: DeliveryRequest): ReturnType<ChangeSource["read"]> {
    const index = Math.min(afterIndex + countMax, this.lastIndex);
    const entries = Array.from({ length: index - afterIndex }, (_, at) => afterIndex + 1 + at);
    return Promise.resolve({ payload: entries.join(), index });
  }

  async until(isSo: () => boolean): Promise<void> {
    this.#running = this.feed.run(this, this.#stop.signal);
    for (let look = 0; look < 2000 && !isSo(); look++) {
      await new Promise((resolve) => setTimeout(resolve, 1));
    }
    this.#stop.abort();
    await this.#running;
    ok(isSo());
  }

  #take(body: string): Promise<void> {
    const payload = /"payload":\[(.*)\]/.exec(body)?.[1] ?? body;
    const isRefused = this.failures-- > 0 || payload.length > this.lengthMax;
    if (isRefused) return Promise.reject(new Error("away"));
    this.sent.push(payload);
    this.clusters.push(JSON.parse(body).cluster);
    return Promise.resolve();
  }
}

Deno.test("ChangeFeed sends in order, and records the delivered index in the log", async () => {
  const fixture = new Fixture({ batchCountMax: 2 });
  await fixture.until(() => fixture.kept.at(-1) === 3);
  deepStrictEqual(fixture.sent, ["1,2", "3"]);
  strictEqual(fixture.kept[0], 0);
});

Deno.test("ChangeFeed records the delivered index when it stops, so the next leader does not resend", async () => {
  const fixture = new Fixture({ deliveredIntervalMs: 60_000 });
  await fixture.until(() => fixture.sent.length === 1);
  deepStrictEqual(fixture.kept, [0, 3]);
});

Deno.test("ChangeFeed sends nothing under the old id once it is known to be an older copy", async () => {
  const fixture = new Fixture();
  // The node finds that out while the feed registers in the log.
  fixture.isOlderCopy = () => fixture.kept.length > 0;
  await fixture.until(() => fixture.sent.length > 0);
  deepStrictEqual(fixture.clusters, ["c1-older-copy"]);
  match(fixture.sent.join(), /older copy.*,1,2,3$/);
});

Deno.test("ChangeFeed retries until delivery succeeds, and logs the outage once", async () => {
  const fixture = new Fixture();
  fixture.failures = 5;
  await fixture.until(() => fixture.sent.length > 0);
  deepStrictEqual(fixture.sent, ["1,2,3"]);
  strictEqual(fixture.lines.length, 2);
  match(fixture.lines.join(), /CDC delivery failed.*away.*CDC delivery resumed/s);
});

Deno.test("ChangeFeed shrinks the batch after a failure, in case it was too large", async () => {
  const fixture = new Fixture({ batchCountMax: 8, retriesMax: 3 });
  fixture.lastIndex = 8;
  fixture.lengthMax = 3;
  await fixture.until(() => fixture.sent.join().endsWith("8"));
  deepStrictEqual(fixture.sent.join(), "1,2,3,4,5,6,7,8");
  match(fixture.feed.metricsText(), /outcome="dropped"} 0$/m);
});

Deno.test("ChangeFeed drops a batch only if a retry limit is set, and reports the gap", async () => {
  const fixture = new Fixture({ retriesMax: 1, batchCountMax: 1 });
  fixture.failures = 2;
  await fixture.until(() => fixture.sent.length === 2);
  match(
    fixture.sent.join(" "),
    /^{"index":1,"commit_timestamp":\d{16},"events":\[{"error":"[^"]+"}\]},2 3$/,
  );
  match(fixture.feed.metricsText(), /outcome="dropped"} 1$/m);
});

Deno.test("ChangeFeed reports a gap without a later write, and keeps its events for a new leader until then", async () => {
  const fixture = new Fixture({ retriesMax: 0, batchCountMax: 1 });
  fixture.failures = 20;
  await fixture.until(() => {
    if (fixture.sent.length === 0) ok(fixture.kept.every((index) => index === 0));
    return fixture.kept.includes(3);
  });
  deepStrictEqual(fixture.sent.map((text) => JSON.parse(text).index), [3]);
  match(fixture.feed.metricsText(), /outcome="dropped"} 3$/m);
});

Deno.test("ChangeFeed sends nothing while another node is the leader", async () => {
  const fixture = new Fixture();
  let looks = 0;
  fixture.appliedIndex = () => void (looks += 1);
  await fixture.until(() => looks > 2);
  deepStrictEqual([fixture.sent, fixture.kept], [[], []]);
});

Deno.test("ChangeFeed delays a partial batch, but not a full one", async () => {
  const fixture = new Fixture({ batchDelayMs: 60_000, batchCountMax: 2 });
  await fixture.until(() => {
    if (fixture.sent.length === 1) fixture.lastIndex = 5;
    return fixture.sent.length === 2;
  });
  deepStrictEqual(fixture.sent, ["1,2", "3,4"]);
});

Deno.test("ChangeFeed retries a failed read promptly", async () => {
  const fixture = new Fixture({ batchDelayMs: 60_000 });
  const { read } = fixture;
  let refusals = 3;
  fixture.read = (request) =>
    refusals-- > 0
      ? Promise.reject(new OperatingError("overloaded", "busy"))
      : read.call(fixture, request);
  await fixture.until(() => fixture.sent.length === 1);
});

Deno.test("ChangeFeed keeps delivering while the log rejects writes, and keeps trying to record progress", async () => {
  const fixture = new Fixture();
  let attempts = 0;
  fixture.retainAfter = () => {
    attempts += 1;
    return Promise.reject(new OperatingError("disk_full", "no room"));
  };
  await fixture.until(() => attempts > 3 && fixture.sent.length === 1);
  const { registered } = fixture.feed.status();
  deepStrictEqual({ registered }, { registered: false });
});
