import { strictEqual } from "node:assert";
import type { Clock } from "../../../base/os/clock.ts";
import { PAUSE_MS_MAX, RECENT_LOSS_MS, RELAY_LEASE_MS, RelayLeases } from "./relay_leases.ts";

Deno.test("a lease ends early only if its relay has exited and others wait (F5)", () => {
  let [nowMs, endedCount] = [0, 0];
  const lock = { waitingCount: 0 };
  const leases = new RelayLeases({ monotonicMs: () => nowMs } as Clock, lock);
  leases.reset({ isLeader: true, peers: [2, 3, 4] });
  for (const relay of [2, 3, 4]) leases.grant(relay, () => endedCount++);
  leases.onGone(2);
  leases.onGone(3);
  leases.onHeard(3);
  for (
    const [atMs, waitingCount, expected] of [
      [700, 0, 0],
      [700, 1, 1],
      [RELAY_LEASE_MS + 1, 0, 3],
    ] as const
  ) {
    [nowMs, lock.waitingCount] = [atMs, waitingCount];
    leases.poll();
    strictEqual(endedCount, expected);
  }
});

/** Member 2 is silent between `lostMs` and `backMs`. @returns when the pause was last allowed. */
function pauseLimitMs(
  {
    sinceMs = 0,
    resumedMs = Infinity,
    waiterMs = 0,
    lostMs = Infinity,
    backMs = Infinity,
    exits = false,
  },
): number {
  let [nowMs, limitMs] = [0, Infinity];
  let resume = (): void => {};
  const lock = { waitingCount: 0 };
  const leases = new RelayLeases({ monotonicMs: () => nowMs } as Clock, lock);
  leases.reset({ isLeader: true, peers: [2] });
  for (; nowMs < 3 * RECENT_LOSS_MS; nowMs += 100) {
    if (nowMs <= lostMs || nowMs >= backMs) leases.onHeard(2);
    if (nowMs === lostMs && exits) leases.onGone(2);
    if (nowMs === sinceMs) resume = leases.watchPause(() => limitMs = nowMs - 100);
    if (nowMs === resumedMs) resume();
    if (nowMs === waiterMs) lock.waitingCount = 1;
    leases.poll();
  }
  return limitMs;
}

Deno.test("a pause under the lock ends only after a recent loss, and if others wait (F5)", () => {
  for (
    const [events, expectedMs] of [
      [{}, Infinity],
      [{ lostMs: 5_000 }, 5_000 + PAUSE_MS_MAX],
      [{ lostMs: -1 }, PAUSE_MS_MAX],
      [{ lostMs: 0, sinceMs: 5_000 }, 5_000 + PAUSE_MS_MAX],
      [{ lostMs: 0, sinceMs: RECENT_LOSS_MS + 100 }, Infinity],
      [{ lostMs: 0, resumedMs: PAUSE_MS_MAX }, Infinity],
      [{ lostMs: 0, waiterMs: 20_100 }, 20_000],
      [{ lostMs: 100, backMs: 1_000 }, Infinity],
      [{ lostMs: 100, backMs: 1_000, exits: true }, 100 + PAUSE_MS_MAX],
    ] as const
  ) strictEqual(pauseLimitMs(events), expectedMs, JSON.stringify(events));
});

Deno.test("RelayLeases forgets a removed member once its loss is no longer recent", () => {
  for (
    const [changedMs, isKnown] of [[RECENT_LOSS_MS, true], [RECENT_LOSS_MS + 1, false]] as const
  ) {
    let nowMs = 0;
    const leases = new RelayLeases({ monotonicMs: () => nowMs } as Clock, { waitingCount: 1 });
    leases.reset({ isLeader: true, peers: [2, 3] });
    for (const member of [2, 3]) leases.onGone(member);
    nowMs = changedMs;
    leases.onMembersChanged([1, 2]);
    // In a new term, only a member that is known to have exited is silent this early.
    leases.reset({ isLeader: true, peers: [2] });
    nowMs += 700;
    strictEqual(leases.isSilent(2), true);
    strictEqual(leases.isSilent(3), isKnown);
  }
});
