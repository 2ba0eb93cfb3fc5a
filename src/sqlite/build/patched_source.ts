/**
 * Produces the C source of the pinned library: SQLite's amalgamation with the files in patches/
 * applied in name order, followed by Dust's own C files. Only the build and tests load this module.
 *
 * Every hunk must match the source exactly once and without fuzz (patched build, Q1), so an upgrade
 * of SQLite cannot silently move a hunk to the wrong place.
 */
import { createHash } from "node:crypto";
import { applyPatch, parsePatch, type StructuredPatchHunk } from "diff";
import { FatalError, messageOf } from "../../base/errors/errors.ts";
import { BUILD, COMPILER_OPTIONS, SOURCE, SQLITE_OPTIONS } from "./pinned_build.ts";

const PATCH_FOLDER = new URL("patches/", import.meta.url);

/** Each may use those before it. */
const ADDED_SQL = `errors table_function series hashes uuid variance reverse
  regexp_compiler regexp_matcher regexp_functions
  vector_format vector_conversion vector_distance vector_code vector_index
  vector_scan vector_candidates vector_search registration`.split(/\s+/).map((name) =>
  `added_sql/${name}.c`
);

/** Appended to the amalgamation in this order, because they use SQLite's internals. */
const C_FILES = [
  "digest.c",
  "memory_limit.c",
  "change_capture.c",
  "change_file.c",
  "cached_reads.c",
  "page_cache.c",
  "page_checksums.c",
  "tree_copy.c",
  "void_calls.c",
  "quoted_strings.c",
  "local_time.c",
  "case_sensitive_like.c",
  "footprint.c",
  "rowid_hook.c",
  "write_and_sync.c",
  ...ADDED_SQL,
];

/** The comment at the top of a C file. It is not hashed, so rewording it needs no new build id. */
const HEADER_COMMENT = /^\/\*.*?\*\/\n/s;

/**
 * The complete source to compile, ending with the function that returns the build id. Its line
 * markers give diagnostics the names of Dust's files, and make SQLite a system header (flag 3), in
 * which the compiler reports no warnings.
 * @throws {FatalError} as `readAmalgamation`, `patchSource` and `checkDeclaredBuild`.
 */
export async function pinnedSource(): Promise<string> {
  const sqlite = applyPatches(await readAmalgamation());
  checkDeclaredBuild(buildSha256(sqlite + ownSource(), COMPILER_OPTIONS, SQLITE_OPTIONS));
  const own = [...C_FILES, "build_id.c"].map((name) => `# 1 "${name}"\n${readWholeFile(name)}`);
  return `# 1 "sqlite3.c" 3\n${sqlite}${own.join("").replace('"@BUILD_ID@"', `"${BUILD.id}"`)}`;
}

/**
 * Reads SQLite's unmodified source from Deno's npm cache, downloading the package if necessary.
 * @throws {FatalError} if the download fails or the file has the wrong checksum.
 */
export async function readAmalgamation(): Promise<string> {
  const manifest = `${SOURCE.package}/package.json`;
  try {
    // Importing a file of the package makes Deno fetch the package and resolve its path.
    await import(manifest, { with: { type: "json" } });
  } catch (cause) {
    const reason = messageOf(cause).split("\n", 1)[0];
    throw new FatalError(
      1,
      `Cannot fetch npm:${SOURCE.package}, which carries SQLite's source: ${reason}`,
      { cause },
    );
  }
  const folder = new URL(".", import.meta.resolve(manifest));
  const bytes = await Deno.readFile(new URL(SOURCE.file, folder));
  const sha256 = createHash("sha256").update(bytes).digest("hex");
  if (sha256 !== SOURCE.sha256) {
    throw new FatalError(
      1,
      `Cannot build SQLite: ${SOURCE.file} has SHA-256 ${sha256}, expected ${SOURCE.sha256}`,
    );
  }
  return new TextDecoder().decode(bytes);
}

/** Applies all patches and appends Dust's C files. @throws {FatalError} as `applyPatchFile`. */
export function patchSource(amalgamation: string): string {
  return applyPatches(amalgamation) + ownSource();
}

function applyPatches(amalgamation: string): string {
  let source = amalgamation;
  for (const name of patchNames()) source = applyPatchFile(source, name, readPatch(name));
  return source;
}

/** File names of the patches, in the order in which they are applied. */
export function patchNames(): string[] {
  const names = Array.from(Deno.readDirSync(PATCH_FOLDER), ({ name }) => name);
  return names.filter((name) => name.endsWith(".patch")).sort();
}

export function readPatch(name: string): string {
  return Deno.readTextFileSync(new URL(name, PATCH_FOLDER));
}

/**
 * Applies one unified diff. Its line numbers may be out of date, but its context may not.
 * @throws {FatalError} if the diff is malformed, or a hunk does not match exactly once.
 */
export function applyPatchFile(source: string, name: string, diff: string): string {
  const hunks = parseHunks(name, diff);
  for (const hunk of hunks) {
    const site = hunkSite(hunk);
    const at = source.indexOf(site);
    const subject = `the hunk "@@ -${hunk.oldStart}"`;
    if (at < 0) throw patchError(name, `${subject} does not match the source`);
    if (source.includes(site, at + 1)) {
      throw patchError(name, `${subject} matches more than once; give it more context`);
    }
  }
  const patched = applyPatch(source, diff, { fuzzFactor: 0, autoConvertLineEndings: false });
  if (patched === false) throw patchError(name, "its hunks overlap or are out of order");
  return patched;
}

/** @throws {FatalError} unless `diff` is a unified diff of one file, with at least one hunk. */
export function parseHunks(name: string, diff: string): readonly StructuredPatchHunk[] {
  let files;
  try {
    files = parsePatch(diff);
  } catch (cause) {
    throw patchError(name, messageOf(cause), { cause });
  }
  const hunks = files[0]?.hunks ?? [];
  if (files.length !== 1 || hunks.length === 0) {
    throw patchError(name, "it is not a unified diff of exactly one file");
  }
  return hunks;
}

/** The text that a hunk expects to find: its context and removed lines, between line breaks. */
export function hunkSite({ lines }: StructuredPatchHunk): string {
  const expected = lines.filter((line) => !line.startsWith("+")).map((line) => line.slice(1));
  return `\n${expected.join("\n")}\n`;
}

/** Hashes all that a build id stands for. `source` is the result of `patchSource`. */
export function buildSha256(
  source: string,
  compilerOptions: readonly string[],
  sqliteOptions: readonly string[],
): string {
  const options = JSON.stringify([compilerOptions, sqliteOptions.toSorted()]);
  return createHash("sha256").update(source).update(options).digest("hex");
}

/** @throws {FatalError} with the values to declare, unless `sha256` is the declared one. */
export function checkDeclaredBuild(sha256: string): void {
  if (sha256 === BUILD.sha256) return;
  throw new FatalError(
    1,
    `Cannot build SQLite: its source, patches or options differ from build ${BUILD.id}; ` +
      "undo the change, or declare a new build by setting BUILD in " +
      `src/sqlite/build/pinned_build.ts: id "${sha256.slice(0, 16)}", sha256 "${sha256}" ` +
      "(nodes with different build ids cannot form a cluster)",
  );
}

function ownSource(): string {
  return C_FILES.map((name) => readWholeFile(name).replace(HEADER_COMMENT, "")).join("");
}

function readWholeFile(name: string): string {
  return Deno.readTextFileSync(new URL(name, import.meta.url));
}

function patchError(name: string, reason: string, options: ErrorOptions = {}): FatalError {
  return new FatalError(1, `Cannot apply ${name} to SQLite: ${reason}`, options);
}
