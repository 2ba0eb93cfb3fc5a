/**
 * A temporary object is dropped at the end of its entry (Q6). If it has the name of a permanent
 * object, the client's next statement would use the permanent one instead, and a `DROP TABLE` would
 * delete real data. Such an entry must not commit.
 */
import type { SqlSession } from "../../sql/sql_session.ts";

/** Triggers have a namespace of their own. */
const SHARED_NAME = `SELECT t.name FROM temp.sqlite_schema t, main.sqlite_schema m
  WHERE t.name = m.name COLLATE NOCASE AND (t.type = 'trigger') = (m.type = 'trigger')
  AND t.name NOT LIKE 'sqlite!_%' ESCAPE '!' ORDER BY t.name LIMIT 1`;

/** Why the writer's open transaction must not commit; undefined if it may. */
export function temporaryNameError(session: SqlSession): string | undefined {
  if (!session.authorizer.hasUsedTemporary || !session.rules.checksTemporaryNames) return undefined;
  const [row] = session.trusted(() => session.connection.query(SHARED_NAME));
  return row && `cannot commit: the temporary object "${row[0]}" would end here, and later ` +
      "statements would use the permanent one of that name; drop it first, or give it another name";
}
