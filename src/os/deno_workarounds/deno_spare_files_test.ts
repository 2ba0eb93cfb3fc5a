import { strictEqual } from "node:assert/strict";
import { SpareFiles } from "./deno_spare_files.ts";

function openFiles(): number {
  return [...Deno.readDirSync("/proc/self/fd")].length;
}

Deno.test("SpareFiles holds no descriptors before fill() or after release()", () => {
  const before = openFiles();
  const spares = new SpareFiles();
  spares.refill();
  strictEqual(openFiles(), before);
  spares.fill();
  strictEqual(openFiles(), before + 8);
  spares.open("/dev/null", { read: true }).close();
  strictEqual(openFiles(), before + 8);
  spares.release();
  spares.refill();
  strictEqual(openFiles(), before);
});
