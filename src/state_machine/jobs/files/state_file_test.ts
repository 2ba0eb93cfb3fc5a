import { deepStrictEqual, throws } from "node:assert/strict";
import { TemporaryFolder, testLibrary } from "../../../sqlite/testing/fixtures.ts";
import { copyState, createStateFile } from "./state_file.ts";

Deno.test("copyState() does not start a copy that cannot fit, which would fill the disk", () => {
  using folder = new TemporaryFolder();
  const library = testLibrary();
  const from = folder.file("from");
  const clusterId = new Uint8Array(16);
  const identity = { clusterId, configuration: new Uint8Array(0) };
  createStateFile(library, { path: from, identity, foreignKeys: false });
  const small = folder.file("small");
  Deno.mkdirSync(small);
  const run = (...args: readonly string[]): boolean =>
    new Deno.Command(args[0] ?? "", { args: args.slice(1), stderr: "null" }).outputSync().success;
  // Only root can mount such a small file system.
  if (!run("mount", "-t", "tmpfs", "-o", "size=16k", "tmpfs", small)) return;
  try {
    const copy = (): unknown => copyState(library, { from, to: `${small}/to`, isDurable: true });
    throws(copy, { code: "disk_full", message: /it needs \d+ bytes, and 16384 are free$/ });
    deepStrictEqual([...Deno.readDirSync(small)], []);
  } finally {
    run("umount", small);
  }
});
