/**
 * Drops all that clients have made, for a database that is loaded in the place of what is there. As a statement within
 * the load's own transaction it is the same on every replica, whatever has been made since the load was sent.
 */
import { SqliteError } from "../../sqlite/errors.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import type { SqlSession } from "../sql/sql_session.ts";
import { quoteName } from "./sql_literal.ts";

/** The statement: a pragma that SQLite does not know. */
export const EMPTYING_PRAGMA = "dust_empty";

const VIRTUAL = "type='table' AND rootpage=0";

/**
 * What depends on others goes first, as a full-text index on a view does, and what belongs to a virtual table goes with
 * it. A name that begins with sqlite_ is SQLite's own or ours, but for statistics.
 */
const STEPS = [
  "type='trigger'",
  VIRTUAL,
  "type='view'",
  "type='table' AND (name NOT LIKE 'sqlite\\_%' ESCAPE '\\' OR name LIKE 'sqlite\\_stat%' ESCAPE '\\')",
];

/** @throws {SqliteError} as any write; the transaction is then to be rolled back. */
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
      // A client's table that is called like one of a virtual table's own is protected as long as SQLite knows that one.
      if (step === VIRTUAL && objects.length > 0) session.reloadSchema();
    }
    connection.exec("PRAGMA user_version=0; PRAGMA application_id=0");
  });
}

/**
 * SQLite drops none that cannot say its columns, as a full-text index on text that is gone. Such a one is taken out of the
 * schema; what held its data is then a table like any other, and goes with them.
 */
function dropVirtual(session: SqlSession, name: string): void {
  const { connection } = session;
  try {
    connection.exec(`DROP TABLE ${quoteName(name)}`);
  } catch (error) {
    if (!(error instanceof SqliteError) || error.class !== "result") throw error;
    setSwitches(connection, { defensive: false, writableSchema: true });
    try {
      connection.query("DELETE FROM sqlite_schema WHERE type='table' AND name=?", name);
    } finally {
      setSwitches(connection, { defensive: true, writableSchema: false });
    }
  }
}
