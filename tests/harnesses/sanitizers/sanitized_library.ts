/** Builds the pinned SQLite with AddressSanitizer and UndefinedBehaviorSanitizer, and runs Deno on it. */
import { fileURLToPath } from "node:url";
import { buildSqlite, type LibraryTarget, ownLibraryTarget } from "../../../scripts/sqlite.ts";
import { libraryFileName } from "../../../src/sqlite/build/pinned_build.ts";

const PROJECT = fileURLToPath(new URL("../../../", import.meta.url));

const TARGET: LibraryTarget = {
  ...ownLibraryTarget(),
  folder: ".cache/sqlite-sanitized",
  testOptions: [
    // With optimization, the build takes longer than all the runs.
    "-O0",
    "-fno-lto",
    "-g1",
    "-fsanitize=address,undefined,float-cast-overflow",
    "-fno-sanitize-recover=all",
    // Small allocations would come from one block, within which no overflow is noticed.
    "-DSQLITE_OMIT_LOOKASIDE",
  ],
};

/** The path of AddressSanitizer's runtime, or undefined if the C compiler has none. */
export function findSanitizerRuntime(): string | undefined {
  const [compiler = ""] = TARGET.compiler;
  try {
    const { stdout } = new Deno.Command(compiler, { args: ["-print-file-name=libasan.so"] })
      .outputSync();
    const path = new TextDecoder().decode(stdout).trim();
    return path.startsWith("/") ? path : undefined;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return undefined;
    throw error;
  }
}

/** Runs Deno with these arguments. The first finding of a sanitizer ends the process. */
export async function runSanitized(
  runtime: string,
  args: readonly string[],
): Promise<{ readonly isSuccess: boolean; readonly output: string }> {
  await buildSqlite(TARGET);
  const { success, stdout, stderr } = await new Deno.Command(Deno.execPath(), {
    args: [...args],
    cwd: PROJECT,
    env: {
      DUST_SQLITE_LIB: `${PROJECT}${TARGET.folder}/${libraryFileName()}`,
      LD_PRELOAD: runtime,
      // Deno does not free its memory at exit. memory_limit.c measures the stack by the address of a
      // local variable, which the second check would move to the heap.
      ASAN_OPTIONS: "detect_leaks=0:detect_stack_use_after_return=0:allocator_may_return_null=1",
      UBSAN_OPTIONS: "print_stacktrace=1",
      NO_COLOR: "1",
    },
  }).output();
  const decoder = new TextDecoder();
  return { isSuccess: success, output: decoder.decode(stdout) + decoder.decode(stderr) };
}
