/** Tells the foreign key violations that a migration adds from those that the database had. */
import { textLiteral } from "../../../state_machine/shared/schema/sql_literal.ts";
import { MigrationError, type MigrationStream } from "../migration_stream.ts";
import type { TableFilter } from "./key_scope.ts";

interface Violation {
  readonly tables: readonly string[];
  readonly count: number;
}

export interface Violations {
  readonly tables: ReadonlySet<string>;
  /** By their description. */
  readonly found: ReadonlyMap<string, Violation>;
}

export interface AddedViolation {
  readonly text: string;
  /** Whether the key names a table that does not exist. */
  readonly isParentGone: boolean;
}

/** @throws {ClientError} */
export async function readViolations(
  stream: MigrationStream,
  isChecked: TableFilter,
): Promise<Violations> {
  const tables = await stream.run(
    "SELECT name, sql LIKE '%REFERENCES%' FROM sqlite_schema WHERE type = 'table'",
  );
  const found = new Map<string, Violation>();
  for (const [child = "", mayHaveKeys] of tables) {
    if (mayHaveKeys !== "1" || !isChecked(child)) continue;
    const check = `pragma_foreign_key_check(${textLiteral(child)}, 'main')`;
    const rows = await stream.tryRun(`SELECT parent, count(*) FROM ${check} GROUP BY 1`);
    if (stream.isLost) throw new MigrationError(`cannot check the foreign keys: ${rows}`);
    // A key that names no unique columns fails the check.
    if (typeof rows === "string") found.set(rows, { tables: [child], count: 1 });
    for (const [parent = "", count] of typeof rows === "string" ? [] : rows) {
      const violation = { tables: [child, parent], count: Number(count) };
      found.set(`rows of ${child} have no parent in ${parent}`, violation);
    }
  }
  return { tables: new Set(tables.map(([name = ""]) => name)), found };
}

/** Describes the first new violation. A table with a new name may keep those of one that is gone. */
export function addedViolation(before: Violations, after: Violations): AddedViolation | undefined {
  const isOnlyIn = (one: Violations, other: Violations, { tables }: Violation): boolean =>
    tables.some((table) => one.tables.has(table) && !other.tables.has(table));
  let renamedCount = before.found.values().filter((each) => isOnlyIn(before, after, each))
    .reduce((sum, { count }) => sum + count, 0);
  for (const [text, violation] of after.found) {
    const addedCount = violation.count - (before.found.get(text)?.count ?? 0);
    if (addedCount <= 0) continue;
    renamedCount -= addedCount;
    if (renamedCount >= 0 && isOnlyIn(after, before, violation)) continue;
    const parent = violation.tables[1]?.toLowerCase();
    const hasParent = after.tables.values().some((name) => name.toLowerCase() === parent);
    return { text, isParentGone: parent !== undefined && !hasParent };
  }
  return undefined;
}
