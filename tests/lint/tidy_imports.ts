/**
 * Tidy rules for imports (architecture 3): dependencies between folders go one way, adapters import
 * only types from the node, there are no import cycles, and only code that interfaces with the
 * system imports packages. A folder missing from the table is a finding, so every new folder must
 * be given a place in the layering.
 */
import ts from "typescript";
import {
  type Finding,
  findingAt,
  isTestPath,
  type Rule,
  type Source,
  walk,
} from "./tidy_source.ts";

/** These subfolders have their own rows in the tables below, under their last names. */
const GROUPS: Readonly<Record<string, readonly string[]>> = {
  api: ["auth", "hrana", "http", "http_threads", "subscriptions"],
  base: ["os", "sql_text", "telemetry"],
  data_directory: ["recovery"],
  services: ["backup", "cdc", "discovery", "history", "maintenance"],
  tools: ["client", "hrana_client", "import", "migrate", "undo"],
};

/** What a folder needs to open a node's database. */
const DATABASE = ["base", "command", "telemetry", "os", "sqlite", "node", "state_machine"];

/** The modules that server/ wires together. */
const PARTS: readonly (readonly [string, readonly string[]])[] = [
  ["base", []],
  ["raft", ["base"]],
  ["sql_text", ["base"]],
  ["command", ["base", "sql_text"]],
  ["telemetry", ["base"]],
  ["os", ["base"]],
  ["sqlite", ["base", "os"]],
  ["config", ["base"]],
  ["auth", ["base", "os"]],
  ["backup", ["base", "command", "telemetry", "os"]],
  ["cdc", ["base", "command", "telemetry", "os"]],
  ["maintenance", ["base", "telemetry", "os"]],
  ["discovery", ["base", "telemetry", "os", "config", "auth", "transport"]],
  ["node", ["base", "raft", "command", "telemetry", "os", "sql_text"]],
  ["history", ["base", "command", "telemetry", "os", "backup", "node", "sql_text"]],
  ["subscriptions", ["base", "command", "telemetry", "os", "node", "sql_text"]],
  ["log", ["base", "telemetry", "os", "node"]],
  ["state_machine", ["base", "command", "telemetry", "os", "node", "sqlite", "sql_text"]],
  ["transport", ["base", "raft", "command", "telemetry", "os", "node"]],
  ["hrana", ["base", "command", "os", "auth", "node", "sql_text"]],
  ["http", ["base", "command", "telemetry", "os", "auth", "node", "sql_text", "hrana"]],
  ["http_threads", [...DATABASE, "config", "auth", "hrana", "http"]],
  ["data_directory", [...DATABASE, "raft", "log", "history"]],
  ["recovery", [...DATABASE, "raft", "log", "history", "backup", "transport", "data_directory"]],
];

/** What the commands do, apart from parsing and printing. */
const TOOLS: typeof PARTS = [
  ["import", ["base"]],
  ["hrana_client", ["base"]],
  ["client", ["base", "os", "config", "auth", "hrana_client"]],
  ["migrate", [...DATABASE, "sql_text", "hrana", "import", "hrana_client", "client"]],
  ["undo", [...DATABASE, "sql_text", "history", "recovery", "client", "migrate"]],
];

/** Each folder of src/, and the folders that it may import. */
const FOLDERS: ReadonlyMap<string, readonly string[]> = new Map([
  ...PARTS,
  ["console", ["base", "import", "hrana_client", "sql_text"]],
  ["server", PARTS.map(([name]) => name)],
  ...TOOLS,
  ["cli", [...[...PARTS, ...TOOLS].map(([name]) => name), "server"]],
]);

/** Adapters depend only on the node's interfaces. */
const ADAPTERS: ReadonlySet<string> = new Set([
  "history",
  "subscriptions",
  "log",
  "state_machine",
  "transport",
  "hrana",
  "http",
]);

/** Folders that may import nothing from Deno, not even Node's modules. */
const PURE: ReadonlySet<string> = new Set([
  "raft",
  "command",
  "base",
  "config",
  "telemetry",
  "node",
  "import",
  "hrana_client",
  "sql_text",
]);

/** Where `npm:` packages may be imported. */
const PACKAGES_ALLOWED: readonly string[] = [
  ...["main.ts", "scripts/", "src/cli/", "src/console/", "src/server/", "src/sqlite/"],
  ...["src/tools/import/", "src/transport/"],
  "src/api/auth/bcrypt_worker.ts",
  "src/api/auth/tokens.ts",
  "src/api/hrana/protocol/protobuf.ts",
  "src/api/http/server/nodejs_websocket.ts",
  "src/command/table_filter.ts",
  "src/data_directory/extension_files.ts",
  "src/services/backup/age_cipher.ts",
  "src/services/backup/aws_credentials.ts",
  "src/services/backup/s3_client.ts",
];

/** Threads that run on every node. */
const LASTING_THREADS = ["writer/writer", "readers/reader"].map((name) =>
  `src/state_machine/${name}_worker.ts`
);

