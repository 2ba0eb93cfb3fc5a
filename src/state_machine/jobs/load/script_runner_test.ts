import { ok, throws } from "node:assert/strict";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { setMemoryLimit } from "../../../sqlite/memory_limit.ts";
import { RandomSource } from "../../shared/determinism/random_source.ts";
import { createTestState } from "../../testing/fixtures.ts";
import { JobControl } from "../../channels/prepare_messages.ts";
import { runScript } from "./script_runner.ts";
import { WorkFile } from "./work_file.ts";

const ENDLESS = "WITH n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n)";
const AVAILABLE_BYTES = 1024 * 1024;

class SmallDisk extends WorkFile {
  /** Whether something else uses up the space after it was first read. */
  isShrinking = false;
  #readCount = 0;

  override get availableBytes(): number {
    return this.isShrinking && this.#readCount++ > 0 ? -1 : AVAILABLE_BYTES;
  }
}

Deno.test("runScript() stops before the file or anything else has filled the disk", () => {
  for (
    const [isShrinking, sql] of [
      [false, `CREATE TABLE t AS ${ENDLESS} SELECT zeroblob(100000) FROM n LIMIT 500`],
      [true, `${ENDLESS} SELECT i FROM n LIMIT 1000000`],
    ] as const
  ) {
    using folder = new TemporaryFolder();
    const path = folder.file("copy");
    createTestState(path);
    const script = { path: folder.file("script"), format: 0, random: new RandomSource() };
    Deno.writeTextFileSync(script.path, sql);
    const [library, control] = [testLibrary(), new JobControl()];
    const file = new SmallDisk({ library, path, control, nowMs: () => performance.now() });
    file.isShrinking = isShrinking;
    throws(() => runScript(file, script), { code: "disk_full" }, sql);
    setMemoryLimit(library, Infinity);
    ok(Deno.statSync(path).size < 2 * AVAILABLE_BYTES);
  }
});
