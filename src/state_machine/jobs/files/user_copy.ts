/**
 * Removes Dust's system tables from a copy of the replicated database, because users could not drop
 * them with any other tool. The copy must not be open elsewhere, and must be discarded on failure:
 * there is no rollback.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { setSwitches } from "../../../sqlite/settings.ts";

/**
 * The prefix of Dust's system tables, and a prefix with which SQLite allows a table to be dropped.
 * Clients can create tables with neither.
 */
const SYSTEM_PREFIX = "sqlite_dust_";
const DROPPABLE_PREFIX = "sqlite_statdust_";

/** Drops the system tables and overwrites their content: clients' idempotency keys are private. */
export function removeSystemTables(library: Library, path: string): void {
  renameSystemTables(library, path);
  using connection = openCopy(library, path);
  for (const name of tablesLike(connection, DROPPABLE_PREFIX)) {
    connection.exec(`DROP TABLE ${quoteName(name)}`);
  }
}

/** Takes effect for the next connection, which reloads the schema. */
function renameSystemTables(library: Library, path: string): void {
  using connection = openCopy(library, path);
  setSwitches(connection, { writableSchema: true });
  for (const name of tablesLike(connection, SYSTEM_PREFIX)) {
    const droppable = name.replace(SYSTEM_PREFIX, DROPPABLE_PREFIX);
    connection.query(
      "UPDATE sqlite_schema SET name=?1, tbl_name=?1, sql=replace(sql, ?2, ?1) WHERE name=?2",
      droppable,
      name,
    );
  }
}

function openCopy(library: Library, path: string): Connection {
  const connection = Connection.open(library, { path, mode: "readwrite" });
  // In this order: leaving WAL mode would otherwise sync the whole file.
  connection.exec("PRAGMA synchronous=OFF; PRAGMA journal_mode=OFF; PRAGMA secure_delete=ON");
  return connection;
}

function tablesLike(connection: Connection, prefix: string): readonly string[] {
  return connection.query(
    "SELECT name FROM sqlite_schema WHERE type='table' AND substr(name, 1, ?)=?",
    prefix.length,
    prefix,
  ).map(([name]) => String(name));
}
