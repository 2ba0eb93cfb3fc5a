import { ok, rejects, strictEqual } from "node:assert/strict";
import { SimFileSystem, SimulatedCrash } from "../../../tests/sim/sim_file_system.ts";
import { OperatingError } from "../../base/errors.ts";
import { readSmallFile, replaceSmallFile } from "./small_file.ts";

const PATH = "/data/note";
const [OLD, NEW] = ["old", "the new one"];

async function diskWithOld(): Promise<SimFileSystem> {
  const disk = new SimFileSystem();
  await disk.makeDirectory("/data");
  await replaceSmallFile(disk, { path: PATH, text: OLD });
  return disk;
}

Deno.test("replaceSmallFile() leaves the old text or the new one, wherever the power is cut", async () => {
  const whole = await diskWithOld();
  const from = whole.operationCount;
  await replaceSmallFile(whole, { path: PATH, text: NEW });
  const to = whole.operationCount;
  ok(to > from);
  for (let crashAt = from + 1; crashAt <= to; crashAt++) {
    // What was not durable is lost, or is there, each by itself.
    for (let seed = 0; seed < 16; seed++) {
      const disk = await diskWithOld();
      disk.onOperation = ({ number }) => number === crashAt ? "crash" : undefined;
      await rejects(replaceSmallFile(disk, { path: PATH, text: NEW }), SimulatedCrash);
      let bits = seed;
      const after = disk.afterPowerCut((count) => {
        const isLast = (bits & 1) === 1;
        bits >>= 1;
        return isLast ? count - 1 : 0;
      });
      after.onOperation = () => undefined;
      const text = await readSmallFile(after, PATH);
      ok(text === OLD || text === NEW, `${text} after operation ${crashAt}, seed ${seed}`);
      // What the crash has left is in nobody's way.
      await replaceSmallFile(after, { path: PATH, text: NEW });
      strictEqual(await readSmallFile(after.afterPowerCut(() => 0), PATH), NEW);
    }
  }
});

Deno.test("replaceSmallFile() without room leaves the file as it was", async () => {
  const disk = await diskWithOld();
  disk.onOperation = ({ kind }) => kind === "write" ? "ENOSPC" : undefined;
  await rejects(replaceSmallFile(disk, { path: PATH, text: NEW }), OperatingError);
  strictEqual(await readSmallFile(disk, PATH), OLD);
  strictEqual(await readSmallFile(disk, "/data/none"), undefined);
});
