/**
 * Decides from their feature levels (F1) and build fingerprints (Q16) whether two nodes may share a
 * cluster. They may if neither is older than the last release, and they run the same SQLite, or if one declares that its SQLite succeeds the other's. An older build
 * cannot know its successors, so it relies on what the newer one announces.
 *
 * Other differences, such as in the Dust version or in V8's mathematics, only make the builds mixed
 * (node/upkeep/integrity/mixed_builds.ts).
 */
import { REFUSALS } from "../base/errors/error_reasons.ts";
import { FEATURE_LEVEL_MIN } from "../command/feature_level.ts";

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
  readonly build: Build;
  readonly featureLevel: number;
}

/** Stands in where a node announces none. Such a node is refused for its feature level. */
export const UNKNOWN_BUILD: Build = { fingerprint: "", predecessors: [] };

const SQLITE = /^SQLite \d+ \([^)]*\)/;
const PINNED_ID = /^SQLite \d+ \(pinned ([0-9a-f]+),/;

/** Returns why this node (`ours`) must not share a cluster with another, or undefined if it may. */
export function buildRefusal(
  theirs: BuildClaim,
  ours: BuildClaim & { readonly allowsOtherSqlite: boolean },
): string | undefined {
  if (theirs.featureLevel < FEATURE_LEVEL_MIN) {
    // By `REFUSALS.build`, both nodes know that no member is lost.
    return `${theirs.name} runs a release of Dust before 0.8 and${REFUSALS.build}` +
      `${theirs.build.fingerprint}, so it cannot share a cluster with ${ours.name}: upgrade it. ` +
      "If most nodes run that release, upgrade all to 0.8 first, or stop all nodes and upgrade them together";
  }
  const isRelated = sqliteOf(theirs) === sqliteOf(ours) || succeeds(theirs, ours) ||
    succeeds(ours, theirs);
  if (isRelated || ours.allowsOtherSqlite) return undefined;
  return `${theirs.name}${REFUSALS.build}${theirs.build.fingerprint}, but ${ours.name} has ` +
    `${ours.build.fingerprint}, and neither SQLite is a declared successor of the other: ` +
    "run the same build or a later release, or start all nodes with --allow-unpinned-sqlite";
}

function sqliteOf({ build: { fingerprint } }: BuildClaim): string {
  return SQLITE.exec(fingerprint)?.[0] ?? fingerprint;
}

function succeeds(newer: BuildClaim, older: BuildClaim): boolean {
  // A fingerprint holds only the beginning of the id.
  const id = PINNED_ID.exec(older.build.fingerprint)?.[1];
  return id !== undefined && newer.build.predecessors.some((each) => each.startsWith(id));
}
