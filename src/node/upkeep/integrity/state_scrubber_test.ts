import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import type { StateScan } from "../../ports/integrity.ts";
import { RESCAN_DELAY_MS, StateScrubber } from "./state_scrubber.ts";
import { settle } from "../../testing/fakes.ts";

const SCAN_FIRST_MS = 7_000;
const SCAN_REST_MS = 210_000;

const SOUND: StateScan = { path: "f", isCopy: false, damage: undefined, isComplete: true };
const DAMAGED: StateScan = { ...SOUND, damage: "page 7", isComplete: false };

/** A database file whose scan results the test controls. */
class Scrubbed {
  readonly clock = new FakeClock();
  readonly events: string[] = [];
  readonly live: (string | undefined)[] = [];
  found: StateScan | undefined = SOUND;
  mayRenew = true;
  readonly scrubber: StateScrubber;

  constructor() {
    this.scrubber = new StateScrubber({
      verifiedAgeMs: () => undefined,
      scan: () => {
        this.events.push("scan");
        return Promise.resolve(this.found);
      },
      replaceCopy: () => {
        this.events.push("renew");
        if (!this.mayRenew) return Promise.reject(new OperatingError("not_leader", "no leader"));
        this.found = { ...SOUND, isCopy: true };
        return Promise.resolve();
      },
      onLiveScanned: (damage) => this.live.push(damage),
      clock: this.clock,
      intervalMs: SCAN_FIRST_MS,
      onFound: (damage) => this.events.push(damage),
      onRepaired: () => this.events.push("healed"),
      onFatal: (error) => {
        throw error;
      },
    });
    this.scrubber.start();
  }

  async after(ms: number): Promise<string[]> {
    this.clock.advance(ms);
    await settle();
    return this.events.splice(0);
  }
}

Deno.test("StateScrubber scans soon after startup, pauses, and counts complete scans", async () => {
  const parts = new Scrubbed();
  deepStrictEqual(await parts.after(SCAN_FIRST_MS - 1), []);
  deepStrictEqual(await parts.after(1), ["scan"]);
  parts.found = { ...SOUND, isComplete: false };
  deepStrictEqual(await parts.after(SCAN_REST_MS - 1), []);
  deepStrictEqual(await parts.after(1), ["scan"]);
  parts.found = undefined;
  deepStrictEqual(await parts.after(SCAN_REST_MS), ["scan"]);
  deepStrictEqual(parts.scrubber.status(), { damage: "", passes: 1, verified_age_seconds: -1 });
  parts.scrubber.stop();
  deepStrictEqual(await parts.after(SCAN_REST_MS), []);
});

Deno.test("StateScrubber replaces a corrupt copy, retries on failure, and scans the new copy soon", async () => {
  const parts = new Scrubbed();
  parts.found = { ...DAMAGED, isCopy: true };
  parts.mayRenew = false;
  deepStrictEqual(await parts.after(SCAN_FIRST_MS), ["scan", "f: page 7", "renew"]);
  strictEqual(parts.scrubber.status().damage, "f: page 7");
  parts.mayRenew = true;
  deepStrictEqual(await parts.after(RESCAN_DELAY_MS), ["scan", "renew"]);
  deepStrictEqual(await parts.after(RESCAN_DELAY_MS), ["scan", "healed"]);
  deepStrictEqual(parts.scrubber.status(), { damage: "", passes: 1, verified_age_seconds: -1 });
  parts.scrubber.stop();
});

Deno.test("StateScrubber reports on the live file after each scan that has a result", async () => {
  const parts = new Scrubbed();
  parts.found = DAMAGED;
  deepStrictEqual(await parts.after(SCAN_FIRST_MS), ["scan"]);
  for (const found of [{ ...SOUND, isComplete: false }, { ...SOUND, isCopy: true }, SOUND]) {
    parts.found = found;
    deepStrictEqual(await parts.after(SCAN_REST_MS), ["scan"]);
  }
  deepStrictEqual(parts.live, ["page 7", undefined]);
  parts.scrubber.stop();
});
