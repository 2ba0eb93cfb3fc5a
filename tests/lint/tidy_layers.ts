/** Tidy rules for the layers within the large folders, which architecture.md describes. */
import { importsOf, resolve } from "./tidy_imports.ts";
import { type Finding, findingAt, isTestPath, type Rule } from "./tidy_source.ts";

/** For each folder, its parts from the bottom. A part may import only those before it. */
const LAYERS: ReadonlyMap<string, readonly string[]> = new Map([
  ["node", ["limits.ts", "ports", "loop", "member", "requests", "upkeep"]],
  ["state_machine", [
    ...["shared", "sql", "results", "system_tables", "catalog", "channels"],
    ...["writer", "readers", "jobs", "main", "startup"],
  ]],
  ["api/hrana", ["protocol", "stream", "routing"]],
  ["api/http", [
    ...["limits.ts", "shared", "request", "response", "access", "queue", "server", "websocket"],
    ...["console", "endpoints", "dispatcher.ts", "http_api.ts"],
  ]],
  ["server", [
    ...["process", "network", "access", "bootstrap", "services", "node", "lifecycle"],
    "run_node.ts",
  ]],
]);

/** The layers of `state_machine`, and those whose code must not run on their threads. */
const OTHER_THREADS: Readonly<Record<string, readonly string[]>> = {
  readers: ["writer"],
  jobs: ["readers"],
  main: ["writer", "jobs"],
};

/** Imports go down the layers, and form no cycle among the parts of a layer or of its subfolders. */
export const checkLayers: Rule = (sources) => {
  const findings: Finding[] = [];
  const imported = new Map<string, Set<string>>();
  for (const source of sources) {
    const from = source.path.split("/");
    const [folder = "", layers] =
      LAYERS.entries().find(([name]) => source.path.startsWith(`src/${name}/`)) ?? [];
    if (layers === undefined || isTestPath(source.path)) continue;
    const layerDepth = 1 + folder.split("/").length;
    const layer = from[layerDepth] ?? "";
    const say = (node: Parameters<typeof findingAt>[1], message: string): void =>
      void findings.push(findingAt(source, node, { rule: "layer", message }));
    if (!layers.includes(layer)) say(source.tree, `${layer} is no layer of src/${folder}`);
    for (const { node, specifier, typeOnly } of importsOf(source)) {
      const to = resolve(source.path, specifier)?.split("/") ?? [];
      const depth = to.findIndex((name, at) => name !== from[at]);
      const part = to[depth] ?? "";
      const [own, other] = [from, to].map((path) => path.slice(0, depth + 1).join("/"));
      if (depth < layerDepth || own === undefined || other === undefined) continue;
      if (depth > layerDepth) {
        if (reaches(imported, other, own)) say(node, `${own} and ${other} import each other`);
        else imported.getOrInsert(own, new Set()).add(other);
      } else if (layers.indexOf(part) > layers.indexOf(layer)) {
        say(node, `${own} may not import ${other}`);
      } else if (!typeOnly && OTHER_THREADS[layer]?.includes(part)) {
        say(node, `${own} may import ${other} only with "import type"`);
      }
    }
  }
  return findings;
};

function reaches(
  imported: ReadonlyMap<string, ReadonlySet<string>>,
  from: string,
  to: string,
): boolean {
  const found = new Set([from]);
  // The set grows during the iteration.
  for (const part of found) for (const next of imported.get(part) ?? []) found.add(next);
  return found.has(to);
}
