/** Tests the order in which callers pass a gate. */
import { deepStrictEqual, ok, rejects } from "node:assert/strict";
import { Gate } from "./gate.ts";

Deno.test("Gate lets callers pass in order and never during work, whenever they arrive", async () => {
  for (let gap = 0; gap < 8; gap++) {
    const gate = new Gate();
    const passed: number[] = [];
    let isWorking = false;
    const pass = async (number: number): Promise<void> => {
      if (gate.isClosed) await gate.wait();
      ok(!isWorking);
      passed.push(number);
    };
    const work = (number: number): Promise<void> =>
      gate.closeFor(async () => {
        ok(!isWorking);
        isWorking = true;
        for (let count = 0; count < 5; count++) await Promise.resolve();
        passed.push(number);
        isWorking = false;
      });
    const calls: Promise<void>[] = [];
    for (const call of [pass, work, pass, pass, work, work, pass, pass, pass, work, pass]) {
      calls.push(call(calls.length));
      for (let count = 0; count < gap; count++) await Promise.resolve();
    }
    await Promise.all(calls);
    deepStrictEqual(passed, [...calls.keys()]);
    ok(!gate.isClosed);
  }
});

Deno.test("Gate stays closed after work has failed, and gives every caller the error", async () => {
  const gate = new Gate();
  const error = new Error("cannot open");
  const calls = [gate.closeFor(() => Promise.reject(error)), gate.wait()];
  await Promise.all(calls.map((call) => rejects(call, error)));
  ok(gate.isClosed);
  await rejects(gate.closeFor(() => Promise.resolve()), error);
});
