import { notStrictEqual, strictEqual } from "node:assert/strict";
import { StreamTurns, type Turn } from "./stream_turns.ts";

Deno.test("StreamTurns refuses a late request, and forgets a stream some minutes after its last", async () => {
  let nowMs = 0;
  const turns = new StreamTurns({ clock: { monotonicMs: () => nowMs }, idleMsMax: 10_000 });
  const pass = async (stream: string, number: number): Promise<Turn | undefined> => {
    const turn = await turns.enter(stream, number);
    if (turn !== undefined) turns.leave(turn);
    return turn;
  };
  for (const stream of ["early", "late"]) await pass(stream, 2);
  for (; nowMs < 70_000; nowMs += 10_000) await pass("other", 0);
  strictEqual(await pass("early", 1), undefined);
  for (; nowMs < 200_000; nowMs += 10_000) await pass("other", 0);
  notStrictEqual(await pass("late", 1), undefined);
});
