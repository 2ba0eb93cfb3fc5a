/**
 * A copy of the state to the database of its users: our own tables go, as nobody could drop them anywhere else.
 * Only for a copy that nobody else has open, and that is thrown away if this fails: nothing is undone.
 */
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { quoteName } from "./sql_literal.ts";

/** What ours begin with, and what SQLite lets be dropped; a client can make neither. */
const OWN = "sqlite_dust_";
const DROPPABLE = "sqlite_statdust_";

/** Removes them. What they held is overwritten: clients' names for their writes are nobody else's to read. */
export function removeOwnTables(library: Library, path: string): void {
  renameOwnTables(library, path);
  using connection = openCopy(library, path);
  for (const name of tablesLike(connection, DROPPABLE)) {
    connection.exec(`DROP TABLE ${quoteName(name)}`);
  }
}

/** Takes effect for the next connection, which reads the schema anew. */
function renameOwnTables(library: Library, path: string): void {
  using connection = openCopy(library, path);
  setSwitches(connection, { writableSchema: true });
  for (const name of tablesLike(connection, OWN)) {
    const droppable = name.replace(OWN, DROPPABLE);
    connection.query(
      "UPDATE sqlite_schema SET name=?1, tbl_name=?1, sql=replace(sql, ?2, ?1) WHERE name=?2",
      droppable,
      name,
    );
  }
}

function openCopy(library: Library, path: string): Connection {
  const connection = Connection.open(library, { path, mode: "readwrite" });
  connection.exec("PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA secure_delete=ON");
  return connection;
}

function tablesLike(connection: Connection, prefix: string): readonly string[] {
  return connection.query(
    "SELECT name FROM sqlite_schema WHERE type='table' AND substr(name, 1, ?)=?",
    prefix.length,
    prefix,
  ).map(([name]) => String(name));
}
