import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import type { Timer } from "../../os/clock.ts";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import { COMMIT_NOTICE_MS, CommitNotice } from "./commit_notice.ts";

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
    hasUnsentCommit: false,
    flushCommit: (): void => {
      this.raft.hasUnsentCommit = false;
      this.receivedMs.push(this.clock.monotonicMs());
    },
  };
  readonly notice: CommitNotice;

  constructor(clock = new FakeClock()) {
    this.clock = clock;
    this.notice = new CommitNotice(this.raft, clock, () => this.notice.onTurn());
  }

  turn({ isUntold }: { readonly isUntold: boolean }): void {
    this.raft.hasUnsentCommit = isUntold;
    this.notice.onTurn();
  }
}

Deno.test("CommitNotice announces a commit once, after COMMIT_NOTICE_MS", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.clock.advance(COMMIT_NOTICE_MS - 1);
  place.turn({ isUntold: true });
  deepStrictEqual(place.receivedMs, []);
  place.clock.advance(10 * COMMIT_NOTICE_MS);
  deepStrictEqual(place.receivedMs, [COMMIT_NOTICE_MS]);
  strictEqual(place.clock.timerCount, 0);
});

Deno.test("CommitNotice skips a commit that entries have carried, and restarts the delay for a later one", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.clock.advance(COMMIT_NOTICE_MS - 1);
  place.turn({ isUntold: false });
  place.turn({ isUntold: true });
  place.clock.advance(COMMIT_NOTICE_MS - 1);
  deepStrictEqual(place.receivedMs, []);
  place.clock.advance(1);
  deepStrictEqual(place.receivedMs, [2 * COMMIT_NOTICE_MS - 1]);
});

Deno.test("CommitNotice terminates with a clock that rounds its times", () => {
  const place = new Place(new DriftingClock());
  for (let turn = 0; turn < 1000; turn++) {
    place.turn({ isUntold: true });
    place.clock.advance(turn / 700);
    place.turn({ isUntold: false });
    place.turn({ isUntold: true });
    place.clock.advance(3 * COMMIT_NOTICE_MS);
  }
  strictEqual(place.receivedMs.length, 1000);
});

Deno.test("CommitNotice.stop() leaves no timer", () => {
  const place = new Place();
  place.turn({ isUntold: true });
  place.notice.stop();
  strictEqual(place.clock.timerCount, 0);
});
