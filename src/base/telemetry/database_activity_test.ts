import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { DATABASES_MAX } from "../names/named_database.ts";
import { ACTIVITY_BYTES, ACTIVITY_PERIOD_MS, DatabaseActivity } from "./database_activity.ts";

Deno.test("DatabaseActivity counts every database, for one to two periods", () => {
  const activity = new DatabaseActivity(new SharedArrayBuffer(ACTIVITY_BYTES), 0);
  activity.onTick(0);
  for (let at = 0; at <= DATABASES_MAX; at++) activity.add(at * at, at, 2);
  strictEqual(activity.list().size, DATABASES_MAX);
  ok(activity.list().entries().every(([id, { requestCount }]) => id === requestCount ** 2));
  activity.onTick(ACTIVITY_PERIOD_MS);
  activity.add(9, 1, 0.5);
  activity.onTick(2 * ACTIVITY_PERIOD_MS - 1);
  deepStrictEqual(activity.list().get(9), { requestCount: 4, timeMs: 2.5 });
  activity.onTick(2 * ACTIVITY_PERIOD_MS);
  deepStrictEqual([...activity.list()], [[9, { requestCount: 1, timeMs: 0.5 }]]);
});
