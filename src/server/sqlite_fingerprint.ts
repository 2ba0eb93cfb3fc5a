/**
 * The build fingerprint (Q16): one line that identifies everything that affects SQL results. All
 * nodes of a cluster must have the same one. It includes the V8 version, because SQL math functions
 * are V8's (portable math, Q2), and Dust's limits and SQL policy, which are constants of the build
 * (fault S30).
 */
import { crc32c } from "../base/crc32c.ts";
import type { Library } from "../sqlite/library.ts";
import { declaredBuildId } from "../sqlite/build/pinned_build.ts";
import { applySemanticsDigest } from "../state_machine/determinism/apply_semantics.ts";
import { makeFingerprint } from "../transport/fingerprint.ts";

export function sqliteFingerprint(library: Library): string {
  const options = [...library.compileOptions].sort().join("\n");
  const build = library.isPinned ? `pinned ${declaredBuildId().slice(0, 12)}` : "system";
  const hash = crc32c(new TextEncoder().encode(options)).toString(16).padStart(8, "0");
  const sqlite = `SQLite ${library.versionNumber} (${build}, options ${hash})`;
  return makeFingerprint({
    engine: `${sqlite}, V8 ${Deno.version.v8}`,
    rules: applySemanticsDigest(),
  });
}
