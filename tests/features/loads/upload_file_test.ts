/** A disk fills between two of an upload's checks for space. Requires permission to mount. */
import { rejects } from "node:assert/strict";
import { testUnless } from "../../../src/base/testing/skip.ts";
import { writeUpload } from "../../../src/state_machine/main/load/upload_file.ts";
import { LoopDisk, reasonAgainstLoopDisk } from "../../harnesses/crash/loop_disk.ts";

Deno.test({
  ...testUnless(await reasonAgainstLoopDisk(), "a failed write of an upload says what it needs"),
  async fn() {
    await using disk = await LoopDisk.makeTmpfs(8);
    async function* content() {
      yield new Uint8Array(8_192);
      disk.fill();
      yield new Uint8Array(8_192);
    }
    const control = { expectedBytes: 0, signal: new AbortController().signal, onProgress() {} };
    await rejects(writeUpload(`${disk.path}/upload`, content(), control), {
      code: "disk_full",
      message: /needs \d+ more bytes of disk space, and 0 are available/,
    });
  },
});
