import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import type { Timer } from "../../../base/os/clock.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { APPEND_DELAY_MS, DelayedAppends } from "./delayed_appends.ts";

const DRIFT = 1.000_037;

/**
 * A slightly fast clock with whole-microsecond timers, like the simulator's. It fails on an endless
 * series of timers.
 */
class DriftingClock extends FakeClock {
  #timers = 0;

  override monotonicMs(): number {
    return super.monotonicMs() * DRIFT;
  }

  override startTimer(delayMs: number, callback: () => void): Timer {
    this.#timers += 1;
    ok(this.#timers < 10_000, "one timer after the other");
    return super.startTimer(Math.round(1000 * delayMs / DRIFT) / 1000, callback);
  }
}

/** A fake Raft core. The test sets whether a commit is unannounced; announcing clears that. */
class Place {
  readonly clock: FakeClock;
  readonly receivedMs: number[] = [];
  readonly raft = {
    hasDelayed: false,
    flushDelayed: (): void => {
      this.raft.hasDelayed = false;
      this.receivedMs.push(this.clock.monotonicMs());
    },
  };
  readonly notice: DelayedAppends;

  constructor(clock = new FakeClock()) {
    this.clock = clock;
    this.notice = new DelayedAppends(this.raft, clock, () => this.notice.onTurn());
  }

  turn({ isUntold }: { readonly isUntold: boolean }): void {
    this.raft.hasDelayed = isUntold;
    this.notice.onTurn();
  }
}

Deno.test("DelayedAppends announces a commit once, after APPEND_DELAY_MS", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.clock.advance(APPEND_DELAY_MS - 1);
  place.turn({ isUntold: true });
  deepStrictEqual(place.receivedMs, []);
  place.clock.advance(10 * APPEND_DELAY_MS);
  deepStrictEqual(place.receivedMs, [APPEND_DELAY_MS]);
  strictEqual(place.clock.timerCount, 0);
});

Deno.test("DelayedAppends skips a commit that entries have carried, and restarts the delay for a later one", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.clock.advance(APPEND_DELAY_MS - 1);
  place.turn({ isUntold: false });
  place.turn({ isUntold: true });
  place.clock.advance(APPEND_DELAY_MS - 1);
  deepStrictEqual(place.receivedMs, []);
  place.clock.advance(1);
  deepStrictEqual(place.receivedMs, [2 * APPEND_DELAY_MS - 1]);
});

Deno.test("DelayedAppends terminates with a clock that rounds its times", () => {
  const place = new Place(new DriftingClock());
  for (let turn = 0; turn < 1000; turn++) {
    place.turn({ isUntold: true });
    place.clock.advance(turn / 700);
    place.turn({ isUntold: false });
    place.turn({ isUntold: true });
    place.clock.advance(3 * APPEND_DELAY_MS);
  }
  strictEqual(place.receivedMs.length, 1000);
});

Deno.test("DelayedAppends.stop() leaves no timer", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.notice.stop();
  strictEqual(place.clock.timerCount, 0);
});
