/**
 * Describes this build to other nodes. The build fingerprint (Q16) is one line that identifies what
 * can affect SQL results: SQLite, the math functions and the Dust version. transport/fingerprint.ts
 * decides which builds may share a cluster.
 */
import { crc32c } from "../../base/checksums/crc32c.ts";
import { DUST_VERSION } from "../../config/version.ts";
import type { Library } from "../../sqlite/library.ts";
import { PREDECESSORS } from "../../sqlite/build/lineage.ts";
import { declaredBuildId } from "../../sqlite/build/pinned_build.ts";
import { mathDigest } from "../../state_machine/shared/determinism/math_digest.ts";
import type { Build } from "../../transport/fingerprint.ts";

export function describeBuild(
  library: Pick<Library, "compileOptions" | "isPinned" | "versionNumber">,
): Build {
  const options = [...library.compileOptions].sort().join("\n");
  const origin = library.isPinned ? `pinned ${declaredBuildId().slice(0, 12)}` : "system";
  const hash = crc32c(new TextEncoder().encode(options)).toString(16).padStart(8, "0");
  const sqlite = `SQLite ${library.versionNumber} (${origin}, options ${hash})`;
  const predecessors = library.isPinned ? PREDECESSORS : [];
  return { fingerprint: `${sqlite}, math ${mathDigest()}, Dust ${DUST_VERSION}`, predecessors };
}
