import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { type LogCheck, LogScrubber, SCRUB_SLICE_MS } from "./log_scrubber.ts";
import { settle } from "../../testing/fakes.ts";

const SCRUB_REST_MS = 7_000;

/** A log of ten entries, read three at a time. One may be corrupt; repair compacts up to it. */
class Scrubbed {
  readonly clock = new FakeClock();
  readonly reads: number[] = [];
  readonly events: string[] = [];
  readonly fatal: unknown[] = [];
  applied = 10;
  firstIndex: LogIndex = logIndex(1);
  lastIndex: LogIndex = logIndex(10);
  /** Number of entries written and applied during each read. */
  growth = 0;
  damaged = 0;
  mayHeal = true;
  readonly scrubber: LogScrubber;

  constructor() {
    this.scrubber = new LogScrubber({
      log: this,
      appliedIndex: () => logIndex(this.applied),
      repair: () => {
        this.events.push("heal");
        if (this.mayHeal) this.firstIndex = logIndex(8);
        return Promise.resolve();
      },
      clock: this.clock,
      intervalMs: SCRUB_REST_MS,
      onFound: (damage) => this.events.push(damage),
      onRepaired: () => this.events.push("healed"),
      onFatal: (error) => this.fatal.push(error),
    });
    this.scrubber.start();
  }

  verify({ from, to }: { readonly from: LogIndex; readonly to: LogIndex }): Promise<LogCheck> {
    this.reads.push(from);
    this.lastIndex = logIndex(this.lastIndex + this.growth);
    this.applied += this.growth;
    const end = Math.min(from + 3, to);
    const isDamaged = this.damaged >= from && this.damaged < end;
    const damage = isDamaged ? `entry ${this.damaged}` : undefined;
    return Promise.resolve({ to: logIndex(isDamaged ? from : end), damage });
  }

  cut(): void {
    this.events.push("cut");
  }

  async pass(): Promise<void> {
    this.clock.advance(SCRUB_REST_MS);
    await settle();
    for (let slice = 0; slice < 5; slice++) {
      this.clock.advance(SCRUB_SLICE_MS);
      await settle();
    }
  }
}

Deno.test("LogScrubber reads the applied entries slice by slice, then pauses and starts over", async () => {
  const parts = new Scrubbed();
  parts.applied = 8;
  await parts.pass();
  deepStrictEqual([parts.reads, parts.scrubber.status().passes], [[1, 4, 7], 1]);
  parts.applied = 10;
  await parts.pass();
  deepStrictEqual([parts.reads.slice(3), parts.scrubber.status().passes], [[1, 4, 7, 10], 2]);
  await parts.scrubber.stop();
  await parts.pass();
  deepStrictEqual([parts.reads.length, parts.events, parts.fatal], [7, [], []]);
});

Deno.test("LogScrubber ends a pass at the log's end as of the start of the pass, despite new writes", async () => {
  const parts = new Scrubbed();
  parts.growth = 1;
  await parts.pass();
  deepStrictEqual([parts.reads, parts.scrubber.status().passes], [[1, 4, 7, 10], 1]);
  await parts.pass();
  deepStrictEqual([parts.reads.slice(4), parts.scrubber.status().passes], [[1, 4, 7, 10, 13], 2]);
  await parts.scrubber.stop();
});

Deno.test("LogScrubber reports corruption once, retries the repair until it is gone, and reports success", async () => {
  const parts = new Scrubbed();
  const healing = ["cut", "heal"];
  parts.damaged = 5;
  parts.mayHeal = false;
  await parts.pass();
  strictEqual(parts.scrubber.status().damage, "entry 5");
  await parts.pass();
  deepStrictEqual(parts.events, ["entry 5", ...healing, ...healing]);
  parts.mayHeal = true;
  await parts.pass();
  strictEqual(parts.scrubber.status().damage, "entry 5");
  await parts.pass();
  deepStrictEqual(parts.events, ["entry 5", ...healing, ...healing, ...healing, "healed"]);
  strictEqual(parts.scrubber.status().damage, "");
  await parts.scrubber.stop();
});

Deno.test("LogScrubber immediately repairs corruption hit by a slow follower, one repair at a time", async () => {
  const parts = new Scrubbed();
  parts.damaged = 5;
  parts.mayHeal = false;
  const healing = ["cut", "heal"];
  for (let time = 0; time < 3; time++) {
    parts.scrubber.onLogDamaged("entry 5");
    parts.clock.advance(SCRUB_SLICE_MS);
    await settle();
  }
  deepStrictEqual(
    [parts.scrubber.status().damage, parts.events],
    ["entry 5", [
      "entry 5",
      ...healing,
    ]],
  );
  // From here on it is handled like corruption that the scrubber found itself.
  parts.mayHeal = true;
  await parts.pass();
  deepStrictEqual(parts.events, ["entry 5", ...healing, ...healing]);
  await parts.pass();
  deepStrictEqual(parts.events, ["entry 5", ...healing, ...healing, "healed"]);
  await parts.scrubber.stop();
  parts.scrubber.onLogDamaged("entry 9");
  parts.clock.advance(SCRUB_REST_MS);
  await settle();
  deepStrictEqual([parts.events.length, parts.fatal], [6, []]);
});

Deno.test("LogScrubber repairs corruption reported during a read once the read finishes", async () => {
  const parts = new Scrubbed();
  parts.clock.advance(SCRUB_REST_MS);
  // The first slice is being read.
  parts.scrubber.onLogDamaged("entry 5");
  strictEqual(parts.scrubber.status().damage, "");
  await settle();
  parts.clock.advance(0);
  await settle();
  deepStrictEqual(parts.events, ["entry 5", "cut", "heal"]);
  await parts.scrubber.stop();
});
