/** Tells the foreign key violations that a migration adds from those that the database had. */
import { textLiteral } from "../../../state_machine/backup/sql_literal.ts";
import { MigrationError, type MigrationStream } from "../migration_stream.ts";

interface Violation {
  readonly tables: readonly string[];
  readonly count: number;
}

export interface Violations {
  readonly tables: ReadonlySet<string>;
  /** By their description. */
  readonly found: ReadonlyMap<string, Violation>;
}

/** @throws {ClientError} */
export async function readViolations(stream: MigrationStream): Promise<Violations> {
  const sql = "SELECT name FROM sqlite_schema WHERE type = 'table'";
  const tables = new Set((await stream.run(sql)).flat());
  const found = new Map<string, Violation>();
  const check = async (argument: string): Promise<string | undefined> => {
    const rows = await stream.tryRun(
      `SELECT [table], parent, count(*) FROM pragma_foreign_key_check${argument} GROUP BY 1, 2`,
    );
    if (stream.isLost) throw new MigrationError(`cannot check the foreign keys: ${rows}`);
    if (typeof rows === "string") return rows;
    for (const [child = "", parent = "", count] of rows) {
      const violation = { tables: [child, parent], count: Number(count) };
      found.set(`rows of ${child} have no parent in ${parent}`, violation);
    }
    return undefined;
  };
  // One key that names no unique columns fails the check of all tables.
  for (const table of await check("") === undefined ? [] : tables) {
    const error = await check(`(${textLiteral(table)})`);
    if (error !== undefined) found.set(error, { tables: [table], count: 1 });
  }
  return { tables, found };
}

/** Describes the first new violation. A table with a new name may keep those of one that is gone. */
export function addedViolation(before: Violations, after: Violations): string | undefined {
  const isOnlyIn = (one: Violations, other: Violations, { tables }: Violation): boolean =>
    tables.some((table) => one.tables.has(table) && !other.tables.has(table));
  let renamedCount = before.found.values().filter((each) => isOnlyIn(before, after, each))
    .reduce((sum, { count }) => sum + count, 0);
  for (const [text, violation] of after.found) {
    const addedCount = violation.count - (before.found.get(text)?.count ?? 0);
    if (addedCount <= 0) continue;
    renamedCount -= addedCount;
    if (renamedCount < 0 || !isOnlyIn(after, before, violation)) return text;
  }
  return undefined;
}
