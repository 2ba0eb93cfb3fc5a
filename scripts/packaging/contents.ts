/**
 * What all packages are made of. Nothing in it depends on the time or the user of the packaging run,
 * so the same executable and checkout give the same bytes.
 */
import { DUST_VERSION } from "../../src/config/version.ts";
import { BuildError, PROJECT } from "../executable/parts.ts";
import { runTool } from "../executable/tools.ts";
import { licenseText } from "./notices.ts";

export interface PackedFile {
  /** Relative to the root of the package. */
  readonly path: string;
  readonly data: Uint8Array | string;
  /** Defaults to 0o644. */
  readonly mode?: number;
}

export interface Contents {
  readonly version: string;
  /** As in `Deno.build`. */
  readonly os: string;
  readonly arch: "x86_64" | "aarch64";
  /** The modification time of every file: SOURCE_DATE_EPOCH, or else that of the executable. */
  readonly epochSeconds: number;
  readonly executable: Uint8Array;
  readonly license: string;
  /** The README, the pages that it links to, and the alert rules. */
  readonly manual: readonly PackedFile[];
  readonly unit: string;
  readonly settings: string;
}

/** @throws {BuildError} if the executable does not run here, or is not this version of Dust. */
export async function readContents(
  executable: string,
  emulator: readonly string[],
): Promise<Contents> {
  const [program = "", ...args] = [...emulator, executable, "--version"];
  const line = await runTool(program, args, { stream: "stderr" });
  const [, version, os = "", arch] = /^dust (\S+) (\S+) (\S+) deno/.exec(line) ?? [];
  if (version !== DUST_VERSION || (arch !== "x86_64" && arch !== "aarch64")) {
    throw new BuildError(`${executable} is not an executable of Dust ${DUST_VERSION}`);
  }
  const pages = ["docs", "docs/contributing"].flatMap((folder) =>
    Array.from(Deno.readDirSync(`${PROJECT}/${folder}`), ({ name }) => `${folder}/${name}`)
  )
    .filter((path) => /\.(md|yml|cfg|conf)$/.test(path)).sort();
  return {
    version,
    os,
    arch,
    epochSeconds: epochSeconds(executable),
    executable: await Deno.readFile(executable),
    license: await licenseText(),
    manual: ["README.md", "CHANGELOG.md", ...pages].map((path) => ({ path, data: read(path) })),
    unit: read("scripts/systemd/dust.service"),
    settings: read("scripts/systemd/dust.env"),
  };
}

/** Reads a text file of the project. */
export function read(path: string): string {
  return Deno.readTextFileSync(`${PROJECT}/${path}`);
}

/** Moves files into a folder. */
export function under(folder: string, files: readonly PackedFile[]): PackedFile[] {
  return files.map((file) => ({ ...file, path: `${folder}/${file.path}` }));
}

function epochSeconds(executable: string): number {
  const given = Deno.env.get("SOURCE_DATE_EPOCH");
  if (!given) return Math.floor((Deno.statSync(executable).mtime?.getTime() ?? 0) / 1000);
  if (/^\d{1,10}$/.test(given)) return Number(given);
  throw new BuildError(`SOURCE_DATE_EPOCH must be a number of seconds, but is "${given}"`);
}
