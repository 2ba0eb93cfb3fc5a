/**
 * Which builds of SQLite the pinned one succeeds (build fingerprint, Q16). A successor may share a
 * cluster with its predecessors and replay their log. docs/contributing/sqlite.md says what to check before a
 * build is added here.
 */

/** The ids of earlier pinned builds, oldest first. The id of every released build must be listed. */
export const PREDECESSORS: readonly string[] = [
  // SQLite 3.53.2, in Dust 0.1.0.
  "a2738fa3c376ae4e",
  // SQLite 3.54.1 without the added SQL, in Dust 0.2.0.
  "e808715992c5db18",
  // With the added SQL, in Dust 0.3.0.
  "68f63cfc9be425b6",
  // With the rowid hook, in Dust 0.4.0.
  "b34c876cabef8e92",
  // With footprints, in Dust 0.5.0.
  "11341ba8ba6edb26",
  // With vector codes, in Dust 0.6.0.
  "1e9edc68f804e682",
  // With page checksums, in Dust 0.7.0.
  "da4a29c013c01336",
  // With the refusals of careless SQL, in Dust 0.8.0.
  "cfc679f90de4af67",
];
