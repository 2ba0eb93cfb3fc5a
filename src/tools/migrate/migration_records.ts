/** Dust's own table of applied migrations. Earlier releases read and write it too. */
import { textLiteral } from "../../state_machine/shared/schema/sql_literal.ts";
import type { NodeConnection } from "../client/responses.ts";
import type { Migration } from "./migration_folder.ts";
import { MigrationError, MigrationStream } from "./migration_stream.ts";

export const RECORDS = "_dust_migrations";

export const CREATE_RECORDS = `CREATE TABLE IF NOT EXISTS ${RECORDS}(
  name TEXT NOT NULL PRIMARY KEY,
  checksum TEXT NOT NULL,
  applied_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
)`;

/** @param recorded the checksum in its record, if any. @throws {MigrationError} */
export function isApplied(
  { path, checksum, isRepeatable }: Migration,
  recorded: string | undefined,
): boolean {
  if (recorded === checksum) return true;
  if (recorded === undefined || isRepeatable) return false;
  throw new MigrationError(
    `${path} has changed since it was applied; restore it, and put the change in a new file`,
  );
}

export function recordSql({ name, checksum, isRepeatable }: Migration): string {
  const insert = isRepeatable ? "REPLACE" : "INSERT OR IGNORE";
  return `${insert} INTO ${RECORDS}(name, checksum) VALUES(${textLiteral(name)}, '${checksum}')`;
}

/** Records migrations without running them. Another run may do the same at the same time. */
export async function writeRecords(
  migrations: readonly Migration[],
  oldNames: ReadonlyMap<Migration, string>,
  client: NodeConnection,
): Promise<void> {
  const changes = [
    ...oldNames.entries().map(([{ name }, old]) =>
      `UPDATE OR IGNORE ${RECORDS} SET name = ${textLiteral(name)} WHERE name = ${textLiteral(old)}`
    ),
    ...migrations.map(recordSql),
  ];
  if (changes.length === 0) return;
  await using stream = new MigrationStream(client);
  for (const sql of ["BEGIN EXCLUSIVE", CREATE_RECORDS, ...changes, "COMMIT"]) {
    await stream.run(sql);
  }
}
