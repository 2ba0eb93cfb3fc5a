/**
 * `deno task compile [--output FILE] [--launcher]`: builds the executable, one file that needs no
 * Deno, compiler or network. It contains the program, its Workers and the pinned libsqlite3, which is
 * built first if it is missing.
 *
 * The first choice is `deno compile`, which downloads its base runtime (`denort`) unless DENORT_BIN
 * names a local copy. If that gives no working file, or with `--launcher`, executable/launcher.ts is used.
 */
import { dirname, resolve } from "node:path";
import { FatalError } from "../src/base/errors/errors.ts";
import { platformRefusal } from "../src/base/os/deno_platform.ts";
import { buildWithLauncher } from "./executable/launcher.ts";
import { BuildError, findParts, type Parts, PROJECT } from "./executable/parts.ts";
import { smokeRun } from "./executable/smoke_run.ts";
import { ownTarget, type Target } from "./executable/target.ts";
import { reasonOf, runTool } from "./executable/tools.ts";
import { buildSqlite } from "./sqlite.ts";

const USAGE = "Usage: deno task compile [--output FILE] [--launcher]";

/**
 * Builds the executable. An existing file is replaced only by one that has passed `smokeRun`.
 * @returns with what it was built and why, for the user.
 * @throws {BuildError}
 */
export async function compile(
  output: string,
  { mustUseLauncher, target = ownTarget() }: {
    readonly mustUseLauncher: boolean;
    /** Any but this machine needs `mustUseLauncher`. */
    readonly target?: Target;
  },
): Promise<string> {
  const refusal = platformRefusal();
  if (refusal !== undefined) throw new BuildError(refusal);
  const denort = Deno.env.get("DENORT_BIN");
  if (denort !== undefined && !isFile(denort)) {
    throw new BuildError(`DENORT_BIN names ${denort}, which is not a file`);
  }
  const work = await makeWorkFolder(dirname(output));
  try {
    await buildLibrary(target);
    const parts = findParts(PROJECT, target.folder);
    const built = resolve(work, "dust");
    const why = mustUseLauncher ? "" : await tryDenoCompile(parts, built);
    if (why !== undefined) {
      await buildWithLauncher(parts, { output: built, work, target });
      await smokeRun(built, target);
    }
    await Deno.rename(built, output);
    return why === undefined ? "deno compile" : `the launcher${why && `, because ${why}`}`;
  } finally {
    await Deno.remove(work, { recursive: true });
  }
}

async function buildLibrary(target: Target): Promise<void> {
  try {
    await buildSqlite(target);
  } catch (error) {
    if (!(error instanceof FatalError)) throw error;
    print(Deno.stderr, error.message, 0);
    throw new BuildError("see above");
  }
}

/** @returns why it has given no working executable; undefined if it has. */
async function tryDenoCompile(parts: Parts, output: string): Promise<string | undefined> {
  try {
    await runTool(Deno.execPath(), ["--quiet", ...compileArguments(parts, output)]);
    await smokeRun(output);
    return undefined;
  } catch (error) {
    if (!(error instanceof BuildError)) throw error;
    if (isBaseMissing(error.message)) return "deno compile cannot download its base runtime";
    print(Deno.stderr, `Cannot use deno compile: ${error.message}`, 0);
    return "deno compile gave no working executable";
  }
}

/** The executable has all permissions, because Deno allows access to /dev/shm only with all of them. */
export function compileArguments(parts: Parts, output: string): readonly string[] {
  return [
    ...["compile", "--no-check", "--no-prompt", "--allow-all", "--exclude-unused-npm"],
    ...parts.runtimeOptions,
    ...[...parts.workers, parts.library].flatMap((path) => ["--include", path]),
    ...["--output", output, "main.ts"],
  ];
}

/** Whether the error output of `deno compile` says that it could not download its base runtime. */
export function isBaseMissing(stderr: string): boolean {
  return /denort\S*\.zip|base binary/.test(stderr) && Deno.env.get("DENORT_BIN") === undefined;
}

/** It is beside the output, so that the finished file can be renamed into place. */
async function makeWorkFolder(parent: string): Promise<string> {
  try {
    return await Deno.makeTempDir({ dir: parent, prefix: ".dust-build-" });
  } catch (error) {
    throw new BuildError(`cannot write to ${parent}: ${reasonOf(error)}`);
  }
}

function isFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return false;
    throw error;
  }
}

async function main(args: readonly string[]): Promise<number> {
  const mustUseLauncher = args.includes("--launcher");
  const words = args.filter((word) => word !== "--" && word !== "--launcher");
  const isNamed = words[0] === "--output" && words.length === 2;
  if (words.length > 0 && !isNamed) return print(Deno.stderr, USAGE, 2);
  const output = words[1] ?? "dust";
  // `deno task` runs in the project, and passes the user's directory.
  const path = resolve(isNamed ? Deno.env.get("INIT_CWD") ?? "." : PROJECT, output);
  try {
    const kind = await compile(path, { mustUseLauncher });
    const megabytes = ((await Deno.stat(path)).size / 1e6).toFixed(0);
    return print(Deno.stdout, `Built ${output} (${megabytes} MB) with ${kind}`, 0);
  } catch (error) {
    if (!(error instanceof BuildError)) throw error;
    return print(Deno.stderr, `Cannot build the executable: ${error.message}`, 1);
  }
}

function print(stream: typeof Deno.stdout, line: string, status: number): number {
  stream.writeSync(new TextEncoder().encode(`${line}\n`));
  return status;
}

if (import.meta.main) Deno.exit(await main(Deno.args));
