import { deepStrictEqual } from "node:assert/strict";
import { runQueue } from "./queue.ts";

Deno.test("runQueue() starts the next job only when one has finished", async () => {
  const events: string[] = [];
  const last = Promise.withResolvers<void>();
  await runQueue(["slow", "b", "c"], async (name) => {
    events.push(`+${name}`);
    await (name === "slow" ? last.promise : Promise.resolve());
    events.push(`-${name}`);
    if (name === "c") last.resolve();
  }, 2);
  deepStrictEqual(events, ["+slow", "+b", "-b", "+c", "-c", "-slow"]);
});
