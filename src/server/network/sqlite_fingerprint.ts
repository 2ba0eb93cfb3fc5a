/**
 * Describes this build to other nodes. The build fingerprint (Q16) is one line that identifies what
 * can affect SQL results: SQLite, the math functions and the Dust version. transport/fingerprint.ts
 * decides which builds may share a cluster.
 */
import { crc32c } from "../../base/crc32c.ts";
import { DUST_VERSION } from "../../config/version.ts";
import type { Library } from "../../sqlite/library.ts";
import { PREDECESSORS } from "../../sqlite/build/lineage.ts";
import { declaredBuildId } from "../../sqlite/build/pinned_build.ts";
import { mathDigest } from "../../state_machine/shared/determinism/math_digest.ts";
import type { Build } from "../../transport/fingerprint.ts";

/** The pinned SQLite of Dust 0.1.0: its id, and how that release describes it. */
const FIRST_RELEASE = {
  id: "a2738fa3c376ae4e",
  sqlite: "SQLite 3053002 (pinned a2738fa3c376, options 2bf75710)",
} as const;

/**
 * Stands for apply version 1, which every build supports. Dust 0.1.0 requires this exact text. Later
 * apply versions are governed by the feature level (F1), so it never changes.
 */
const FIRST_APPLY_RULES = "01ffc6b24c3d";

/** What this node announces; see `BuildClaim`. */
export interface OwnBuild {
  readonly build: Build;
  readonly sqliteFingerprint: string;
}

export function describeBuild(
  library: Pick<Library, "compileOptions" | "isPinned" | "versionNumber">,
): OwnBuild {
  const options = [...library.compileOptions].sort().join("\n");
  const origin = library.isPinned ? `pinned ${declaredBuildId().slice(0, 12)}` : "system";
  const hash = crc32c(new TextEncoder().encode(options)).toString(16).padStart(8, "0");
  const sqlite = `SQLite ${library.versionNumber} (${origin}, options ${hash})`;
  const predecessors = library.isPinned ? PREDECESSORS : [];
  // Dust 0.1.0 knows nothing of successors and accepts only its own text, so a successor sends that.
  const accepted = predecessors.includes(FIRST_RELEASE.id) ? FIRST_RELEASE.sqlite : sqlite;
  return {
    build: { fingerprint: `${sqlite}, math ${mathDigest()}, Dust ${DUST_VERSION}`, predecessors },
    sqliteFingerprint: `${accepted}, V8 ${Deno.version.v8}; rules ${FIRST_APPLY_RULES}`,
  };
}
