/**
 * Applies one migration in a transaction that also records it. The write lock (F2) orders two runs, and
 * the second finds the record. So does a new attempt after a commit whose outcome was unknown.
 */
import { COMMIT_WITH_INDEX } from "../../hrana/stream/control.ts";
import { DenoClock } from "../../os/deno_clock.ts";
import { textLiteral } from "../../state_machine/backup/sql_literal.ts";
import { ClientError, PermissionError } from "../client/client_error.ts";
import type { NodeConnection } from "../client/responses.ts";
import { addedViolation, readViolations } from "./key_violations.ts";
import { type Migration, type MigrationStatement, statementsOf } from "./migration_files.ts";
import { MigrationError, MigrationStream } from "./migration_stream.ts";

const RECORDS = "_dust_migrations";

const CREATE = `CREATE TABLE IF NOT EXISTS ${RECORDS}(
  name TEXT NOT NULL PRIMARY KEY,
  checksum TEXT NOT NULL,
  applied_at TEXT NOT NULL DEFAULT CURRENT_TIMESTAMP
)`;

const KEYS_OFF = /^PRAGMA\s+(?:main\.)?foreign_keys\s*[=(]\s*['"]?(?:OFF|0|FALSE|NO)\b/i;

const ATTEMPTS_MAX = 30;
const RETRY_MS = 500;

export interface RunOptions {
  readonly client: NodeConnection;
  readonly hasStrictQuotes: boolean;
}

/** The checksums of the applied migrations by name, and whether there are other tables. */
export async function readRecords(
  client: NodeConnection,
): Promise<{ readonly checksums: ReadonlyMap<string, string>; readonly isEmpty: boolean }> {
  await using stream = new MigrationStream(client);
  const tables = (await stream.run("SELECT name FROM sqlite_schema WHERE type = 'table'")).flat();
  const sql = `SELECT name, checksum FROM ${RECORDS}`;
  const rows = tables.includes(RECORDS) ? await stream.run(sql) : [];
  return {
    checksums: new Map(rows.map(([name = "", checksum = ""]) => [name, checksum])),
    isEmpty: tables.every((name) => name === RECORDS || name.startsWith("sqlite_")),
  };
}

/** @throws {MigrationError} */
export function assertUnchanged({ path, checksum }: Migration, recorded: string | undefined): void {
  if (recorded === undefined || recorded === checksum) return;
  throw new MigrationError(
    `${path} has changed since it was applied; restore it, and put the change in a new file`,
  );
}

/** Records migrations without running them. */
export async function recordBaseline(
  migrations: readonly Migration[],
  client: NodeConnection,
): Promise<void> {
  await using stream = new MigrationStream(client);
  for (const sql of ["BEGIN EXCLUSIVE", CREATE, ...migrations.map(recordSql), "COMMIT"]) {
    await stream.run(sql);
  }
}

/** @returns what has happened, for the user. @throws {ClientError} */
export async function applyMigration(migration: Migration, options: RunOptions): Promise<string> {
  const statements = statementsOf(migration);
  for (let attempt = 1;; attempt++) {
    try {
      return await attemptMigration(migration, statements, options);
    } catch (error) {
      const isFinal = error instanceof MigrationError || error instanceof PermissionError;
      if (isFinal || !(error instanceof ClientError)) throw error;
      if (attempt === ATTEMPTS_MAX) {
        throw new ClientError(`${migration.path}: ${error.message}; it is safe to run this again`);
      }
      await new DenoClock().sleep(RETRY_MS);
    }
  }
}

async function attemptMigration(
  migration: Migration,
  statements: readonly MigrationStatement[],
  { client, hasStrictQuotes }: RunOptions,
): Promise<string> {
  const { name, path } = migration;
  await using stream = new MigrationStream(client);
  // SQLite ignores this pragma inside a transaction, so it holds for the whole file.
  if (statements.some(({ sql }) => KEYS_OFF.test(sql))) await stream.run("PRAGMA foreign_keys=OFF");
  if (hasStrictQuotes) await makeStrict(stream);
  await stream.run("BEGIN EXCLUSIVE", path);
  await stream.run(CREATE, path);
  const [record] = await stream.run(
    `SELECT checksum FROM ${RECORDS} WHERE name = ${textLiteral(name)}`,
  );
  assertUnchanged(migration, record?.[0]);
  if (record !== undefined) return `${name} was applied meanwhile; dust history shows its index`;
  await stream.run(recordSql(migration), path);
  const before = await readViolations(stream);
  for (const { sql, line } of statements) await stream.run(sql, `${path}:${line}`);
  const violation = addedViolation(before, await readViolations(stream));
  if (violation !== undefined) {
    throw new MigrationError(`${path}: FOREIGN KEY constraint failed: ${violation}`);
  }
  const [[index] = []] = await stream.run(COMMIT_WITH_INDEX, path);
  return index === undefined ? `applied ${name}` : `applied ${name} at log index ${index}`;
}

async function makeStrict(stream: MigrationStream): Promise<void> {
  await stream.run("PRAGMA strict_quotes=ON");
  if (typeof await stream.tryRun('SELECT "no such column"') === "string") return;
  throw new MigrationError(
    "strict quotes need Dust 0.4.0 on every node; or pass --strict-quotes=false",
  );
}

function recordSql({ name, checksum }: Migration): string {
  return `INSERT INTO ${RECORDS}(name, checksum) VALUES(${textLiteral(name)}, '${checksum}')`;
}
