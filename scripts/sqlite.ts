/**
 * `deno task sqlite`: builds the pinned libsqlite3 into lib/ and reports progress on stderr.
 *
 * If lib/ is up to date, it only checks that the patches and options still match the declared
 * build id. The library is built in a temporary directory and renamed into place when complete.
 * A concurrent build waits for the first one's lock and reuses its result.
 * src/sqlite/build/ defines what is built; see docs/contributing/sqlite.md.
 */
import { fileURLToPath } from "node:url";
import { FatalError } from "../src/base/errors.ts";
import { patchNames, pinnedSource } from "../src/sqlite/build/patched_source.ts";
import {
  BUILD,
  COMPILER_OPTIONS,
  libraryFileName,
  SOURCE,
  SQLITE_OPTIONS,
} from "../src/sqlite/build/pinned_build.ts";

const FOLDER = fileURLToPath(new URL("../lib/", import.meta.url));
const WORK_PREFIX = ".build-";
const EXCLUSIVE = true;
const COMPILER_HINT = "install one (Debian and Ubuntu: apt-get install gcc libc6-dev; " +
  "Fedora: dnf install gcc; macOS: xcode-select --install)";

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

function report(line: string): void {
  Deno.stderr.writeSync(new TextEncoder().encode(`${line}\n`));
}

/** Whether lib/ already holds the declared build for this platform. */
function isBuilt(): boolean {
  try {
    const record: Partial<BuildRecord> = JSON.parse(
      Deno.readTextFileSync(`${FOLDER}libsqlite3.json`),
    );
    return record.recipe === BUILD.id && record.target === Deno.build.target &&
      record.sizeBytes === Deno.statSync(FOLDER + libraryFileName()).size;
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
async function runCompiler(args: readonly string[]): Promise<Deno.CommandOutput> {
  const compiler = Deno.env.get("CC") || "cc";
  try {
    return await new Deno.Command(compiler, {
      args: [...args],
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
  options: { readonly source: string; readonly output: string; readonly isGcc: boolean },
): Promise<void> {
  // With this option GCC generates the code of the one source file on all cores. Before version 10
  // it rejects the option at once.
  if (options.isGcc && (await runCompiler(["-flto=auto", ...compilerArguments(options)])).success) {
    return;
  }
  const result = await runCompiler(compilerArguments(options));
  if (result.success) return;
  const text = new TextDecoder().decode(result.stderr).trim();
  throw new FatalError(
    1,
    `Cannot build SQLite: the compiler exited with status ${result.code}: ${text}`,
  );
}

async function buildInto(work: string): Promise<void> {
  const name = libraryFileName();
  const started = performance.now();
  // Report a missing compiler before spending time on the download.
  const { stdout } = await runCompiler(["--version"]);
  const isGcc = new TextDecoder().decode(stdout).includes("Free Software Foundation");
  report(`SQLite ${SOURCE.sqliteVersion}: getting the source from npm:${SOURCE.package}`);
  await Deno.writeTextFile(`${work}/sqlite3.c`, await pinnedSource());
  const patches = patchNames();
  report(
    `SQLite ${SOURCE.sqliteVersion}: compiling with ${patches.length} patches, about a minute`,
  );
  await compile({ source: `${work}/sqlite3.c`, output: `${work}/${name}`, isGcc });
  const record: BuildRecord = {
    recipe: BUILD.id,
    sqliteVersion: SOURCE.sqliteVersion,
    sourceSha256: SOURCE.sha256,
    target: Deno.build.target,
    compilerOptions: COMPILER_OPTIONS,
    sqliteOptions: SQLITE_OPTIONS,
    patches,
    sizeBytes: (await Deno.stat(`${work}/${name}`)).size,
  };
  await Deno.writeTextFile(`${work}/record.json`, JSON.stringify(record, null, 2) + "\n");
  // Library first: a crash between the renames leaves a mismatched record, which forces a rebuild.
  await Deno.rename(`${work}/${name}`, FOLDER + name);
  await Deno.rename(`${work}/record.json`, `${FOLDER}libsqlite3.json`);
  const seconds = ((performance.now() - started) / 1000).toFixed(0);
  report(`SQLite ${SOURCE.sqliteVersion}: built lib/${name} in ${seconds} s`);
}

/** Deletes the directories of killed builds. The caller holds the lock, so none is in use. */
async function removeLeftovers(): Promise<void> {
  for await (const { name } of Deno.readDir(FOLDER)) {
    if (name.startsWith(WORK_PREFIX)) await Deno.remove(FOLDER + name, { recursive: true });
  }
}

/**
 * Builds lib/libsqlite3 unless it is up to date.
 * @returns whether this call built it.
 * @throws {FatalError} if the source cannot be downloaded, there is no compiler, a patch does not
 * apply, or the patches or options have changed without a new build id.
 */
export async function buildSqlite(): Promise<boolean> {
  if (isBuilt()) {
    // A library that matches the declared id is still stale if a patch has changed under that id.
    await pinnedSource();
    return false;
  }
  await Deno.mkdir(FOLDER, { recursive: true });
  using lock = await Deno.open(`${FOLDER}.lock`, { create: true, write: true });
  await lock.lock(EXCLUSIVE);
  if (isBuilt()) return false;
  await removeLeftovers();
  const work = await Deno.makeTempDir({ dir: FOLDER, prefix: WORK_PREFIX });
  try {
    await buildInto(work);
  } finally {
    await Deno.remove(work, { recursive: true });
  }
  return true;
}

if (import.meta.main) {
  try {
    if (!await buildSqlite()) report(`lib/${libraryFileName()} is up to date`);
  } catch (error) {
    if (!(error instanceof FatalError)) throw error;
    report(error.message);
    Deno.exit(error.exitStatus);
  }
}
