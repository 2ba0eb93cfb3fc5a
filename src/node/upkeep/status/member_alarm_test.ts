/** When an unreachable member is logged. */
import { deepStrictEqual } from "node:assert/strict";
import { MEMBER_ALARM_MS, MemberAlarm, type MemberReachability } from "./member_alarm.ts";

Deno.test("MemberAlarm reports a lasting outage once, and the recovery, but not a quick restart", () => {
  const told: (string | undefined)[] = [];
  let members: readonly MemberReachability[] = [];
  const alarm = new MemberAlarm({
    members: () => members,
    warn: ({ name, reason }) => void told.push(`${name} ${reason}`),
  });
  const see = (nowMs: number, reason: string | undefined): void => {
    members = [{ name: "b", address: "b:1", reason }];
    alarm.onTick(nowMs);
  };
  see(0, "refused");
  see(MEMBER_ALARM_MS - 1, "refused");
  see(MEMBER_ALARM_MS + 1000, undefined);
  deepStrictEqual(told, []);
  see(20_000, "refused");
  see(20_000 + MEMBER_ALARM_MS, "expired");
  see(90_000, "expired");
  deepStrictEqual(told, ["b expired"]);
  see(91_000, undefined);
  see(92_000, undefined);
  deepStrictEqual(told, ["b expired", "b undefined"]);
  see(93_000, "refused");
  // The member was removed.
  members = [];
  alarm.onTick(200_000);
  deepStrictEqual(told.length, 2);
});
