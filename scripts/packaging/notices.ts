/**
 * The license file of the packages: Dust's license, then the notices for what the executable embeds.
 * The npm packages are those of the program's module graph, so a new dependency cannot be forgotten.
 */
import { CONSOLE_ENTRY } from "../console.ts";
import { BuildError, findParts, PROJECT } from "../executable/parts.ts";
import { runTool } from "../executable/tools.ts";

/** A part of the output of `deno info --json`, whose `npmPackages` has the whole lock file. */
interface Graph {
  readonly modules: readonly { readonly npmPackage?: string }[];
  readonly npmPackages: Readonly<
    Record<string, { readonly dependencies: readonly string[]; readonly localPath: string }>
  >;
}

/** @throws {BuildError} if a package states no license. */
export async function licenseText(): Promise<string> {
  const packages = [...await embeddedPackages()].sort(([left], [right]) => left < right ? -1 : 1);
  // Many packages have the same text.
  const byText = Map.groupBy(packages, ([name, folder]) => noticeOf(name, folder));
  return [
    Deno.readTextFileSync(`${PROJECT}/LICENSE`),
    "The dust executable also contains the following software.",
    Deno.readTextFileSync(`${PROJECT}/scripts/packaging/runtime_notices.txt`),
    ...[...byText].map(([text, group]) => {
      const names = group.map(([name]) => name);
      const rule = "=".repeat(Math.max(...names.map(({ length }) => length)));
      return `${names.join("\n")}\n${rule}\n\n${text}`;
    }),
  ].map((section) => section.trimEnd()).join("\n\n\n") + "\n";
}

/** The folder of each package that the program, the console or a Worker imports, directly or not. */
async function embeddedPackages(): Promise<Map<string, string>> {
  const imports = ["main.ts", CONSOLE_ENTRY, ...findParts(PROJECT).workers]
    .map((path) => `import ${JSON.stringify(new URL(`../../${path}`, import.meta.url))};`);
  const root = `data:text/javascript,${encodeURIComponent(imports.join(""))}`;
  const graph: Graph = JSON.parse(await runTool(Deno.execPath(), ["info", "--json", root]));
  const names = new Set(graph.modules.flatMap(({ npmPackage }) => npmPackage ?? []));
  const folders = new Map<string, string>();
  // The loop also visits the names that it adds.
  for (const name of names) {
    const entry = graph.npmPackages[name];
    if (entry === undefined) throw new BuildError(`deno info does not describe ${name}`);
    folders.set(name, entry.localPath);
    for (const dependency of entry.dependencies) names.add(dependency);
  }
  return folders;
}

function noticeOf(name: string, folder: string): string {
  const texts = [...Deno.readDirSync(folder)]
    .filter((entry) => entry.isFile && /^(licen[cs]e|notice|copying)/i.test(entry.name))
    .map((entry) => entry.name).sort()
    .map((file) => Deno.readTextFileSync(`${folder}/${file}`).replaceAll("\r", "").trimEnd());
  if (texts.length > 0) return texts.join("\n\n");
  const { license } = JSON.parse(Deno.readTextFileSync(`${folder}/package.json`));
  if (typeof license !== "string") throw new BuildError(`the package ${name} states no license`);
  return `License: ${license}. The package has no license file.`;
}
