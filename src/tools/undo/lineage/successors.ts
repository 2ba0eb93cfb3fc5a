/** Decides which new table continues a dropped one. */
import { assertDefined } from "../../../base/errors/assert.ts";
import { isSameName } from "../../../base/names/same_name.ts";
import { reverses, type UndoneWrites } from "../undone_writes.ts";
import type { Moment, StoredTable, TableVersion } from "./schema_history.ts";

/** @returns for each dropped table the one that a rebuild or a reset has put in its place, if any. */
export function findSuccessors(
  tables: readonly StoredTable[],
  writes: UndoneWrites,
): ReadonlyMap<StoredTable, StoredTable> {
  const successors = new Map<StoredTable, StoredTable>();
  const free = new Set(tables);
  const dropped = tables.flatMap((old) => old.dropped ? [{ old, ...old.dropped }] : []);
  for (const { old, ...drop } of dropped.sort((a, b) => a.step - b.step)) {
    free.delete(old);
    const rebuilt = findRebuilt(old, free);
    // A good rebuild has left the old table behind as a backup, which a bad write has then dropped.
    const isBackup = rebuilt !== undefined && rebuilt.step < drop.step &&
      writes.bad.has(drop.write) && !writes.bad.has(rebuilt.write);
    const next = isBackup ? undefined : rebuilt ?? findReplacement(old, { drop, free, writes });
    if (next === undefined) continue;
    successors.set(old, next.stored);
    free.delete(next.stored);
  }
  return successors;
}

/** The first version of another table that has got rows from `old`, and took a name after it. */
export function findRebuilt(
  old: StoredTable,
  tables: Iterable<StoredTable>,
): TableVersion | undefined {
  const copied = [...tables].filter((each) => each !== old && each.copies.has(old.id));
  return firstVersion(
    copied,
    ({ object, step }) =>
      old.versions.some((each) => each.step < step && isSameName(each.object.name, object.name)),
  );
}

/** A table with the same name and other rows. After a good DROP, a name alone proves nothing. */
function findReplacement(
  old: StoredTable,
  { drop, free, writes }: {
    readonly drop: Moment;
    readonly free: Iterable<StoredTable>;
    readonly writes: UndoneWrites;
  },
): TableVersion | undefined {
  const { name, shape } = assertDefined(old.versions.at(-1), "findReplacement: no version").object;
  const next = firstVersion(
    free,
    ({ object, step }) => step > drop.step && isSameName(object.name, name),
  );
  if (next === undefined) return undefined;
  const [columns, nextColumns] = [shape?.columns ?? [], next.object.shape?.columns ?? []];
  if (!writes.bad.has(drop.write) && !reverses(writes, next.write, drop.write)) {
    const isRefilled = next.stored.firstInsert === drop.write;
    return isRefilled && JSON.stringify(columns) === JSON.stringify(nextColumns) ? next : undefined;
  }
  const has = (column: { readonly name: string }): boolean =>
    nextColumns.some((each) => isSameName(each.name, column.name));
  const isRelated = shape === undefined
    ? nextColumns.length === 0
    : shape.key.every(has) && columns.some(has);
  return isRelated ? next : undefined;
}

function firstVersion(
  tables: Iterable<StoredTable>,
  test: (version: TableVersion) => boolean,
): TableVersion | undefined {
  return [...tables].flatMap(({ versions }) => versions.find(test) ?? []).sort((a, b) =>
    a.step - b.step
  )[0];
}
