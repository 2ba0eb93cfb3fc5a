import { deepStrictEqual } from "node:assert/strict";
import { logIndex } from "../base/ids.ts";
import { type HealthSources, memberHealth } from "./member_health.ts";

const WELL: HealthSources = {
  node: {
    appliedIndex: logIndex(1),
    hasFreeSpace: true,
    quarantineCause: undefined,
    isLeader: false,
  },
  commitIndex: 1,
  traffic: { reads: 0, requests: 0, requestMicroseconds: 0 },
  replicas: { state: "ok" },
  logScrub: { damage: "" },
  stateScan: { damage: "" },
  backups: { last_error: "403" },
};

Deno.test("memberHealth() has an alarm for each fault, and for a backup's only on the leader", () => {
  deepStrictEqual(memberHealth(WELL).alarms, []);
  const { alarms } = memberHealth({
    ...WELL,
    node: { ...WELL.node, hasFreeSpace: false, quarantineCause: "diverged", isLeader: true },
    replicas: { state: "undecided" },
    logScrub: { damage: "a" },
    stateScan: { damage: "b" },
  });
  deepStrictEqual(
    alarms.map((alarm) => alarm.split(" ").at(-1)),
    ["limit", "copy", "agrees", "a", "b", "403"],
  );
});
