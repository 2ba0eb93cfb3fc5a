/**
 * Finds the libsqlite3 for this process (one library copy, Q10). The search order is: an explicit
 * path, a file next to the executable, the copy embedded in the executable, the project's lib/
 * (built on first start), and last the system's library, which lacks Dust's patches (build
 * fingerprint, Q16).
 *
 * The search runs once, on the main thread. Workers receive the result and open exactly that path
 * (library_location.ts). A build takes half a minute, so a node waits for it with `prepareLibrary`,
 * which leaves the thread free to handle signals.
 */
import { createHash } from "node:crypto";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { assert } from "../base/errors/assert.ts";
import { FatalError } from "../base/errors/errors.ts";
import { embeddedPath, IS_LAUNCHED } from "../base/os/deno_embedded_files.ts";
import { unlessMissing } from "../base/os/files/deno_plain_file.ts";
import { Library } from "./library.ts";
import type { LibraryLocation, LibraryOrigin } from "./library_location.ts";
import { declaredBuildId, libraryFileName } from "./build/pinned_build.ts";

export interface SearchOptions {
  /** The operator's choice (`DUST_SQLITE_LIB`). If set, no other location is tried. */
  readonly path?: string | undefined;
  /** Whether to build a missing project library, which blocks the thread. Defaults to true. */
  readonly mayBuild?: boolean;
}

const IS_EXECUTABLE = Deno.build.standalone || IS_LAUNCHED;
const PROJECT_FOLDER = new URL("../../", import.meta.url);
const SYSTEM_PATHS: readonly string[] = [
  `/usr/lib/${Deno.build.arch}-linux-gnu/libsqlite3.so.0`,
  "/usr/lib64/libsqlite3.so.0",
  "/usr/lib/libsqlite3.so.0",
  "/usr/local/lib/libsqlite3.so.0",
  "/opt/homebrew/opt/sqlite/lib/libsqlite3.dylib",
  "/usr/local/opt/sqlite/lib/libsqlite3.dylib",
];

/** Libraries opened by this thread, by real path. Resolving all symbols takes 20 ms. */
const opened = new Map<string, Library>();

/**
 * Finds the library, builds it if necessary, and opens it for the main thread.
 * @throws {FatalError} if there is no usable library; the message says what to do.
 */
export function findLibrary(
  options: SearchOptions = {},
): { readonly library: Library; readonly location: LibraryLocation } {
  const found = search(options);
  // An in-memory file has no real path.
  const path = found.path === embeddedPath(libraryFileName())
    ? found.path
    : Deno.realPathSync(found.path);
  const pinnedBuildId = declaredBuildId();
  const library = opened.get(path) ?? Library.open(path, { pinnedBuildId });
  opened.set(path, library);
  const { vfsAddress } = library;
  return { library, location: { path, origin: found.origin, vfsAddress, pinnedBuildId } };
}

/**
 * Like `findLibrary`, but does not block the thread during a build.
 * @returns undefined if `signal` aborts, which also kills the build.
 * @throws {FatalError} as `findLibrary` does.
 */
export async function prepareLibrary(
  options: SearchOptions & { readonly signal: AbortSignal },
): Promise<ReturnType<typeof findLibrary> | undefined> {
  const { signal } = options;
  const isProject = givenPath(options) === undefined && !IS_EXECUTABLE;
  if (isProject && !isBuilt() && !signal.aborted) await buildInBackground(signal);
  return signal.aborted ? undefined : findLibrary({ ...options, mayBuild: false });
}

interface Found {
  readonly path: string;
  readonly origin: LibraryOrigin;
}

function search(options: SearchOptions): Found {
  const given = givenPath(options);
  if (given !== undefined) {
    if (!isFile(given)) throw new FatalError(2, `Cannot open ${given} as libsqlite3: no such file`);
    return { path: given, origin: "given" };
  }
  const found = IS_EXECUTABLE ? searchExecutable() : searchProject(options);
  if (found !== undefined) return found;
  const system = SYSTEM_PATHS.find(isFile);
  if (system !== undefined) return { path: system, origin: "system" };
  throw new FatalError(
    1,
    "Cannot find libsqlite3: install a C compiler (gcc or clang) and start again, which builds it, " +
      "or install the system package (Debian: libsqlite3-0, Fedora: sqlite-libs), " +
      "or set DUST_SQLITE_LIB to the library's path",
  );
}

function givenPath(options: SearchOptions): string | undefined {
  return options.path || Deno.env.get("DUST_SQLITE_LIB") || undefined;
}

