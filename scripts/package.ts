/**
 * `deno task package`: builds the executable, or takes an existing one, and packs it as an archive
 * (`tar`), as Debian packages (`deb`) and as an npm tarball (`npm`). Each file gets a SHA-256 file.
 *
 * Packages are built in a work folder and renamed into place when all are complete, so a failed or
 * interrupted run leaves no partial package.
 */
import { createHash } from "node:crypto";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { compile } from "./compile.ts";
import { BuildError, PROJECT } from "./executable/parts.ts";
import {
  type Architecture,
  emulatorFor,
  portableTarget,
  type Target,
} from "./executable/target.ts";
import { reasonOf } from "./executable/tools.ts";
import { readContents } from "./packaging/contents.ts";
import { buildDebianPackages, checkDebianTools } from "./packaging/debian.ts";
import { buildArchive, buildNpmTarball } from "./packaging/tarballs.ts";

const USAGE = "Usage: deno task package [tar] [deb] [npm] [--target x86_64|aarch64] " +
  "[--output DIR] [--executable FILE | --launcher]";

const BUILDERS = new Map([
  ["tar", buildArchive],
  ["deb", buildDebianPackages],
  ["npm", buildNpmTarball],
]);

const WORK_PREFIX = ".work-";
const EXCLUSIVE = true;

interface Options {
  readonly formats: readonly string[];
  readonly output: string;
  /** That of this machine if undefined. */
  readonly arch: Architecture | undefined;
  /** Built if undefined. */
  readonly executable: string | undefined;
  readonly mustUseLauncher: boolean;
}

/** Returns the paths of the packages. `interrupted` is checked between steps. */
async function makePackages(options: Options, interrupted: AbortSignal): Promise<string[]> {
  const { formats, output } = options;
  if (formats.includes("deb")) await checkDebianTools();
  const emulator = options.arch === undefined ? [] : emulatorFor(options.arch);
  await Deno.mkdir(output, { recursive: true });
  using lock = await Deno.open(`${output}/.lock`, { create: true, write: true });
  if (!await lock.tryLock(EXCLUSIVE)) throw new BuildError(`another run is writing to ${output}`);
  // Left by a run that was killed.
  for (const { name } of Deno.readDirSync(output)) {
    if (name.startsWith(WORK_PREFIX)) await Deno.remove(`${output}/${name}`, { recursive: true });
  }
  const work = await Deno.makeTempDir({ dir: output, prefix: WORK_PREFIX });
  try {
    const executable = options.executable ?? `${work}/executable`;
    if (options.executable === undefined) {
      const target = await chooseTarget(options.arch);
      if (emulator.length > 0) {
        print(Deno.stderr, "The build's check runs under QEMU, for several minutes", 0);
      }
      const kind = await compile(executable, target ? { mustUseLauncher: true, target } : options);
      print(Deno.stdout, `Built the executable with ${kind}`, 0);
    }
    const contents = await readContents(executable, emulator);
    if (contents.arch !== (options.arch ?? contents.arch)) {
      throw new BuildError(`${executable} is an executable for ${contents.arch}`);
    }
    const names: string[] = [];
    for (const [format, build] of BUILDERS) {
      if (formats.includes(format)) names.push(...await build(contents, work));
      interrupted.throwIfAborted();
    }
    for (const name of names) await moveIntoPlace(name, { work, output });
    return names.map((name) => `${output}/${name}`);
  } finally {
    await Deno.remove(work, { recursive: true });
  }
}

/** @returns undefined if the executable can only be built for this machine's system. */
async function chooseTarget(arch: Architecture | undefined): Promise<Target | undefined> {
  if (Deno.build.os !== "linux") return undefined;
  try {
    return await portableTarget(arch ?? Deno.build.arch);
  } catch (error) {
    if (arch !== undefined || !(error instanceof BuildError)) throw error;
    print(Deno.stderr, `The packages may need this machine's glibc, because ${error.message}`, 0);
    return undefined;
  }
}

/** Adds the checksum file, in the format of `sha256sum`. A power cut leaves neither file partial. */
async function moveIntoPlace(
  name: string,
  { work, output }: { readonly work: string; readonly output: string },
): Promise<void> {
  const sum = createHash("sha256").update(await Deno.readFile(`${work}/${name}`)).digest("hex");
  await Deno.writeTextFile(`${work}/${name}.sha256`, `${sum}  ${name}\n`);
  for (const each of [name, `${name}.sha256`]) {
    using file = await Deno.open(`${work}/${each}`);
    await file.sync();
    await Deno.rename(`${work}/${each}`, `${output}/${each}`);
  }
}

/** @returns undefined if the arguments are invalid. */
function parseOptions(args: readonly string[]): Options | undefined {
  // `deno task` runs in the project, and passes the user's directory.
  const absolute = (path: string): string => resolve(Deno.env.get("INIT_CWD") ?? ".", path);
  try {
    const { values: { output, target, executable, launcher = false }, positionals } = parseArgs({
      args: args.filter((word) => word !== "--"),
      allowPositionals: true,
      options: {
        output: { type: "string" },
        target: { type: "string" },
        executable: { type: "string" },
        launcher: { type: "boolean" },
      },
    });
    if (!positionals.every((format) => BUILDERS.has(format))) return undefined;
    if (launcher && executable !== undefined) return undefined;
    if (target !== undefined && target !== "x86_64" && target !== "aarch64") return undefined;
    return {
      arch: target,
      formats: positionals.length > 0 ? positionals : [...BUILDERS.keys()],
      output: output === undefined ? `${PROJECT}/dist` : absolute(output),
      executable: executable === undefined ? undefined : absolute(executable),
      mustUseLauncher: launcher,
    };
  } catch (error) {
    if (error instanceof TypeError) return undefined;
    throw error;
  }
}

async function main(args: readonly string[]): Promise<number> {
  const options = parseOptions(args);
  if (options === undefined) return print(Deno.stderr, USAGE, 2);
  const interruption = new AbortController();
  for (const signal of ["SIGINT", "SIGTERM"] as const) {
    Deno.addSignalListener(signal, () => interruption.abort());
  }
  const fail = (why: string): number => print(Deno.stderr, `Cannot build the packages: ${why}`, 1);
  try {
    for (const path of await makePackages(options, interruption.signal)) {
      print(Deno.stdout, `Built ${path} (${formatSize((await Deno.stat(path)).size)})`, 0);
    }
    return 0;
  } catch (error) {
    if (interruption.signal.aborted) return fail("interrupted; no package was replaced");
    if (error instanceof BuildError) return fail(error.message);
    if (error instanceof Error && error.message.includes(options.output)) {
      return fail(`cannot write to ${options.output}: ${reasonOf(error)}`);
    }
    throw error;
  }
}

function formatSize(bytes: number): string {
  return bytes < 1e6 ? `${Math.ceil(bytes / 1e3)} kB` : `${Math.round(bytes / 1e6)} MB`;
}

function print(stream: typeof Deno.stdout, line: string, status: number): number {
  stream.writeSync(new TextEncoder().encode(`${line}\n`));
  return status;
}

if (import.meta.main) Deno.exit(await main(Deno.args));