/** The Raft core and the files that are handed it, each with the only files that may import it. */
const CORE_IMPORTERS: readonly (readonly [RegExp, RegExp])[] = [
  [
    /^src\/raft\/(raft|state)\.ts$/,
    /^src\/(raft\/|node\/loop\/(event_loop|membership\/membership_gate|write\/delayed_appends)\.ts$)/,
  ],
  [
    /^src\/node\/loop\/(membership\/membership_gate|write\/delayed_appends)\.ts$/,
    /^src\/node\/loop\/event_loop\.ts$/,
  ],
  [
    /^src\/node\/loop\/event_loop\.ts$/,
    /^src\/node\/member\/(node|status\/node_status|read\/member_reads|write\/member_writes|health\/(handover|progress_watch))\.ts$/,
  ],
];

interface Import {
  readonly node: ts.Node;
  readonly specifier: string;
  readonly typeOnly: boolean;
}

/** Imports between folders must follow the table. */
export const checkFolders: Rule = (sources) => {
  const findings: Finding[] = [];
  for (const source of sources) {
    const folder = folderOf(source.path);
    if (folder === undefined) continue;
    const allowed = FOLDERS.get(folder);
    for (const { node, specifier, typeOnly } of importsOf(source)) {
      const say = (message: string): void =>
        void findings.push(findingAt(source, node, { rule: "import-table", message }));
      if (allowed === undefined) {
        say(`Folder src/${folder} is not in the table of tests/lint/tidy_imports.ts`);
        break;
      }
      const target = resolve(source.path, specifier);
      const targetFolder = target === undefined ? undefined : folderOf(target);
      if (target === undefined) continue;
      if (targetFolder === undefined) {
        if (!isTestPath(source.path)) say(`${pathOf(folder)} may not import ${target}`);
      } else if (isTestPath(target) && !isTestPath(source.path)) {
        say(`Product code may not import ${target}`);
      } else if (targetFolder !== folder && !allowed.includes(targetFolder)) {
        say(`${pathOf(folder)} may not import ${pathOf(targetFolder)}`);
      } else if (
        targetFolder === "node" && ADAPTERS.has(folder) && !typeOnly && !isTestPath(source.path)
      ) {
        say(`${pathOf(folder)} may import src/node only with "import type"`);
      }
    }
  }
  return findings;
};

/** Only the event loop touches the Raft core, and only the node's own parts touch the event loop. */
export const checkRaftCore: Rule = (sources) => {
  const findings: Finding[] = [];
  for (const source of sources.filter(({ path }) => !isTestPath(path))) {
    const say = (node: ts.Node, message: string): void =>
      void findings.push(findingAt(source, node, { rule: "raft-core", message }));
    for (const { node, specifier } of importsOf(source)) {
      const target = resolve(source.path, specifier) ?? "";
      const [, importers] = CORE_IMPORTERS.find(([file]) => file.test(target)) ?? [];
      if (importers?.test(source.path) === false) say(node, `${target} may not be imported here`);
    }
    if (folderOf(source.path) !== "node") continue;
    walk(source, (node) => {
      if (propertyReadBy(node) === "raft") say(node, "EventLoop.raft is for tests only");
    });
  }
  return findings;
};

function propertyReadBy(node: ts.Node): string | undefined {
  if (ts.isPropertyAccessExpression(node)) return node.name.text;
  if (ts.isBindingElement(node)) return (node.propertyName ?? node.name).getText();
  if (!ts.isElementAccessExpression(node)) return undefined;
  return ts.isStringLiteral(node.argumentExpression) ? node.argumentExpression.text : undefined;
}

/** Bans import cycles of any length. In src/, imports of types count too. */
export const checkCircles: Rule = (sources) => {
  const importedBy = (source: Source): string[] =>
    importsOf(source).flatMap(({ specifier }) => resolve(source.path, specifier) ?? []);
  const edges = new Map(sources.map((source) => [
    source.path,
    source.path.startsWith("src/") ? importedBy(source) : filesLoadedBy(source),
  ]));
  const findings: Finding[] = [];
  const finished = new Set<string>();
  const visit = (path: string, trail: readonly string[]): void => {
    if (finished.has(path)) return;
    const start = trail.indexOf(path);
    if (start >= 0) {
      const message = `Import circle: ${[...trail.slice(start), path].join(" -> ")}`;
      findings.push({ rule: "import-circle", path, line: 1, message });
      return;
    }
    for (const target of edges.get(path) ?? []) visit(target, [...trail, path]);
    finished.add(path);
  };
  for (const path of edges.keys()) visit(path, []);
  return findings;
};

/**
 * The threads that run on every node must not load Node's file system and crypto modules, which
 * cost 2 MB per thread.
 */
