/**
 * The executable for tests that need one: the file that TEST_EXECUTABLE names, as it does in
 * `deno task test:long`, or else one that is built once for this process.
 */
import { resolve } from "node:path";
import { compile } from "../../scripts/compile.ts";

let built: Promise<string> | undefined;

/** Returns its absolute path. Every user may run it. */
export function testExecutable(): Promise<string> {
  const given = Deno.env.get("TEST_EXECUTABLE");
  return given ? Promise.resolve(resolve(given)) : built ??= build();
}

async function build(): Promise<string> {
  const folder = await Deno.makeTempDir({ prefix: "dust-test-" });
  addEventListener("unload", () => Deno.removeSync(folder, { recursive: true }));
  await Deno.chmod(folder, 0o755);
  await compile(`${folder}/dust`, { mustUseLauncher: Deno.build.os === "linux" });
  return `${folder}/dust`;
}
