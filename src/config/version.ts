/**
 * Dust's version, shared by the executable, /status and the shell. CHANGELOG.md describes each
 * release. Runtime and CPU details are passed in to keep this module pure.
 */

/** The version of this source tree. */
export const DUST_VERSION = "0.9.0";

/** The one version that the tests run on; docs/contributing/deno.md says why that matters. */
export const TESTED_DENO = "2.9.11";

/** The warning for a node that runs on another version of Deno. */
export function untestedDenoNotice(version: string): string | undefined {
  if (version === TESTED_DENO) return undefined;
  return `Dust is tested only with Deno ${TESTED_DENO}, and this is Deno ${version}; ` +
    `use npx -y deno@${TESTED_DENO}, or Dust's executable`;
}

/** Shown beside Dust's version. Comes from `Deno.build`, `Deno.version` and the SQLite library. */
export interface RuntimeInfo {
  readonly os: string;
  readonly arch: string;
  readonly deno: string;
  readonly v8: string;
  readonly sqlite: string;
}

/** Follows rqlited's format: `dust 0.9.0 linux x86_64 deno2.9.11 sqlite3.55.0 (v8 15.8)`. */
export function versionLine(facts: RuntimeInfo): string {
  const { os, arch, deno, sqlite, v8 } = facts;
  return `dust ${DUST_VERSION} ${os} ${arch} deno${deno} sqlite${sqlite} (v8 ${v8})`;
}
