import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { nodeId } from "../../../base/names/ids.ts";
import { votersOnly } from "../../../raft/membership/configuration.ts";
import { LeaderLease, LEASE_MS, LEASE_MS_MAX } from "./leader_lease.ts";

const [ONE, TWO, THREE] = [nodeId(1), nodeId(2), nodeId(3)] as const;

Deno.test("LeaderLease counts from when the heartbeat was sent, and ends before the promise (E3)", () => {
  const lease = new LeaderLease();
  const { leaseMs, leaseEndMs } = lease.request({ nowMs: 1_000, distanceMs: 0 });
  strictEqual(leaseMs, LEASE_MS);
  ok(leaseEndMs > 1_100 && leaseEndMs < 1_000 + 0.95 * leaseMs, `${leaseEndMs}`);
});

Deno.test("LeaderLease adds the distance up to a limit, and covers its earlier requests", () => {
  const lease = new LeaderLease();
  const asked = ([[0, 200], [100, 0], [300, 0], [400, 5_000]] as const)
    .map(([nowMs, distanceMs]) => lease.request({ nowMs, distanceMs }).leaseMs);
  deepStrictEqual(asked, [LEASE_MS + 200, LEASE_MS + 100, LEASE_MS, LEASE_MS_MAX]);
});

Deno.test("LeaderLease needs the promises of a quorum of the voters, in any order (E3)", () => {
  const lease = new LeaderLease();
  const endAmong = (...voters: number[]): number => lease.endMs(votersOnly(voters), ONE);
  deepStrictEqual([endAmong(1), endAmong(1, 2, 3)], [Infinity, 0]);
  lease.onPromise(TWO, 200);
  lease.onPromise(TWO, 100);
  lease.onPromise(THREE, 150);
  deepStrictEqual([endAmong(1, 2, 3), endAmong(1, 2, 3, 4, 5), endAmong(1, 4, 5)], [200, 150, 0]);
  strictEqual(lease.endMs({ voters: [ONE, TWO], votersOutgoing: [ONE, THREE] }, ONE), 150);
  lease.onMembersChanged([ONE, THREE]);
  strictEqual(endAmong(1, 2, 3), 150);
  lease.reset();
  strictEqual(endAmong(1, 2, 3), 0);
});
