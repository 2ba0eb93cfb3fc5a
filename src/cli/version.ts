/**
 * `dust --version`: the version line of the running process.
 */
import { versionLine } from "../config/version.ts";
import { SOURCE } from "../sqlite/build/pinned_build.ts";

/** Has no trailing newline. Names the pinned SQLite version; a node logs it if it uses another. */
export function processVersion(): string {
  return versionLine({
    os: Deno.build.os,
    arch: Deno.build.arch,
    deno: Deno.version.deno,
    v8: Deno.version.v8,
    sqlite: SOURCE.sqliteVersion,
  });
}
