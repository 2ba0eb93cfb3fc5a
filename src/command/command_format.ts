/**
 * The binary command format (F2), little-endian. Every later build must be able to read it; see
 * feature levels (F1).
 *
 *    0  u8   format version       8  u48  now, milliseconds since 1970
 *    1  u8   apply version       14  u16  elapsed, milliseconds (0 in format 1), and NOT_IN_UTC
 *    2  u8   kind                16  u64  seed
 *    3  u8   flags               24  u32  timeout, milliseconds
 *    4  u32  count of rowid runs 28  u32  count of statements
 *                                32  optional sections, in the order of their flag bits; the body;
 *                                    in format 3, the u32 id of a named database (database_id.ts);
 *                                    from feature level 4 on, the rowid runs (rowid_runs.ts)
 *
 *   execute   per statement: u8 flags | u32 length, SQL | u32 count of positional values |
 *             u32 count of named values | the values | per named value: u32 length, name | value
 *   value     u8 tag, then: null nothing | i32 | i64 | f64 | u32 length, UTF-8 | u32 length, bytes |
 *             u32 length, a `HexText`'s spelling, u32 length, its bytes
 *   key, session, request   the optional section of a deduplicated write: see deduplication.ts
 *   barrier, compare   nothing
 *   decision   u64 index | u8 1 run, 2 abort | u32 length, reason
 *   open_session   u64 node id | u64 boot nonce | u64 seen index
 *   check_result   u64 index | u32 count | per member: u64 node id | u32 length, digest
 *   set_time   no body; uses `now` from the header
 *   raise_level   u32 feature level
 *   keep_changes   u64 delivered index
 *   use_extensions   u32 length, extension list
 *   retain_changes   u64 time of the oldest events to keep
 *   create_database, configure_database   u32 length, JSON of its fields
 *   drop_database   u32 id; if it has a request id, u32 length and its JSON
 *
 * A command with an unknown flag comes from a newer build and is rejected.
 */

/** The byte order argument for DataView. */
export const LITTLE_ENDIAN = true;

/** Increment when the position or meaning of a byte changes. */
export const FORMAT_VERSION = 2;

/** That of an `execute` command for a named database. All other commands keep the earlier one. */
export const FORMAT_VERSION_NAMED = 3;
export const DATABASE_ID_BYTES = 4;

/** The oldest readable format. Fields added since then were zero in it. */
export const FORMAT_VERSION_MIN = 1;

/**
 * The apply versions (F3) that this build knows. A command is encoded with the first, which every
 * build reads; the leader then stamps it with the cluster's (feature_level.ts).
 */
export const APPLY_VERSION_FIRST = 1;
export const APPLY_VERSION = 9;

/** The byte at `OFFSET.kind`. */
export const KIND = {
  execute: 1,
  barrier: 2,
  decision: 3,
  openSession: 4,
  compare: 5,
  checkResult: 6,
  setTime: 7,
  raiseLevel: 8,
  keepChanges: 9,
  useExtensions: 10,
  retainChanges: 11,
  createDatabase: 12,
  dropDatabase: 13,
  configureDatabase: 14,
} as const;

/**
 * Bits of the byte at `OFFSET.flags`. Some add a section after the header: `lastWriteIndexMax` a
 * u64; `key`, `session` or both a deduplication id; `replay` u64 now, u64 seed and the
 * expected digest as a u64; `connection` the state in connection_state.ts; `load` a u32 length and the
 * name of a file (load_name.ts).
 */
export const FLAG = {
  transaction: 1,
  rows: 2,
  lastWriteIndexMax: 4,
  key: 8,
  session: 16,
  replay: 32,
  /** These two exist from feature level 2 on. */
  connection: 64,
  load: 128,
} as const;

/** All flags that this build knows. */
export const FLAGS_KNOWN = FLAG.transaction | FLAG.rows | FLAG.lastWriteIndexMax | FLAG.key |
  FLAG.session | FLAG.replay | FLAG.connection | FLAG.load;

/** The only flag of a statement, from feature level 2 on: `Statement.isScript`. */
export const STATEMENT_FLAG_SCRIPT = 1;

/** The type tag that precedes a value. */
export const TAG = { null: 0, int32: 1, int64: 2, real: 3, text: 4, blob: 5, hexText: 6 } as const;

/** The byte that encodes a run/abort decision. */
export const DECISION = { run: 1, abort: 2 } as const;

/** Byte offsets of the header fields. */
export const OFFSET = {
  formatVersion: 0,
  applyVersion: 1,
  kind: 2,
  flags: 3,
  rowidRunCount: 4,
  nowMs: 8,
  elapsedMs: 14,
  seed: 16,
  timeoutMs: 24,
  statementCount: 28,
} as const;

/** The exclusive upper bound of `now`. */
export const NOW_MS_END = 2 ** 48;

/** The end of SQLite's calendar, year 9999. */
export const UNIX_MS_MAX = 253_402_300_799_999;

/** The most that one entry can advance the log clock: replicated time (T1). */
export const ELAPSED_MS_MAX = 10_000;

/** From apply version 8 on, the top bit of `elapsed`: the time zone of the leader is not UTC. */
export const NOT_IN_UTC = 0x8000;
export const APPLY_VERSION_ZONE = 8;

/** Bytes of the header; no command is shorter. */
export const HEADER_BYTES = 32;

/** Reads only the kind byte. Returns undefined if the payload is shorter than a header. */
export function kindByteOf(payload: Uint8Array): number | undefined {
  return payload.length < HEADER_BYTES ? undefined : payload[OFFSET.kind];
}

/** A time in the section of `FLAG.replay` that the leader replaces with that of the entry. */
export const TIME_OF_ENTRY = 0;

/** Size of the section that `FLAG.replay` adds. */
export const REPLAY_BYTES = 24;

/** Bytes of a statement without its SQL and values. */
export const STATEMENT_BYTES_MIN = 13;

export function changesCatalog(kind: number | undefined): boolean {
  return kind === KIND.createDatabase || kind === KIND.dropDatabase ||
    kind === KIND.configureDatabase;
}

/** Whether a command moves the replicated time (T1) forward. */
export function advancesTime(kind: number | undefined): boolean {
  return kind === KIND.execute || changesCatalog(kind);
}
