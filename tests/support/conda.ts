/**
 * Installs servers for tests from conda-forge into `.cache/`.
 */
import { existsSync } from "node:fs";
import { fileURLToPath } from "node:url";

const INSTALL_MS_MAX = 180_000;

export interface CondaProgram {
  readonly package: string;
  readonly version: string;
  /** The name of the executable. */
  readonly name: string;
  /** Where the package has that file. Defaults to `bin`. */
  readonly folder?: string;
}

function folderOf({ name, version }: CondaProgram): string {
  return fileURLToPath(new URL(`../../.cache/${name}-${version}`, import.meta.url));
}

/** The path of an executable of the installed package. */
export function installedPath(program: CondaProgram, name = program.name): string {
  return `${folderOf(program)}/${program.folder ?? "bin"}/${name}`;
}

/** @returns the reason why the program cannot be installed, or undefined once it is. */
export async function install(program: CondaProgram): Promise<string | undefined> {
  const folder = folderOf(program);
  await Deno.mkdir(folder.slice(0, folder.lastIndexOf("/")), { recursive: true });
  // Test files that run in parallel can need the same program.
  using lock = await Deno.open(`${folder}.lock`, { create: true, write: true });
  const isExclusive = true;
  await lock.lock(isExclusive);
  if (existsSync(installedPath(program))) return undefined;
  const from = [
    "--override-channels",
    "-c",
    "conda-forge",
    `${program.package}=${program.version}`,
  ];
  try {
    const { success, stderr } = await new Deno.Command("micromamba", {
      args: ["create", "--yes", "--quiet", "--prefix", folder, ...from],
      stdin: "null",
      signal: AbortSignal.timeout(INSTALL_MS_MAX),
    }).output();
    const lastLine = new TextDecoder().decode(stderr).trim().split("\n").at(-1);
    return success ? undefined : `micromamba cannot install ${program.name}: ${lastLine}`;
  } catch (error) {
    if (!(error instanceof Deno.errors.NotFound)) throw error;
    return "micromamba is not installed";
  }
}
