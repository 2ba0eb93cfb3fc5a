import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import type { Timer } from "../../os/clock.ts";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import { COMMIT_NOTICE_MS, CommitNotice } from "./commit_notice.ts";

const DRIFT = 1.000_037;

/** Runs a little fast, has timers of whole microseconds, as the simulator, and refuses them without end. */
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

/** An engine whose followers lack what a test says, and hears of it when told. */
class Place {
  readonly clock: FakeClock;
  readonly toldMs: number[] = [];
  readonly raft = {
    hasUntoldCommit: false,
    tellCommit: (): void => {
      this.raft.hasUntoldCommit = false;
      this.toldMs.push(this.clock.monotonicMs());
    },
  };
  readonly notice: CommitNotice;

  constructor(clock = new FakeClock()) {
    this.clock = clock;
    this.notice = new CommitNotice(this.raft, clock, () => this.notice.onTurn());
  }

  turn({ isUntold }: { readonly isUntold: boolean }): void {
    this.raft.hasUntoldCommit = isUntold;
    this.notice.onTurn();
  }
}

Deno.test("CommitNotice tells what has waited COMMIT_NOTICE_MS, once", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.clock.advance(COMMIT_NOTICE_MS - 1);
  place.turn({ isUntold: true });
  deepStrictEqual(place.toldMs, []);
  place.clock.advance(10 * COMMIT_NOTICE_MS);
  deepStrictEqual(place.toldMs, [COMMIT_NOTICE_MS]);
  strictEqual(place.clock.timerCount, 0);
});

Deno.test("CommitNotice leaves to entries what they carried, and counts anew for what came later", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.clock.advance(COMMIT_NOTICE_MS - 1);
  place.turn({ isUntold: false });
  place.turn({ isUntold: true });
  place.clock.advance(COMMIT_NOTICE_MS - 1);
  deepStrictEqual(place.toldMs, []);
  place.clock.advance(1);
  deepStrictEqual(place.toldMs, [2 * COMMIT_NOTICE_MS - 1]);
});

Deno.test("CommitNotice comes to an end with a clock whose times are rounded", () => {
  const place = new Place(new DriftingClock());
  for (let turn = 0; turn < 1000; turn++) {
    place.turn({ isUntold: true });
    place.clock.advance(turn / 700);
    place.turn({ isUntold: false });
    place.turn({ isUntold: true });
    place.clock.advance(3 * COMMIT_NOTICE_MS);
  }
  strictEqual(place.toldMs.length, 1000);
});

Deno.test("CommitNotice.stop() leaves no timer", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.notice.stop();
  strictEqual(place.clock.timerCount, 0);
});