function searchExecutable(): Found | undefined {
  const beside = join(dirname(Deno.execPath()), libraryFileName());
  if (isFile(beside)) return { path: beside, origin: "beside" };
  const launched = embeddedPath(libraryFileName());
  if (launched !== undefined) return { path: launched, origin: "embedded" };
  const embedded = new URL(`lib/${libraryFileName()}`, PROJECT_FOLDER);
  if (!isFile(embedded)) return undefined;
  const bytes = Deno.readFileSync(embedded);
  return { path: unpackLibrary(bytes, Deno.env.get("TMPDIR") ?? "/tmp"), origin: "embedded" };
}

/** Uses or builds the project's lib/libsqlite3; undefined if it cannot be built here. */
function searchProject({ mayBuild = true }: SearchOptions): Found | undefined {
  if (!isBuilt() && !(mayBuild && build())) return undefined;
  return { path: projectPath(), origin: "project" };
}

function projectPath(): string {
  return fileURLToPath(new URL(`lib/${libraryFileName()}`, PROJECT_FOLDER));
}

/** Whether the project's lib/ holds the build that this source tree declares. */
function isBuilt(): boolean {
  return isFile(projectPath()) && recordedBuildId() === declaredBuildId();
}

function recordedBuildId(): string | undefined {
  try {
    const text = Deno.readTextFileSync(new URL("lib/libsqlite3.json", PROJECT_FOLDER));
    const record: { readonly recipe?: string } = JSON.parse(text);
    return record.recipe;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof SyntaxError) return undefined;
    throw error;
  }
}

/** Runs the build synchronously. The build reports progress and errors on stderr. */
function build(): boolean {
  return buildCommand({ detached: false }).outputSync().success;
}

/** Runs the build asynchronously, in its own process group so an abort kills the compiler too. */
async function buildInBackground(signal: AbortSignal): Promise<void> {
  const child = buildCommand({ detached: true }).spawn();
  const end = (): void => {
    try {
      Deno.kill(-child.pid, "SIGTERM");
    } catch (error) {
      // The build has just exited on its own.
      if (!(error instanceof Deno.errors.NotFound)) throw error;
    }
  };
  signal.addEventListener("abort", end);
  await child.status;
  signal.removeEventListener("abort", end);
}

function buildCommand(options: { readonly detached: boolean }): Deno.Command {
  const script = fileURLToPath(new URL("scripts/sqlite.ts", PROJECT_FOLDER));
  const config = fileURLToPath(new URL("deno.json", PROJECT_FOLDER));
  return new Deno.Command(Deno.execPath(), {
    args: ["run", "-A", "--no-prompt", "--quiet", "--config", config, script],
    stdin: "null",
    stdout: "null",
    stderr: "inherit",
    ...options,
  });
}

/**
 * Writes the embedded library to a file under `parent`, shared by all processes of this user and
 * version. Each `dlopen` of an embedded file would unpack another copy (one library copy, Q10).
 * @returns the file's path, in a directory that only this user can write to.
 */
export function unpackLibrary(bytes: Uint8Array, parent: string): string {
  const hash = createHash("sha256").update(bytes).digest("hex");
  const own = privateFolder(join(parent, `dust-${Deno.uid()}`)) ??
    Deno.makeTempDirSync({ dir: parent, prefix: "dust-" });
  const path = join(own, `${hash.slice(0, 16)}-${libraryFileName()}`);
  if (isFile(path) && hashOf(path) === hash) return path;
  const temporary = Deno.makeTempFileSync({ dir: own });
  Deno.writeFileSync(temporary, bytes);
  Deno.renameSync(temporary, path);
  assert(hashOf(path) === hash, "unpackLibrary: the file differs from what was written");
  return path;
}

function hashOf(path: string): string {
  return createHash("sha256").update(Deno.readFileSync(path)).digest("hex");
}

/** Creates or reuses a directory private to this user; undefined if `path` is anything else. */
function privateFolder(path: string): string | undefined {
  try {
    Deno.mkdirSync(path, { mode: 0o700 });
  } catch (error) {
    if (!(error instanceof Deno.errors.AlreadyExists)) throw error;
  }
  const info = Deno.lstatSync(path);
  const isOurs = info.isDirectory && info.uid === Deno.uid() &&
    ((info.mode ?? 0) & 0o077) === 0;
  return isOurs ? path : undefined;
}

function isFile(path: string | URL): boolean {
  return unlessMissing(() => Deno.statSync(path).isFile) ?? false;
}
