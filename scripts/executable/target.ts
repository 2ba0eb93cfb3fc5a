/**
 * The system that an executable is built for, and the tools for it: this machine with its own C
 * compiler, or any Linux of an architecture on which Deno runs.
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";
import { type LibraryTarget, ownLibraryTarget } from "../sqlite.ts";
import { BuildError, PROJECT } from "./parts.ts";
import { runTool } from "./tools.ts";

export type Architecture = typeof Deno.build.arch;

export interface Target extends LibraryTarget {
  /** The path of the Deno binary to embed. */
  readonly deno: string;
  /** The command of a C compiler that can link statically. */
  readonly staticCompiler: readonly string[];
  /** The command that runs the target's programs here; empty if they need none. */
  readonly emulator: readonly string[];
}

/** What Deno needs. */
const GLIBC = "2.27";

/** Zig's C compiler has the headers and symbols of every glibc. */
const ZIG_VERSION = "0.17.1";
/** Of its wheels for Linux on both architectures. */
const ZIG_SHA256 = [
  "ea6cc5d87b033cf0aedfbc8f9549a908cae6c50ac31f1698188fa48a74524b54",
  "b7c5f02fccd40f89b999ee16a1f5ddced56e6182370f8affe494bcf8a28cf07e",
];

const ZIG_OPTIONS = [
  // By default Zig adds debug data and frame pointers.
  ...["-s", "-fomit-frame-pointer"],
  // SQLite calls its own functions directly.
  ...["-fno-semantic-interposition", "-fno-plt", "-Wl,-Bsymbolic"],
  // SQLite uses the built-ins for byte order and overflow only from this version of GCC on.
  "-fgnuc-version=6",
];

/** It is not in the import map, whose packages every `deno task` downloads. */
const ARM_DENO = `npm:@deno/linux-arm64-glibc@${Deno.version.deno}`;
/** Where Debian and Ubuntu install the libraries for arm64. */
const ARM_LIBRARIES = "/usr/aarch64-linux-gnu";

const EXCLUSIVE = true;

export function ownTarget(): Target {
  const own = ownLibraryTarget();
  return { ...own, deno: Deno.execPath(), staticCompiler: own.compiler, emulator: [] };
}

/** Downloads the tools that are missing. @throws {BuildError} */
export async function portableTarget(arch: Architecture): Promise<Target> {
  const emulator = emulatorFor(arch);
  const zig = [await installZig(), "cc", ...ZIG_OPTIONS, "-target"];
  const name = `${arch}-linux-gnu.${GLIBC}`;
  return {
    name: `${name}, Zig ${ZIG_VERSION} ${ZIG_OPTIONS.join(" ")}`,
    folder: `lib/${name}`,
    compiler: [...zig, name],
    staticCompiler: [...zig, `${arch}-linux-musl`],
    deno: arch === Deno.build.arch ? Deno.execPath() : await fetchArmDeno(),
    emulator,
  };
}

/** See `Target.emulator`. @throws {BuildError} if programs for that Linux cannot run here. */
export function emulatorFor(arch: Architecture): readonly string[] {
  if (Deno.build.os !== "linux") throw new BuildError("--target needs Linux");
  if (arch === Deno.build.arch) return [];
  if (arch !== "aarch64") throw new BuildError(`--target ${arch} needs a machine of that kind`);
  const qemu = (Deno.env.get("PATH") ?? "").split(":")
    .flatMap((folder) => [`${folder}/qemu-aarch64`, `${folder}/qemu-aarch64-static`])
    .find((path) => existsSync(path));
  const libraries = Deno.env.get("QEMU_LD_PREFIX") || ARM_LIBRARIES;
  if (qemu === undefined || !existsSync(libraries)) {
    throw new BuildError(
      "an executable for aarch64 is tried under QEMU, which is not installed with its libraries " +
        "(Debian and Ubuntu: apt install qemu-user libgcc-s1-arm64-cross)",
    );
  }
  // The processor of the Raspberry Pi 4 and of the first Graviton.
  return [qemu, "-cpu", "cortex-a72", "-L", libraries];
}

/** @returns the path of the program. */
async function installZig(): Promise<string> {
  const folder = `${PROJECT}/.cache/zig-${ZIG_VERSION}`;
  await Deno.mkdir(folder, { recursive: true });
  using lock = await Deno.open(`${folder}/lock`, { create: true, write: true });
  await lock.lock(EXCLUSIVE);
  if (existsSync(`${folder}/ziglang`)) return `${folder}/ziglang/zig`;
  const hashes = ZIG_SHA256.map((hash) => `--hash=sha256:${hash}`).join(" ");
  await Deno.writeTextFile(`${folder}/requirements.txt`, `ziglang==${ZIG_VERSION} ${hashes}\n`);
  try {
    await runTool("python3", [
      ...["-m", "pip", "install", "--quiet", "--upgrade", "--target", `${folder}/download`],
      ...["--requirement", `${folder}/requirements.txt`],
    ]);
  } catch (error) {
    if (!(error instanceof BuildError)) throw error;
    throw new BuildError(`pip cannot install ziglang: ${error.message.split("\n").at(-1)}`);
  }
  await Deno.rename(`${folder}/download/ziglang`, `${folder}/ziglang`);
  return `${folder}/ziglang/zig`;
}

async function fetchArmDeno(): Promise<string> {
  const manifest = JSON.stringify(`${ARM_DENO}/package.json`);
  // Importing a file of the package makes Deno fetch the package and resolve its path.
  const script =
    `import ${manifest} with { type: "json" }; console.log(import.meta.resolve(${manifest}))`;
  const options = ["--quiet", "--no-config", "--no-lock", "--node-modules-dir=none"];
  const url = await runTool(Deno.execPath(), ["eval", ...options, script]);
  return fileURLToPath(new URL("deno", url));
}
