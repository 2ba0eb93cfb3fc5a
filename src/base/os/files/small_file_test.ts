import { ok, rejects, strictEqual } from "node:assert/strict";
import { SimFileSystem, SimulatedCrash } from "../../../../tests/harnesses/sim/sim_file_system.ts";
import { OperatingError } from "../../errors/errors.ts";
import { readSmallFile, replaceSmallFile } from "./small_file.ts";

const PATH = "/data/note";
const [OLD, NEW] = ["old", "the new one"];

async function diskWithOld(): Promise<SimFileSystem> {
  const disk = new SimFileSystem();
  await disk.makeDirectory("/data");
  await replaceSmallFile(disk, { path: PATH, text: OLD });
  return disk;
}

Deno.test("replaceSmallFile() leaves the old or the new content after a power loss at any point", async () => {
  const whole = await diskWithOld();
  const from = whole.operationCount;
  await replaceSmallFile(whole, { path: PATH, text: NEW });
  const to = whole.operationCount;
  ok(to > from);
  for (let crashAt = from + 1; crashAt <= to; crashAt++) {
    // Each unsynced change is independently lost or kept.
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
      // Leftovers from the crash do not block the next replacement.
      await replaceSmallFile(after, { path: PATH, text: NEW });
      strictEqual(await readSmallFile(after.afterPowerCut(() => 0), PATH), NEW);
    }
  }
});

Deno.test("replaceSmallFile() leaves the file unchanged if the disk is full", async () => {
  const disk = await diskWithOld();
  disk.onOperation = ({ kind }) => kind === "write" ? "ENOSPC" : undefined;
  await rejects(replaceSmallFile(disk, { path: PATH, text: NEW }), OperatingError);
  strictEqual(await readSmallFile(disk, PATH), OLD);
  strictEqual(await readSmallFile(disk, "/data/none"), undefined);
});
