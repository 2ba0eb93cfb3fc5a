/**
 * Stores cluster membership in the database: one row per member in `sqlite_dust_member`, and the
 * next node id in the state row. Both are written only in the transaction of a configuration change
 * (unique node ids, M1). The encoding for log entries and RPCs is in command/member_table.ts.
 */
import { assert } from "../../base/errors/assert.ts";
import { decodeMemberTable, type MemberRow } from "../../command/member_table.ts";
import type { Connection } from "../../sqlite/connection.ts";
import type { ReadValue } from "../../sqlite/values.ts";
import type { InternalStatement, SqlSession } from "../sql/sql_session.ts";

/** Run by `createState`. */
export const MEMBER_TABLE = `CREATE TABLE sqlite_dust_member(node_id INTEGER PRIMARY KEY,
  incarnation BLOB NOT NULL, name TEXT NOT NULL, raft_address TEXT NOT NULL, api_url TEXT NOT NULL,
  is_read_only INTEGER NOT NULL)`;

const INSERT = "INSERT INTO sqlite_dust_member VALUES(?, ?, ?, ?, ?, ?)";

/** Fills the table of a new database. */
export function createMembers(connection: Connection, members: readonly MemberRow[]): void {
  for (const row of members) connection.query(INSERT, ...valuesOf(row));
}

/** All rows, ids ascending. */
export function readMembers(connection: Connection): readonly MemberRow[] {
  return connection.query("SELECT * FROM sqlite_dust_member ORDER BY node_id").map(rowOf);
}

/** Replaces the table within a batch's transaction; its statements are prepared once. */
export class MemberWriter {
  readonly #ids: InternalStatement;
  readonly #clear: InternalStatement;
  readonly #insert: InternalStatement;
  readonly #count: InternalStatement;

  constructor(session: SqlSession) {
    this.#ids = session.ownLazily("SELECT node_id FROM sqlite_dust_member ORDER BY node_id");
    this.#clear = session.ownLazily("DELETE FROM sqlite_dust_member");
    this.#insert = session.ownLazily(INSERT);
    this.#count = session.ownLazily("UPDATE sqlite_dust_state SET next_node_id=? WHERE id=1");
  }

  /** @returns the ids of removed members. @throws {SqliteError} like any write. */
  write(bytes: Uint8Array): readonly number[] {
    const table = decodeMemberTable(bytes);
    assert(table !== undefined, "MemberWriter: no member table");
    const before = this.#ids.rows().map(([id]) => Number(id));
    this.#clear.run();
    for (const row of table.members) this.#insert.run(...valuesOf(row));
    this.#count.run(table.nextNodeId);
    return before.filter((id) => table.members.every(({ nodeId }) => nodeId !== id));
  }
}

function valuesOf(row: MemberRow): [number, Uint8Array, string, string, string, number] {
  const { nodeId, incarnation, name, raftAddress, apiUrl, isReadOnly } = row;
  return [nodeId, incarnation, name, raftAddress, apiUrl, isReadOnly ? 1 : 0];
}

function rowOf(values: readonly ReadValue[]): MemberRow {
  const [nodeId, incarnation, name, raftAddress, apiUrl, isReadOnly] = values;
  assert(incarnation instanceof Uint8Array, "readMembers: incarnation is not a blob");
  return {
    nodeId: Number(nodeId),
    incarnation,
    name: String(name),
    raftAddress: String(raftAddress),
    apiUrl: String(apiUrl),
    isReadOnly: isReadOnly === 1,
  };
}
