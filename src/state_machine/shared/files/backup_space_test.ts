import { throws } from "node:assert/strict";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { assertBackupSpace } from "./backup_space.ts";

Deno.test("a refused backup names the reserve, without which the free space might suffice", () => {
  using folder = new TemporaryFolder();
  throws(
    () => assertBackupSpace(folder.path, Number.MAX_SAFE_INTEGER),
    /must leave [1-9]\d* bytes for writes, but only \d+ bytes are free/,
  );
});
