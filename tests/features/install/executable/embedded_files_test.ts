/**
 * What `deno compile` embeds, as far as that shows without its base runtime: the build's own check runs
 * on a copy of only the files that it lists. The copy notes each Worker and each import on demand.
 */
import { deepStrictEqual, ok } from "node:assert/strict";
import { cpSync, globSync } from "node:fs";
import { dirname, join } from "node:path";
import { compileArguments } from "../../../../scripts/compile.ts";
import { findParts, PROJECT } from "../../../../scripts/executable/parts.ts";
import { smokeRun } from "../../../../scripts/executable/smoke_run.ts";
import { shellWord } from "../../../../src/base/messages/shell_word.ts";
import { TemporaryFolder } from "../../../../src/sqlite/testing/fixtures.ts";

const PACKAGES = ".deno_compile_node_modules/";

/** `node:` modules are part of the runtime. */
const ON_DEMAND = /(?<!typeof )\bimport\(\s*"(?!node:)([^"]+)",?\s*\)/g;

async function deno(args: readonly string[]): Promise<{ stdout: string; stderr: string }> {
  const env = { DENORT_BIN: "/bin/true", NO_COLOR: "1" };
  const output = await new Deno.Command(Deno.execPath(), { args: [...args], cwd: PROJECT, env })
    .output();
  const [stdout = "", stderr = ""] = [output.stdout, output.stderr].map((bytes) =>
    new TextDecoder().decode(bytes)
  );
  ok(output.success, stderr);
  return { stdout, stderr };
}

/** The leaves of the tree that it prints: files, and directories that are embedded whole. */
function pathsOf(tree: string): string[] {
  const parents: string[] = [];
  return [...tree.matchAll(/^([│ ]*)[├└]─([─┬]) (\S+)/gm)].flatMap(
    ([, indent = "", mark, name = ""]) => {
      parents.splice(indent.length / 2, Infinity, name.replace(/\/\*$/, ""));
      return mark === "┬" ? [] : [parents.join("/")];
    },
  );
}

/** The npm packages that a module imports, with their dependencies. */
async function packagesOf(path: string): Promise<string[]> {
  const graph = JSON.parse((await deno(["info", "--json", path])).stdout);
  const ids = new Set<string>(
    graph.modules.flatMap((each: { npmPackage?: string }) => each.npmPackage ?? []),
  );
  for (const id of ids) for (const next of graph.npmPackages[id].dependencies) ids.add(next);
  return [...ids].map((id) => `${graph.npmPackages[id].name}/${graph.npmPackages[id].version}/`);
}

/** Makes the copy append to the file `used`. @returns all that it can append. */
function addNotes(folder: TemporaryFolder): ReadonlySet<string> {
  const names = new Set<string>();
  const note = (name: string): string => {
    names.add(name);
    return `Deno.writeTextFileSync("${folder.file("used")}", "${name}\\n", { append: true })`;
  };
  for (const path of globSync("**/*.ts", { cwd: folder.path })) {
    const text = Deno.readTextFileSync(folder.file(path)).replace(
      ON_DEMAND,
      (call, name) => `(${note(name.startsWith(".") ? join(dirname(path), name) : name)}, ${call})`,
    );
    Deno.writeTextFileSync(
      folder.file(path),
      path.endsWith("_worker.ts") ? `${note(path)};${text}` : text,
    );
  }
  return names;
}

Deno.test("deno compile embeds all that the build's check uses, which is every part", async () => {
  using folder = new TemporaryFolder();
  const parts = findParts(PROJECT);
  const paths = pathsOf((await deno(compileArguments(parts, folder.file("built")))).stderr);
  for (
    const path of [
      "deno.json",
      "deno.lock",
      ...paths.filter((each) => !each.startsWith(PACKAGES)),
    ]
  ) {
    cpSync(`${PROJECT}/${path}`, folder.file(path), { recursive: true });
  }
  const entries = ["main.ts", ...parts.workers].map((path) => `import "${PROJECT}/${path}";`);
  Deno.writeTextFileSync(folder.file("entries.js"), entries.join("\n"));
  const needed = await packagesOf(folder.file("entries.js"));
  const embedded = paths.filter((path) => path.startsWith(PACKAGES))
    .map((path) => `${path.split("/").slice(2).join("/")}/`);
  ok(needed.some((name) => name.startsWith("@peculiar/x509/")));
  const missing = needed.filter((name) => !embedded.some((path) => name.startsWith(path)));
  deepStrictEqual(missing.filter((name) => !name.startsWith("@types/")), []);

  const expected = addNotes(folder);
  ok(expected.has("fflate") && parts.workers.every((path) => expected.has(path)));
  const command = [
    ...["env", `DUST_SQLITE_LIB=${folder.file(parts.library)}`],
    ...[Deno.execPath(), "run", "-A", "--quiet", ...parts.runtimeOptions, folder.file("main.ts")],
  ];
  const script = `#!/bin/sh\nexec ${command.map(shellWord).join(" ")} "$@"\n`;
  Deno.writeTextFileSync(folder.file("dust"), script, { mode: 0o755 });
  await smokeRun(folder.file("dust"));
  const used = new Set(Deno.readTextFileSync(folder.file("used")).split("\n"));
  deepStrictEqual([...expected.difference(used)], []);
});
