/**
 * `deno task sqlite`: builds the pinned libsqlite3 into lib/ and reports progress on stderr.
 *
 * If lib/ is up to date, it only checks that the patches and options still match the declared
 * build id. The library is built in a temporary directory and renamed into place when complete.
 * A concurrent build waits for the first one's lock and reuses its result.
 * src/sqlite/build/ defines what is built; see docs/contributing/sqlite.md.
 */
import { fileURLToPath } from "node:url";
import { FatalError } from "../src/base/errors/errors.ts";
import { patchNames, pinnedSource } from "../src/sqlite/build/patched_source.ts";
import {
  BUILD,
  COMPILER_OPTIONS,
  libraryFileName,
  SOURCE,
  SQLITE_OPTIONS,
} from "../src/sqlite/build/pinned_build.ts";

const WORK_PREFIX = ".build-";
const EXCLUSIVE = true;
const COMPILER_HINT = "install one (Debian and Ubuntu: apt-get install gcc libc6-dev; " +
  "Fedora: dnf install gcc; macOS: xcode-select --install)";

/** C23, with the POSIX functions that SQLite calls. */
export const C_STANDARD = "-std=gnu23";

/** For Dust's own C. SQLite's callbacks have fixed parameters, of which many go unused. */
export const C_WARNINGS = ["-Wall", "-Wextra", "-Wshadow", "-Wno-unused-parameter", "-Werror"];

/** The system that a library is built for. */
export interface LibraryTarget {
  readonly name: string;
  /** Where the library goes, relative to the project. */
  readonly folder: string;
  /** The C compiler with its first arguments. */
  readonly compiler: readonly string[];
  /** Options that override the pinned ones, for a library that only tests use. */
  readonly testOptions?: readonly string[];
}

/** The content of lib/libsqlite3.json, which describes the library next to it. */
interface BuildRecord {
  /** The build id. */
  readonly recipe: string;
  readonly sqliteVersion: string;
  readonly sourceSha256: string;
  readonly target: string;
  readonly compilerOptions: readonly string[];
  readonly sqliteOptions: readonly string[];
  readonly patches: readonly string[];
  readonly sizeBytes: number;
}

/** This machine. */
export function ownLibraryTarget(): LibraryTarget {
  return { name: Deno.build.target, folder: "lib", compiler: [Deno.env.get("CC") || "cc"] };
}

function pathOf({ folder }: LibraryTarget, name = ""): string {
  return fileURLToPath(new URL(`../${folder}/${name}`, import.meta.url));
}

function report(line: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`${line}\n`));
}

/** Whether the target's folder already holds the declared build. */
function isBuilt(target: LibraryTarget): boolean {
  try {
    const record: Partial<BuildRecord> = JSON.parse(
      Deno.readTextFileSync(pathOf(target, "libsqlite3.json")),
    );
    return record.recipe === BUILD.id && record.target === target.name &&
      record.sizeBytes === Deno.statSync(pathOf(target, libraryFileName())).size;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof SyntaxError) return false;
    throw error;
  }
}

function compilerArguments(
  options: { readonly source: string; readonly output: string },
): string[] {
  const shared = Deno.build.os === "darwin" ? ["-dynamiclib"] : ["-shared"];
  const libraries = Deno.build.os === "darwin" ? [] : ["-lm", "-ldl", "-lpthread"];
  return [
    ...COMPILER_OPTIONS,
    C_STANDARD,
    ...C_WARNINGS,
    // As on x86-64. On arm64, `char` is unsigned by default.
    "-fsigned-char",
    "-fPIC",
    ...shared,
    ...SQLITE_OPTIONS.map((option) => `-D${option}`),
    "-o",
    options.output,
    options.source,
    ...libraries,
  ];
}

/** Runs the C compiler and returns its status and output. @throws {FatalError} if there is none. */
async function runCompiler(
  target: LibraryTarget,
  args: readonly string[],
): Promise<Deno.CommandOutput> {
  const [compiler = "", ...first] = target.compiler;
  try {
    return await new Deno.Command(compiler, {
      args: [...first, ...args],
      stdin: "null",
      stdout: "piped",
      stderr: "piped",
    }).output();
  } catch (cause) {
    if (!(cause instanceof Deno.errors.NotFound)) throw cause;
    throw new FatalError(1, `Cannot build SQLite: no C compiler "${compiler}"; ${COMPILER_HINT}`, {
      cause,
    });
  }
}

