/**
 * `PRAGMA dust_empty`, which drops all user objects inside the caller's transaction. Entries of
 * earlier releases begin a load with it.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { sqlFailureOf } from "../../../sqlite/errors.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import type { SqlSession } from "../../sql/sql_session.ts";

const VIRTUAL = "type='table' AND rootpage=0";

/**
 * Drop order. Dependent objects go first (a full-text index may depend on a view), and shadow
 * tables are dropped with their virtual table. Names that begin with sqlite_ belong to SQLite or
 * Dust and are kept, except for the statistics tables.
 */
const STEPS = [
  "type='trigger'",
  VIRTUAL,
  "type='view'",
  "type='table' AND (name NOT LIKE 'sqlite\\_%' ESCAPE '\\' OR name LIKE 'sqlite\\_stat%' ESCAPE '\\')",
];

/** @throws {SqliteError} like any write; the caller must then roll the transaction back. */
export function emptyDatabase(session: SqlSession): void {
  const { connection } = session;
  session.schemaTouched = true;
  session.trusted(() => {
    for (const step of STEPS) {
      const objects = connection.query(
        `SELECT type, name FROM sqlite_schema WHERE ${step} ORDER BY rowid`,
      );
      for (const [type, name] of objects) {
        if (step === VIRTUAL) dropVirtual(session, String(name));
        else connection.exec(`DROP ${String(type)} ${quoteName(String(name))}`);
      }
      // A user table that is named like a shadow table stays protected while the virtual table is
      // in SQLite's cached schema.
      if (step === VIRTUAL && objects.length > 0) session.reloadSchema();
    }
    connection.exec("PRAGMA user_version=0; PRAGMA application_id=0");
  });
}

/**
 * SQLite cannot drop a virtual table that fails to declare its columns, such as a full-text index
 * whose content table is gone. Such a table is deleted from the schema directly. Its shadow tables
 * then become ordinary tables and are dropped in the last step.
 */
function dropVirtual(session: SqlSession, name: string): void {
  const { connection } = session;
  if (sqlFailureOf(() => connection.exec(`DROP TABLE ${quoteName(name)}`)) === undefined) return;
  setSwitches(connection, { defensive: false, writableSchema: true });
  try {
    connection.query("DELETE FROM sqlite_schema WHERE type='table' AND name=?", name);
  } finally {
    setSwitches(connection, { defensive: true, writableSchema: false });
  }
}