export const checkThreads: Rule = (sources) => {
  const byPath = new Map(sources.map((source) => [source.path, source]));
  const paths = new Set(LASTING_THREADS);
  const findings: Finding[] = [];
  // The collection grows during the iteration.
  for (const path of paths) {
    const source = byPath.get(path);
    if (source === undefined) continue;
    for (const { node, specifier } of loadsOf(source)) {
      if (!specifier.startsWith("node:") || specifier === "node:buffer") continue;
      const message = `${specifier} is loaded by a thread that every node has`;
      findings.push(findingAt(source, node, { rule: "thread", message }));
    }
    for (const target of filesLoadedBy(source)) paths.add(target);
  }
  return findings;
};

/**
 * Restricts packages to system-facing code, and bans a second SQLite as well as runtime modules in
 * pure folders.
 */
export const checkPackages: Rule = (sources) => {
  const findings: Finding[] = [];
  for (const source of sources) {
    for (const { node, specifier } of importsOf(source)) {
      if (specifier.startsWith(".")) continue;
      const say = (message: string): void =>
        void findings.push(findingAt(source, node, { rule: "package", message }));
      const folder = folderOf(source.path);
      if (specifier === "node:sqlite") {
        say("node:sqlite is a second copy of SQLite in the process (rule Q10)");
      } else if (isTestPath(source.path)) {
        continue;
      } else if (specifier.startsWith("node:")) {
        if (folder !== undefined && PURE.has(folder)) {
          say(`${pathOf(folder)} may not import ${specifier}`);
        }
      } else if (!PACKAGES_ALLOWED.some((path) => source.path.startsWith(path))) {
        say(`Package ${specifier} may not be imported here`);
      }
    }
  }
  return findings;
};

/** Imports must name the defining file: no re-exports, default exports or catch-all files. */
export const checkExports: Rule = (sources) => {
  const findings: Finding[] = [];
  for (const source of sources) {
    for (const statement of source.tree.statements) {
      const say = (message: string): void =>
        void findings.push(findingAt(source, statement, { rule: "export", message }));
      if (ts.isExportAssignment(statement)) say("Default export");
      if (ts.isExportDeclaration(statement) && statement.moduleSpecifier) say("Re-export");
      if (isDefaultDeclaration(statement)) say("Default export");
    }
  }
  return findings;
};

function isDefaultDeclaration(statement: ts.Statement): boolean {
  return ts.canHaveModifiers(statement) &&
    (ts.getModifiers(statement) ?? []).some((each) => each.kind === ts.SyntaxKind.DefaultKeyword);
}

/** Static imports, re-exports and `import()` of a literal. */
export function importsOf(source: Source): Import[] {
  const imports: Import[] = [];
  const visit = (node: ts.Node): void => {
    if (
      (ts.isImportDeclaration(node) || ts.isExportDeclaration(node)) &&
      node.moduleSpecifier !== undefined && ts.isStringLiteral(node.moduleSpecifier)
    ) {
      const typeOnly = ts.isImportDeclaration(node) ? isTypeOnly(node) : node.isTypeOnly;
      imports.push({ node, specifier: node.moduleSpecifier.text, typeOnly });
    } else if (isDynamic(node)) {
      const argument = node.arguments[0];
      if (argument !== undefined && ts.isStringLiteral(argument)) {
        imports.push({ node, specifier: argument.text, typeOnly: false });
      }
    }
    ts.forEachChild(node, visit);
  };
  visit(source.tree);
  return imports;
}

/** Returns the imports that are loaded together with a file. */
function loadsOf(source: Source): Import[] {
  return importsOf(source).filter((each) => !each.typeOnly && !isDynamic(each.node));
}

function filesLoadedBy(source: Source): string[] {
  return loadsOf(source).map((each) => resolve(source.path, each.specifier))
    .filter((path) => path !== undefined);
}

function isTypeOnly(node: ts.ImportDeclaration): boolean {
  const clause = node.importClause;
  if (clause === undefined) return false;
  if (clause.isTypeOnly) return true;
  const bindings = clause.namedBindings;
  return clause.name === undefined && bindings !== undefined && ts.isNamedImports(bindings) &&
    bindings.elements.length > 0 && bindings.elements.every((element) => element.isTypeOnly);
}

function isDynamic(node: ts.Node): node is ts.CallExpression {
  return ts.isCallExpression(node) && node.expression.kind === ts.SyntaxKind.ImportKeyword;
}

/** The row of the tables that applies to a file. */
function folderOf(path: string): string | undefined {
  const [, top, inner = ""] = /^src\/([^/]+)\/(?:([^/]+)\/)?/.exec(path) ?? [];
  return GROUPS[top ?? ""]?.includes(inner) ? inner : top;
}

function pathOf(folder: string): string {
  const group = Object.keys(GROUPS).find((name) => GROUPS[name]?.includes(folder));
  return group === undefined ? `src/${folder}` : `src/${group}/${folder}`;
}

/** Resolves a relative specifier to a project path. Returns undefined for packages. */
export function resolve(from: string, specifier: string): string | undefined {
  if (!specifier.startsWith(".")) return undefined;
  const parts = from.split("/").slice(0, -1);
  for (const part of specifier.split("/")) {
    if (part === "..") parts.pop();
    else if (part !== ".") parts.push(part);
  }
  return parts.join("/");
}
