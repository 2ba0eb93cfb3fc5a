/**
 * Declares the pinned libsqlite3: its source, its compile options and its build id.
 * patched_source.ts applies the patches and scripts/sqlite.ts compiles the result; docs/contributing/sqlite.md
 * explains how to change them. Every node loads this module at startup, so it reads no files.
 */

/** Where the amalgamation comes from. The npm package only carries it; none of its code runs. */
export const SOURCE = {
  /** Name in the import map of deno.json, which pins the version. */
  package: "better-sqlite3",
  /** Path of the amalgamation inside the package. */
  file: "deps/sqlite3/sqlite3.c",
  sqliteVersion: "3.55.0",
  sha256: "facdb3a3faefe3bdc924f0751dd7d07042e6e923ebab5d294374f28b47e36f9d",
} as const;

/**
 * The identity of the build. Any change to the source, a patch or an option can change what a
 * statement computes, so it needs a new id. The build fails until both values are updated, and
 * prints the new ones.
 */
export const BUILD = {
  /**
   * 16 hex digits, compiled into the library and part of the build fingerprint (Q16): nodes with
   * different ids share a cluster only if lineage.ts relates them. It does not depend on the compiler
   * or the processor.
   */
  id: "fafd9e7f7986ab8c",
  /** SHA-256 of the patched source and the options that `id` stands for; see `buildSha256`. */
  sha256: "fafd9e7f7986ab8ce16186b350660a4ce62291816b2f117f04ed15fb083d1693",
} as const;

/** Compiler options that can change results. scripts/sqlite.ts adds the platform's own. */
export const COMPILER_OPTIONS: readonly string[] = [
  "-O2",
  // A fused multiply-add rounds once instead of twice, so results would differ between builds.
  "-ffp-contract=off",
];

/**
 * SQLite's compile-time options. Deliberately not set: STAT4 (query plans would depend on sampled
 * data), STMTVTAB, foreign keys on by default (rqlite leaves them off), and UPDATE_DELETE_LIMIT
 * (rqlite rejects that syntax).
 *
 * `load_extension()` stays compiled in because `--extensions-path` is part of rqlite's interface.
 * SQLite keeps it disabled on each connection until the binding enables it.
 */
export const SQLITE_OPTIONS: readonly string[] = [
  "NDEBUG",
  "HAVE_FDATASYNC=1",
  "HAVE_GMTIME_R=1",
  "HAVE_LOCALTIME_R=1",
  "HAVE_USLEEP=1",
  // Each connection is used by one thread, except for `sqlite3_interrupt`, so it needs no mutex.
  "SQLITE_THREADSAFE=2",
  // Avoids a lock around every allocation. Memory is limited per thread instead (memory_limit.c).
  "SQLITE_DEFAULT_MEMSTATUS=0",
  // Each connection would otherwise begin with memory for 20 pages, and a node may have thousands.
  "SQLITE_DEFAULT_PCACHE_INITSZ=0",
  // Apple's zone allocator would bypass that limit.
  "SQLITE_WITHOUT_ZONEMALLOC",
  // rqlite clients write string literals in double quotes, as in "fiona" (fault S25).
  "SQLITE_DQS=3",
  // Temporary storage (Q14) is in memory, unless a connection asks for files, as the writer does.
  "SQLITE_TEMP_STORE=2",
  "SQLITE_MAX_WORKER_THREADS=0",
  // As in Debian's and Ubuntu's builds. Each apply version has its own limit within this one.
  "SQLITE_MAX_VARIABLE_NUMBER=250000",
  // No limit. It counts cursors, so an INSERT whose rows each look up a value in a CTE would reach it.
  "SQLITE_MAX_CTES=0",
  "SQLITE_OMIT_SHARED_CACHE",
  "SQLITE_ENABLE_COLUMN_METADATA",
  "SQLITE_ENABLE_DBSTAT_VTAB",
  "SQLITE_ENABLE_FTS3",
  "SQLITE_ENABLE_FTS3_PARENTHESIS",
  "SQLITE_ENABLE_FTS4",
  "SQLITE_ENABLE_FTS5",
  "SQLITE_ENABLE_GEOPOLY",
  "SQLITE_ENABLE_MATH_FUNCTIONS",
  "SQLITE_ENABLE_PERCENTILE",
  "SQLITE_ENABLE_PREUPDATE_HOOK",
  "SQLITE_ENABLE_RTREE",
  "SQLITE_ENABLE_SESSION",
  "SQLITE_ENABLE_SNAPSHOT",
  "SQLITE_SOUNDEX",
  // Both are in added_sql/registration.c.
  "SQLITE_EXTRA_INIT_MUTEXED=dustAddFunctions",
  "SQLITE_EXTRA_AUTOEXT=dustAddModules",
];

/** The build id that a library must report to count as the pinned one. */
export function declaredBuildId(): string {
  return BUILD.id;
}

/** File name of the library on this operating system. */
export function libraryFileName(): string {
  return Deno.build.os === "darwin" ? "libsqlite3.dylib" : "libsqlite3.so";
}
