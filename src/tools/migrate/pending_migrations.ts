/** Compares a folder's migrations with Dust's records: which are new, renamed or gone. */
import { skipRefusal } from "./baseline_advice.ts";
import { compareVersions, versionOf } from "./layouts/versions.ts";
import type { Migration } from "./migration_folder.ts";
import { isApplied, RECORDS } from "./migration_records.ts";

export interface Comparison {
  readonly pending: readonly Migration[];
  /** Of the files that were applied under another name. */
  readonly oldNames: ReadonlyMap<Migration, string>;
  /** The checksums of the records that have no file, by name. */
  readonly missing: ReadonlyMap<string, string>;
}

/**
 * Equal content alone does not prove a rename: a new file may repeat one that was deleted. So it must
 * also keep its description or its number, or come before an applied file.
 * @throws {ClientError} if an applied file has changed.
 */
export function compareWithRecords(
  all: readonly Migration[],
  checksums: ReadonlyMap<string, string>,
): Comparison {
  const pending = new Set(all.filter((each) => !isApplied(each, checksums.get(each.name))));
  const missing = new Map(checksums);
  for (const { name } of all) missing.delete(name);
  const oldNames = new Map<Migration, string>();
  const signs: readonly ((migration: Migration, old: string) => boolean)[] = [
    ({ name }, old) => descriptionOf(name) === descriptionOf(old),
    ({ name }, old) => versionOf(name) === versionOf(old),
    (migration) =>
      all.indexOf(migration) <
      all.findLastIndex((each) => !pending.has(each) && !each.isRepeatable),
  ];
  for (const isSign of signs) {
    for (const [old, checksum] of missing) {
      const renamed = pending.values().find((each) =>
        each.checksum === checksum && !each.isRepeatable && isSign(each, old)
      );
      if (renamed === undefined) continue;
      oldNames.set(renamed, old);
      pending.delete(renamed);
      missing.delete(old);
    }
  }
  return { pending: [...pending], oldNames, missing };
}

/** @throws {ClientError} if a record without a file may be that of the pending migration. */
export function assertNew(migration: Migration, { pending, missing }: Comparison): void {
  const { name, version } = migration;
  if (migration.isRepeatable) return;
  for (const [old, checksum] of missing) {
    const isSameVersion = version !== undefined && numberOf(old) === versionOf(`V${version}`);
    const hasMovedToFolder = descriptionOf(old) === descriptionOf(name) && old.endsWith(".sql") &&
      !name.endsWith(".sql");
    if (checksum !== migration.checksum && !isSameVersion && !hasMovedToFolder) continue;
    throw skipRefusal(migration, pending, {
      problem: `looks like the file that was applied as ${old}`,
      advice: (flag) => `skip it with ${flag}, or delete that row of ${RECORDS} to run it`,
    });
  }
}

/** @throws {ClientError} if a pending migration is older than an applied one. */
export function assertAscending(
  pending: readonly Migration[],
  applied: readonly Migration[],
): void {
  for (const migration of pending) {
    const newer = applied.find(({ version }) =>
      version !== undefined && compareVersions(version, migration.version) > 0
    );
    if (newer === undefined) continue;
    throw skipRefusal(migration, pending, {
      problem: `is older than ${newer.name}, which is already applied`,
      advice: (flag) => `run it with --out-of-order, or skip it with ${flag}`,
    });
  }
}

/** Diesel writes its versions with hyphens. */
function numberOf(name: string): string | undefined {
  return versionOf(name.replaceAll("-", ""));
}

function descriptionOf(name: string): string {
  return name.replace(/(?:\.up)?\.sql$/i, "").replace(/^v?[-._\d]+/i, "");
}
