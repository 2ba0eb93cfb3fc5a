import { deepStrictEqual } from "node:assert/strict";
import { logIndex } from "../../base/names/ids.ts";
import { type HealthSources, memberHealth } from "./member_health.ts";

const WELL: HealthSources = {
  isReady: true,
  leaderPriority: 1,
  status: {
    appliedIndex: logIndex(1),
    commitIndex: logIndex(1),
    isLeader: false,
    impairment: undefined,
  },
  hasFreeSpace: true,
  quarantineCause: undefined,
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
    status: { ...WELL.status, isLeader: true },
    hasFreeSpace: false,
    quarantineCause: "diverged",
    replicas: { state: "undecided" },
    logScrub: { damage: "a" },
    stateScan: { damage: "b" },
  });
  deepStrictEqual(
    alarms.map((alarm) => alarm.split(" ").at(-1)),
    ["limit", "copy", "agrees", "a", "b", "403"],
  );
});
