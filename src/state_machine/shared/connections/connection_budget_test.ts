import { deepStrictEqual } from "node:assert/strict";
import { connectionMemoryBytes } from "./connection_budget.ts";

const MIB = 1024 ** 2;

Deno.test("connectionMemoryBytes() gives a node on disk with 4 GiB what one in memory gets with 16", () => {
  const shares = (isRam: boolean) =>
    [512, 1024, 2560, 4096, 16_384].map((mib) => connectionMemoryBytes(mib * MIB, { isRam }) / MIB);
  deepStrictEqual(shares(true), [32, 64, 160, 256, 1024]);
  deepStrictEqual(shares(false), [32, 64, 512, 1024, 4096]);
});
