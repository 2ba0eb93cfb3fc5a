import { rejects, strictEqual } from "node:assert/strict";
import { TemporaryFolder } from "../../../sqlite/testing/fixtures.ts";
import { EarlySync } from "./early_sync.ts";

Deno.test("EarlySync waits for its file, and keeps a failure until the end", async () => {
  using folder = new TemporaryFolder();
  const path = folder.file("db");
  const sync = new EarlySync(path);
  sync.poll();
  strictEqual(await sync.end(), undefined);
  // This device refuses every sync.
  Deno.symlinkSync("/dev/null", path);
  sync.poll();
  await rejects(sync.end(), { code: "internal" });
  Deno.removeSync(path);
  sync.poll();
  await rejects(sync.end(), { code: "internal" });
});
