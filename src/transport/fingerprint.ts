/**
 * Decides from their build fingerprints (Q16) whether two nodes may share a cluster. They may if
 * they run the same SQLite, or if one declares that its SQLite succeeds the other's. An older build
 * cannot know its successors, so it relies on what the newer one announces.
 *
 * Other differences, such as in the Dust version or in V8's mathematics, only make the builds mixed
 * (node/upkeep/integrity/mixed_builds.ts).
 */
import { REFUSALS } from "../base/error_reasons.ts";

/** What a build announces about itself. */
export interface Build {
  /** Such as `SQLite 3054001 (pinned 0123456789ab, options 2bf75710), math 5d1c09e2, Dust 0.3.0`. */
  readonly fingerprint: string;
  /** The ids of the pinned SQLite builds that this one succeeds. */
  readonly predecessors: readonly string[];
}

/** The part of a hello, a join request or an identity that describes the sender's build. */
export interface BuildClaim {
  readonly name: string;
  /**
   * The text that Dust 0.1.0 compares with its own. That release announces nothing else, so for
   * such a node this is the build fingerprint.
   */
  readonly sqliteFingerprint: string;
  readonly build?: Build | undefined;
}

const SQLITE = /^SQLite \d+ \([^)]*\)/;
const PINNED_ID = /^SQLite \d+ \(pinned ([0-9a-f]+),/;

/** Returns a node's build fingerprint. */
export function fingerprintOf(claim: Omit<BuildClaim, "name">): string {
  return claim.build?.fingerprint ?? claim.sqliteFingerprint;
}

/** Returns why this node (`ours`) must not share a cluster with another, or undefined if it may. */
export function fingerprintRefusal(
  theirs: BuildClaim,
  ours: BuildClaim & { readonly allowsOtherSqlite: boolean },
): string | undefined {
  const isRelated = sqliteOf(theirs) === sqliteOf(ours) || succeeds(theirs, ours) ||
    succeeds(ours, theirs);
  if (isRelated || ours.allowsOtherSqlite) return undefined;
  return `${theirs.name}${REFUSALS.build}${fingerprintOf(theirs)}, but ${ours.name} has ` +
    `${fingerprintOf(ours)}, and neither SQLite is a declared successor of the other: ` +
    "run the same build or a later release, or start all nodes with --allow-unpinned-sqlite";
}

function sqliteOf(claim: BuildClaim): string {
  const fingerprint = fingerprintOf(claim);
  return SQLITE.exec(fingerprint)?.[0] ?? fingerprint;
}

function succeeds(newer: BuildClaim, older: BuildClaim): boolean {
  // A fingerprint holds only the beginning of the id.
  const id = PINNED_ID.exec(fingerprintOf(older))?.[1];
  return id !== undefined && (newer.build?.predecessors ?? []).some((each) => each.startsWith(id));
}
