import { strictEqual, throws } from "node:assert/strict";
import { FakeClock } from "../testing/fake_clock.ts";
import { FileReserve } from "./deno_file_reserve.ts";

function openFiles(): number {
  return [...Deno.readDirSync("/proc/self/fd")].length;
}

Deno.test("FileReserve holds descriptors, releases them while they are lent, and reacquires them", async () => {
  const before = openFiles();
  const reserve = new FileReserve(new FakeClock());
  const { size } = reserve;
  strictEqual(openFiles(), before + size);
  const first = Promise.withResolvers<void>();
  const second = Promise.withResolvers<void>();
  strictEqual(reserve.lend(() => 1, () => first.promise), 1);
  reserve.lend(() => 2, () => second.promise);
  strictEqual(openFiles(), before);
  first.resolve();
  await first.promise;
  strictEqual(openFiles(), before, "the descriptors are still lent");
  second.reject(new Error("The thread did not start"));
  await Promise.allSettled([second.promise]);
  strictEqual(openFiles(), before + size);
  reserve[Symbol.dispose]();
  strictEqual(openFiles(), before);
});

Deno.test("FileReserve retries later if it cannot open its files", async () => {
  const path = await Deno.makeTempFile();
  await Deno.remove(path);
  const clock = new FakeClock();
  using reserve = new FileReserve(clock, path);
  strictEqual(reserve.size, 0);
  await reserve.lend(() => Promise.resolve(), (done) => done);
  strictEqual(reserve.size, 0);
  await Deno.writeTextFile(path, "");
  clock.advance(2_000);
  strictEqual(reserve.size, 48);
  await Deno.remove(path);
});

Deno.test("FileReserve reacquires its descriptors if the borrower throws", () => {
  using reserve = new FileReserve(new FakeClock());
  const { size } = reserve;
  const fail = (): never => {
    throw new Error("Cannot open");
  };
  throws(() => reserve.lend(fail, () => Promise.resolve()), /Cannot open/);
  strictEqual(reserve.size, size);
});
