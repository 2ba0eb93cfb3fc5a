import { deepStrictEqual } from "node:assert/strict";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import { TURN_MS_MAX, WriteTurns } from "./write_turns.ts";

Deno.test("WriteTurns are granted in order, and no wait exceeds the limit of one turn", async () => {
  const clock = new FakeClock();
  const turns = new WriteTurns(clock);
  const begun: string[] = [];
  const take = async (name: string): Promise<() => void> => {
    const end = await turns.take();
    begun.push(name);
    return end;
  };
  const endFirst = await take("first");
  const second = take("second");
  const third = take("third");
  await settle();
  deepStrictEqual(begun, ["first"]);
  endFirst();
  endFirst();
  await second;
  await settle();
  deepStrictEqual(begun, ["first", "second"]);
  await clock.advance(TURN_MS_MAX);
  (await third)();
  deepStrictEqual(begun, ["first", "second", "third"]);
});

async function settle(): Promise<void> {
  for (let turn = 0; turn < 10; turn++) await Promise.resolve();
}