async function compile(
  target: LibraryTarget,
  options: { readonly source: string; readonly output: string; readonly isGcc: boolean },
): Promise<void> {
  // With this option GCC generates the code of the one source file on all cores.
  const parallel = options.isGcc ? ["-flto=auto"] : [];
  const args = [...parallel, ...compilerArguments(options), ...target.testOptions ?? []];
  const result = await runCompiler(target, args);
  if (result.success) return;
  const text = new TextDecoder().decode(result.stderr).trim();
  throw new FatalError(
    1,
    `Cannot build SQLite: the compiler exited with status ${result.code}: ${text}`,
  );
}

async function buildInto(work: string, target: LibraryTarget): Promise<void> {
  const name = libraryFileName();
  const started = performance.now();
  // Report a missing compiler before spending time on the download.
  const { stdout } = await runCompiler(target, ["--version"]);
  const isGcc = new TextDecoder().decode(stdout).includes("Free Software Foundation");
  report(`SQLite ${SOURCE.sqliteVersion}: getting the source from npm:${SOURCE.package}`);
  await Deno.writeTextFile(`${work}/sqlite3.c`, await pinnedSource());
  const patches = patchNames();
  report(
    `SQLite ${SOURCE.sqliteVersion}: compiling with ${patches.length} patches, about a minute`,
  );
  await compile(target, { source: `${work}/sqlite3.c`, output: `${work}/${name}`, isGcc });
  const record: BuildRecord = {
    recipe: BUILD.id,
    sqliteVersion: SOURCE.sqliteVersion,
    sourceSha256: SOURCE.sha256,
    target: target.name,
    compilerOptions: COMPILER_OPTIONS,
    sqliteOptions: SQLITE_OPTIONS,
    patches,
    sizeBytes: (await Deno.stat(`${work}/${name}`)).size,
  };
  await Deno.writeTextFile(`${work}/record.json`, JSON.stringify(record, null, 2) + "\n");
  // Library first: a crash between the renames leaves a mismatched record, which forces a rebuild.
  await Deno.rename(`${work}/${name}`, pathOf(target, name));
  await Deno.rename(`${work}/record.json`, pathOf(target, "libsqlite3.json"));
  const seconds = ((performance.now() - started) / 1000).toFixed(0);
  report(`SQLite ${SOURCE.sqliteVersion}: built ${target.folder}/${name} in ${seconds} s`);
}

/** Deletes the directories of killed builds. The caller holds the lock, so none is in use. */
async function removeLeftovers(target: LibraryTarget): Promise<void> {
  for await (const { name } of Deno.readDir(pathOf(target))) {
    if (name.startsWith(WORK_PREFIX)) await Deno.remove(pathOf(target, name), { recursive: true });
  }
}

/**
 * Builds the library unless it is up to date.
 * @returns whether this call built it.
 * @throws {FatalError} if the source cannot be downloaded, there is no compiler, a patch does not
 * apply, or the patches or options have changed without a new build id.
 */
export async function buildSqlite(target: LibraryTarget): Promise<boolean> {
  if (isBuilt(target)) {
    // A library that matches the declared id is still stale if a patch has changed under that id.
    await pinnedSource();
    return false;
  }
  await Deno.mkdir(pathOf(target), { recursive: true });
  using lock = await Deno.open(pathOf(target, ".lock"), { create: true, write: true });
  await lock.lock(EXCLUSIVE);
  if (isBuilt(target)) return false;
  await removeLeftovers(target);
  const work = await Deno.makeTempDir({ dir: pathOf(target), prefix: WORK_PREFIX });
  try {
    await buildInto(work, target);
  } finally {
    await Deno.remove(work, { recursive: true });
  }
  return true;
}

if (import.meta.main) {
  try {
    if (!await buildSqlite(ownLibraryTarget())) report(`lib/${libraryFileName()} is up to date`);
  } catch (error) {
    if (!(error instanceof FatalError)) throw error;
    report(error.message);
    Deno.exit(error.exitStatus);
  }
}
