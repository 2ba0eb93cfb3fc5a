/**
 * Vector indexes in files that leave or enter Dust. Within Dust they have no entries
 * (sqlite/build/added_sql/vector_index.c).
 */
import { quoteName } from "../../base/quote_name.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { createFunction } from "../../sqlite/hooks/functions.ts";
import type { Library } from "../../sqlite/library.ts";
import { installDeterministicMath } from "../determinism/deterministic_functions.ts";

const INDEXES = `SELECT name FROM sqlite_schema
  WHERE type='index' AND instr(lower(sql), 'libsql_vector_idx')`;

/**
 * Gives each vector index of a backup an entry for each row. Plain SQLite takes it for an ordinary
 * index, and would otherwise count no rows.
 */
export function fillVectorIndexes(library: Library, path: string): void {
  using connection = Connection.open(library, { path, mode: "readwrite" });
  // Must come before the schema is read. The library then treats them as ordinary indexes too.
  const key = { name: "libsql_vector_idx", argumentCount: -1, deterministic: true };
  createFunction(connection, key, () => null);
  connection.exec("PRAGMA synchronous=OFF");
  rebuildAll(connection);
}

/**
 * Empties the vector indexes of a loaded file. Also drops the tables in which libSQL keeps its own,
 * which Dust would leave out of date.
 */
export function emptyVectorIndexes(connection: Connection): void {
  const tables = connection.query(`SELECT name FROM sqlite_schema WHERE type='table' AND name IN (
    SELECT name || '_shadow' FROM (${INDEXES}) UNION SELECT 'libsql_vector_meta_shadow')`);
  for (const [name] of tables) connection.exec(`DROP TABLE main.${quoteName(String(name))}`);
  rebuildAll(connection);
}

function rebuildAll(connection: Connection): void {
  installDeterministicMath(connection);
  for (const [name] of connection.query(INDEXES)) {
    try {
      connection.exec(`REINDEX main.${quoteName(String(name))}`);
    } catch (error) {
      // Its condition may need a function that Dust lacks. The file is usable without a rebuild.
      if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    }
  }
}
