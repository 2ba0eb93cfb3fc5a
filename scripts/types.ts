/**
 * Checks all types. The console is checked by itself, because it runs in a browser and has other
 * globals. As a workspace member it could have its own options, but `deno lint src` and
 * `deno fmt src` would then silently skip the rest of src/.
 */
import { PROJECT } from "./executable/parts.ts";

const BROWSER_LIBRARIES = ["esnext", "dom", "dom.iterable", "dom.asynciterable", "deno.ns"];

async function check(args: readonly string[]): Promise<boolean> {
  const options = { args: ["check", "--quiet", ...args], cwd: PROJECT };
  return (await new Deno.Command(Deno.execPath(), options).spawn().status).success;
}

async function checkConsole(): Promise<boolean> {
  const { imports, compilerOptions } = JSON.parse(Deno.readTextFileSync(`${PROJECT}/deno.json`));
  const folder = await Deno.makeTempDir({ prefix: "dust-types-" });
  try {
    const config = { imports, compilerOptions: { ...compilerOptions, lib: BROWSER_LIBRARIES } };
    await Deno.writeTextFile(`${folder}/deno.json`, JSON.stringify(config));
    await Deno.copyFile(`${PROJECT}/deno.lock`, `${folder}/deno.lock`);
    return await check(["--config", `${folder}/deno.json`, "src/console"]);
  } finally {
    await Deno.remove(folder, { recursive: true });
  }
}

const folders = [...Deno.readDirSync(`${PROJECT}/src`)]
  .filter(({ name }) => name !== "console").map(({ name }) => `src/${name}`);
const results = [await check(["main.ts", ...folders, "tests", "scripts"]), await checkConsole()];
Deno.exit(results.every(Boolean) ? 0 : 1);
