/**
 * Builds the executable without `deno compile`, for Linux: launcher.c, followed by the Deno binary,
 * one bundle for the program, the shell and each Worker, and the SQLite library.
 */
import { basename } from "node:path";
import { fileURLToPath } from "node:url";
import { C_STANDARD, C_WARNINGS } from "../sqlite.ts";
import { BuildError, type Parts, PROJECT } from "./parts.ts";
import type { Target } from "./target.ts";
import { runTool } from "./tools.ts";

const SOURCE = fileURLToPath(new URL("launcher.c", import.meta.url));
const BOOTSTRAP = "scripts/executable/bootstrap.js";
const PROGRAMS = ["main.ts", "scripts/executable/shell_main.ts"];

/**
 * Modules that are bundled by themselves and imported on demand. Inside the program's bundle they
 * would cost every node memory: the AWS SDK and the `node:` modules that it imports about 10 MB.
 */
const ON_DEMAND = [
  "src/server/process/otlp_export.ts",
  "src/server/process/profiles.ts",
  "src/services/backup/age_cipher.ts",
  "src/services/backup/aws_credentials.ts",
  "src/api/http/console/console_files.ts",
];

/** Where Deno begins. It leaves room for the launcher, and is a multiple of every page size. */
const DENO_OFFSET = 1024 * 1024;

/**
 * CommonJS packages such as grpc-js load `node:` modules with `require`. `deno bundle` defines it
 * for them, but not together with `--keep-names`; it then leaves a stub with this error message.
 */
const NEEDS_REQUIRE = "Dynamic require of";
const DEFINE_REQUIRE = 'import { createRequire as __createRequire } from "node:module";' +
  "const require = __createRequire(import.meta.url);";

/** How the bundler names a package's modules: by a path into the cache of whoever builds. */
const CACHE_PATH = /(?<=^\s*(?:\/\/ |"))\.[^"\n]*?\/npm\/[^/]+\//gm;

/** Writes the executable to `output`. `work` is an empty directory. @throws {BuildError} */
export async function buildWithLauncher(
  parts: Parts,
  { output, work, target }: {
    readonly output: string;
    readonly work: string;
    readonly target: Target;
  },
): Promise<void> {
  if (Deno.build.os !== "linux") {
    throw new BuildError(
      "the launcher runs only on Linux; use deno compile, with DENORT_BIN if need be",
    );
  }
  const contents = [await Deno.readFile(target.deno)];
  const table: string[] = [];
  let offset = DENO_OFFSET + (contents[0]?.length ?? 0);
  for (const source of [BOOTSTRAP, ...PROGRAMS, ...parts.workers, ...ON_DEMAND, parts.library]) {
    const bytes = source.endsWith(".ts")
      ? await bundle(source, work)
      : await Deno.readFile(`${PROJECT}/${source}`);
    table.push(`{ "${basename(source)}", ${offset}, ${bytes.length} }`);
    contents.push(bytes);
    offset += bytes.length;
  }
  const denoArguments = [
    ...["deno", "run", "--allow-all", "--no-config", "--no-lock", "--no-remote", "--no-npm"],
    ...["--quiet", "--ext=js", ...parts.unstable.map((name) => `--unstable-${name}`)],
    ...parts.runtimeOptions,
  ];
  await Deno.writeTextFile(
    `${work}/payload.h`,
    `#define FILE_BYTES ${offset}\n#define DENO_OFFSET ${DENO_OFFSET}\n` +
      `#define DENO_ARGUMENTS ${denoArguments.map((word) => JSON.stringify(word)).join(", ")}\n` +
      `#define FILES ${table.join(", ")}\n`,
  );
  const head = new Uint8Array(DENO_OFFSET);
  head.set(await compileLauncher(work, target));
  await Deno.writeFile(output, ReadableStream.from([head, ...contents]), { mode: 0o755 });
}

async function bundle(source: string, work: string): Promise<Uint8Array<ArrayBuffer>> {
  const path = `${work}/bundle.js`;
  // Names are kept for stack traces, and because errors are told apart by them. Never minify: that
  // inlines a `using` variable with a single use, whose resource is then not released.
  await runTool(Deno.execPath(), [
    "bundle",
    "--quiet",
    "--keep-names",
    ...(source === "main.ts" ? ON_DEMAND.map((each) => `--external=*/${basename(each)}`) : []),
    "-o",
    path,
    source,
  ]);
  // V8 keeps the source, with two bytes for every character if any is not Latin-1.
  const text = (await Deno.readTextFile(path)).replaceAll(CACHE_PATH, "npm/")
    .replaceAll(
      /[\u0100-\uffff]/g,
      (unit) => `\\u${unit.charCodeAt(0).toString(16).padStart(4, "0")}`,
    );
  return new TextEncoder().encode(text.includes(NEEDS_REQUIRE) ? DEFINE_REQUIRE + text : text);
}

/**
 * A static launcher can explain that a system has no glibc. Where the C library cannot be linked
 * statically, a dynamic one does everything else.
 */
async function compileLauncher(work: string, target: Target): Promise<Uint8Array> {
  const [compiler = "", ...first] = target.staticCompiler;
  const options = [C_STANDARD, "-O2", "-s", ...C_WARNINGS];
  const args = [...first, ...options, "-I", work, "-o", `${work}/launcher`, SOURCE];
  try {
    await runTool(compiler, [...args, "-static"]);
  } catch (error) {
    if (!(error instanceof BuildError)) throw error;
    await runTool(compiler, args);
  }
  return await Deno.readFile(`${work}/launcher`);
}
