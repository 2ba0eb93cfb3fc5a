/**
 * The build fingerprint (Q16): a line of text that identifies how a node evaluates SQL, such as
 * `SQLite 3.53.2 (...), V8 15.0; rules 0123456789ab`.
 *
 * The operator can allow the part before the semicolon to differ (`--allow-unpinned-sqlite`). The
 * part after it, a digest of Dust's own rules and limits, must always match, because otherwise the
 * same entry would have different results on different members.
 */

const RULES = "; rules ";

/** Builds a fingerprint from a description of SQLite and V8 and the digest of Dust's rules. */
export function makeFingerprint(
  parts: { readonly engine: string; readonly rules: string },
): string {
  return `${parts.engine}${RULES}${parts.rules}`;
}

/** Returns whether nodes with these two fingerprints may belong to the same cluster. */
export function isCompatibleFingerprint(
  theirs: string,
  options: { readonly ours: string; readonly allowsOtherSqlite: boolean },
): boolean {
  const { ours, allowsOtherSqlite } = options;
  return theirs === ours || (allowsOtherSqlite && rulesOf(theirs) === rulesOf(ours));
}

/** Returns advice for the operator on two incompatible fingerprints. */
export function fingerprintRemedy(theirs: string, ours: string): string {
  return rulesOf(theirs) === rulesOf(ours)
    ? "run the same build, or start all nodes with --allow-unpinned-sqlite"
    : "run the same build of Dust on all nodes";
}

function rulesOf(fingerprint: string): string | undefined {
  const at = fingerprint.lastIndexOf(RULES);
  return at < 0 ? undefined : fingerprint.slice(at + RULES.length);
}
