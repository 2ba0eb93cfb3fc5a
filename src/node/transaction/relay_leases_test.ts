import { strictEqual } from "node:assert";
import type { Clock } from "../../os/clock.ts";
import { RELAY_LEASE_MS, RelayLeases } from "./relay_leases.ts";

Deno.test("a lease ends early only if its relay has exited and others wait (F5)", () => {
  let [nowMs, endedCount] = [0, 0];
  const lock = { waitingCount: 0 };
  const leases = new RelayLeases({ monotonicMs: () => nowMs } as Clock, lock);
  leases.reset({ isLeader: true });
  for (const relay of [2, 3, 4]) leases.grant(relay, () => endedCount++);
  leases.onGone(2);
  leases.onGone(3);
  leases.onHeard(3);
  for (
    const [atMs, waitingCount, expected] of [[700, 0, 0], [700, 1, 1], [
      RELAY_LEASE_MS + 1,
      0,
      3,
    ]] as const
  ) {
    [nowMs, lock.waitingCount] = [atMs, waitingCount];
    leases.poll();
    strictEqual(endedCount, expected);
  }
});
