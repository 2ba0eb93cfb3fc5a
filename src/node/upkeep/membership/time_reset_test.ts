import { deepStrictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { TICK_MS } from "../../limits.ts";
import { TIME_AHEAD_MS_MAX } from "../../loop/write/proposed_time.ts";
import { AGREEMENT_MS, TimeReset } from "./time_reset.ts";

const DAY_MS = 86_400_000;

/** A ready leader whose replicated time is a day ahead of clocks that agree. */
class Leader {
  readonly events: string[] = [];
  readonly status = { isLeader: true, isReady: true };
  readonly stamps = { aheadMs: DAY_MS, agreedMs: Date.UTC(2027, 0) as number | undefined };
  refusal: OperatingError | undefined;
  #nowMs = 0;
  readonly #reset = new TimeReset({
    status: this.status,
    gauges: { stamps: this.stamps },
    writes: {
      writeCommand: ({ kind }) => {
        if (this.refusal !== undefined) return Promise.reject(this.refusal);
        this.events.push(kind);
        this.stamps.aheadMs = 0;
        return Promise.resolve();
      },
    },
    onReset: () => this.events.push("reset"),
    warn: (_, cause) => this.events.push(`warning: ${cause?.message}`),
    onFatal: (error) => this.events.push(`fatal: ${error}`),
  });

  /** @returns the events of that time. */
  async pass(ms: number): Promise<string[]> {
    for (const untilMs = this.#nowMs + ms; this.#nowMs < untilMs; this.#nowMs += TICK_MS) {
      this.#reset.onTick(this.#nowMs);
      if (this.stamps.agreedMs !== undefined) this.stamps.agreedMs += TICK_MS;
      await Promise.resolve();
    }
    return this.events.splice(0);
  }
}

Deno.test("TimeReset sets the time back once the clocks have agreed for some seconds (T1)", async () => {
  const leader = new Leader();
  deepStrictEqual(await leader.pass(AGREEMENT_MS), []);
  deepStrictEqual(await leader.pass(60_000), ["set_time", "reset"]);
});

Deno.test("TimeReset leaves a small step back of the clocks alone (T1)", async () => {
  const leader = new Leader();
  leader.stamps.aheadMs = TIME_AHEAD_MS_MAX;
  deepStrictEqual(await leader.pass(60_000), []);
});

Deno.test("TimeReset waits again after the clocks jump, or the node stops leading", async () => {
  const leader = new Leader();
  await leader.pass(AGREEMENT_MS);
  leader.stamps.agreedMs = Date.UTC(2026, 0);
  deepStrictEqual(await leader.pass(AGREEMENT_MS), []);
  leader.status.isLeader = false;
  deepStrictEqual(await leader.pass(2 * AGREEMENT_MS), []);
  leader.status.isLeader = true;
  deepStrictEqual(await leader.pass(AGREEMENT_MS), []);
  deepStrictEqual(await leader.pass(1_000), ["set_time", "reset"]);
});

Deno.test("TimeReset only warns, once a minute, while the clocks disagree or were never set (T1)", async () => {
  for (const agreedMs of [undefined, Date.UTC(2000, 0)]) {
    const leader = new Leader();
    leader.stamps.agreedMs = agreedMs;
    deepStrictEqual(await leader.pass(90_000), ["warning: undefined", "warning: undefined"]);
  }
});

Deno.test("TimeReset reports a refused entry, and tries again", async () => {
  const leader = new Leader();
  leader.refusal = new OperatingError("disk_full", "no space");
  deepStrictEqual(await leader.pass(3 * AGREEMENT_MS), ["warning: no space"]);
  leader.refusal = undefined;
  deepStrictEqual(await leader.pass(2 * AGREEMENT_MS), ["set_time", "reset"]);
});
