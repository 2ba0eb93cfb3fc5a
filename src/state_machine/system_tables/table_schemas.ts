/**
 * Definitions of the CDC and deduplication tables, which `createState` creates. The text is stored
 * in `sqlite_schema` on every replica, so even its whitespace must not change.
 */

/** Used by cdc_store.ts. `content` comes last, so that a query for sizes does not read it. */
export const CDC_TABLE =
  `CREATE TABLE sqlite_dust_change(raft_index INTEGER PRIMARY KEY, kind INTEGER NOT NULL,
    time_ms INTEGER NOT NULL, size_bytes INTEGER NOT NULL, total_bytes INTEGER NOT NULL,
    content BLOB NOT NULL)`;

/** Used by dedup_store.ts. */
export const DEDUP_TABLES: readonly string[] = [
  `CREATE TABLE sqlite_dust_key(user TEXT NOT NULL, key TEXT NOT NULL, request TEXT NOT NULL,
    raft_index INTEGER NOT NULL, outcome INTEGER NOT NULL, answer TEXT NOT NULL,
    PRIMARY KEY(user, key)) WITHOUT ROWID`,
  `CREATE TABLE sqlite_dust_key_age(number INTEGER PRIMARY KEY, clock_ms INTEGER NOT NULL,
    size_bytes INTEGER NOT NULL, total_bytes INTEGER NOT NULL, user TEXT NOT NULL, key TEXT NOT NULL)`,
  `CREATE TABLE sqlite_dust_session(node_id INTEGER PRIMARY KEY, boot_nonce TEXT NOT NULL,
    opened_index INTEGER NOT NULL, lowest INTEGER NOT NULL, used_index INTEGER NOT NULL)`,
  `CREATE TABLE sqlite_dust_answer(node_id INTEGER NOT NULL, sequence INTEGER NOT NULL,
    raft_index INTEGER NOT NULL, outcome INTEGER NOT NULL, answer TEXT NOT NULL,
    PRIMARY KEY(node_id, sequence)) WITHOUT ROWID`,
];
