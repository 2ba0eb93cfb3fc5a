/**
 * The build fingerprint (Q16): one line that identifies everything that affects SQL results. All
 * nodes of a cluster must have the same one. It includes the V8 version, because SQL math functions
 * are V8's (portable math, Q2).
 */
import { crc32c } from "../base/crc32c.ts";
import type { Library } from "../sqlite/library.ts";
import { declaredBuildId } from "../sqlite/build/pinned_build.ts";
import { makeFingerprint } from "../transport/fingerprint.ts";

/**
 * Stands for apply version 1, which every build supports. Dust 0.1.0 requires this exact text. Later
 * apply versions are governed by the feature level (F1), so it never changes.
 */
const FIRST_APPLY_RULES = "01ffc6b24c3d";

export function sqliteFingerprint(library: Library): string {
  const options = [...library.compileOptions].sort().join("\n");
  const build = library.isPinned ? `pinned ${declaredBuildId().slice(0, 12)}` : "system";
  const hash = crc32c(new TextEncoder().encode(options)).toString(16).padStart(8, "0");
  const sqlite = `SQLite ${library.versionNumber} (${build}, options ${hash})`;
  return makeFingerprint({
    engine: `${sqlite}, V8 ${Deno.version.v8}`,
    rules: FIRST_APPLY_RULES,
  });
}
