import { strictEqual } from "node:assert/strict";
import { nodeId } from "../../../base/names/ids.ts";
import { NO_NODE } from "../../../raft/types.ts";
import {
  LEADERLESS_ALARM_MS,
  LEADERLESS_ALARM_REPEAT_MS,
  LeaderlessAlarm,
} from "./leaderless_alarm.ts";

Deno.test("LeaderlessAlarm warns after a delay, repeats at a longer interval, and resets when there is a leader", () => {
  const node = { leaderId: NO_NODE };
  let count = 0;
  let isRemoved = false;
  const alarm = new LeaderlessAlarm({
    status: node,
    isRemoved: () => isRemoved,
    warn: () => count++,
  });
  alarm.onTick(0);
  alarm.onTick(LEADERLESS_ALARM_MS - 1);
  strictEqual(count, 0, "an election takes a moment");
  alarm.onTick(LEADERLESS_ALARM_MS);
  alarm.onTick(LEADERLESS_ALARM_MS + 1);
  strictEqual(count, 1);
  const againMs = LEADERLESS_ALARM_MS + LEADERLESS_ALARM_REPEAT_MS;
  alarm.onTick(againMs);
  strictEqual(count, 2);
  node.leaderId = nodeId(2);
  alarm.onTick(2 * againMs);
  node.leaderId = NO_NODE;
  alarm.onTick(2 * againMs + 1);
  strictEqual(count, 2);
  isRemoved = true;
  alarm.onTick(4 * againMs);
  strictEqual(count, 2, "dust recover is nothing for who was removed");
});
