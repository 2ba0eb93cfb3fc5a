/**
 * Limits that affect the result of an entry: a statement must fail on every node or on none.
 *
 * They are constants, never flags. Configurable values belong in the replicated settings
 * (system_tables/state_record.ts). All apply versions share them, unless apply_rules.ts replaces one.
 */
import { SMALL_RESULT_BYTES } from "../../../command/limits.ts";

/** The default of the replicated setting `soft_limit_steps`; see apply_rules.ts. */
export const SOFT_LIMIT_STEPS_DEFAULT = 100_000_000;

/**
 * Memory that SQLite may use for one entry without a decision, mostly for sorts and temporary
 * tables. Every node applies the entry, so this is sized for a node with 512 MiB. Usage differs by
 * some 32 MiB of statement journal between replicas, so an entry is aborted only above this limit times
 * the factor. The page cache does not count.
 */
export const ENTRY_MEMORY_BYTES = 128 * 1024 * 1024;
export const ENTRY_MEMORY_FACTOR = 2;

/**
 * Stack that SQLite may use for one entry without a decision; it compiles nested triggers, views
 * and common table expressions recursively. No statement, not even a read, may exceed this limit
 * times the factor: V8 kills the process at 984 KiB.
 */
export const ENTRY_STACK_BYTES = 384 * 1024;
export const ENTRY_STACK_FACTOR = 2;

/**
 * Bytes that an entry may change without a decision, whether written or still in the cache. This
 * much is free on any node that accepts writes. An entry that runs out of space is aborted only
 * above this limit times the factor; without the abort it would wait forever.
 */
export const ENTRY_WRITE_BYTES = 32 * 1024 * 1024;
export const ENTRY_WRITE_FACTOR = 1.5;

/**
 * VACUUM needs a decision above this database size, and can be aborted only above this size times
 * the factor.
 */
export const VACUUM_BYTES = 16 * 1024 * 1024;
export const VACUUM_FACTOR = 2;

/** Maximum size of one text, blob or row (crash-loop breaker, A4b; fault S30). */
export const VALUE_BYTES_MAX = 128 * 1024 * 1024;

/** SQLite's run-time limits, set on every connection of every node (fault S30). */
export const SQL_LIMITS = {
  length: VALUE_BYTES_MAX,
  sqlLength: VALUE_BYTES_MAX,
  columnCount: 2000,
  expressionDepth: 1000,
  compoundSelectCount: 500,
  functionArgumentCount: 127,
  likePatternLength: 50_000,
  parameterCount: 32_766,
  triggerDepth: 1000,
  attachedCount: 1,
} as const;

/** Maximum nesting of a client's savepoints. SQLite visits all of them for each row it writes. */
export const SAVEPOINTS_OPEN_MAX = 1000;

/**
 * Total size of the values in the rows that one entry returns. Bounds memory (error classes, A3).
 */
export const ENTRY_RESULT_BYTES_MAX = 64 * 1024 * 1024;

/**
 * Size of one entry's JSON result. The longest string that V8 supports is twice this. From apply
 * version 8 on, each node has a lower limit of its own.
 */
export const JSON_BYTES_MAX = 256 * 1024 * 1024;

/**
 * Total length of a result's column names and types. In JSON each character may take six bytes, and
 * may be repeated several times.
 */
export const COLUMN_NAMES_LENGTH_MAX = 2 * 1024 * 1024;

/** Error messages are truncated to this length, because RAISE can produce one of any length. */
export const ERROR_LENGTH_MAX = 1024 * 1024;

/** Maximum size of a result that is stored for retries (idempotency keys, X2). */
export const KEPT_ANSWER_BYTES_MAX = 64 * 1024;

/** How long an idempotency key is retained, measured in replicated time (T1). */
export const KEY_AGE_MS_MAX = 10 * 60 * 1000;

/** Limits on retained idempotency keys: count, and bytes including results. Then HTTP 429. */
export const KEYS_COUNT_MAX = 1_000_000;
export const KEYS_BYTES_MAX = 256 * 1024 * 1024;

/** Approximate size of a stored key, not counting its strings and its result. */
export const KEY_OVERHEAD_BYTES = 64;

/** Expired keys deleted for each new key. */
export const KEYS_EXPIRED_AT_ONCE = 8;

/**
 * A generation of request ids (X3) ends after `msMax` of replicated time, or after `msMin` once it has
 * `bytesMax`. Until then, a full generation keeps only small results. Two generations are remembered.
 */
export const ID_GENERATION = {
  msMin: 15_000,
  msMax: 60_000,
  bytesMax: 32 * 1024 * 1024,
  smallResultBytes: SMALL_RESULT_BYTES,
} as const;

/** One in `interval` new request ids deletes up to `count` forgotten ones. */
export const ID_SWEEP = { interval: 32, count: 128 } as const;

/**
 * How long change events are captured after a leader last asked for them, in replicated time (T1).
 * After that, CDC is assumed to be switched off.
 */
export const CHANGES_KEPT_MS = 60 * 60 * 1000;

/** Once capture has expired, each new entry deletes the change events of this many entries. */
export const CHANGES_EXPIRED_AT_ONCE = 1000;

/**
 * Size limits for the change events of one entry and for all stored ones. Beyond them events are
 * dropped, and the consumer is notified.
 */
export const ENTRY_CHANGES_BYTES_MAX = 16 * 1024 * 1024;
export const CHANGES_BYTES_MAX = 256 * 1024 * 1024;

/** Approximate storage overhead of one entry's change events. */
export const CHANGES_OVERHEAD_BYTES = 64;

/**
 * Forwarding sessions, one per member. At the limit a new one evicts the least recently used
 * (forwarded-write deduplication, X1).
 */
export const SESSIONS_MAX = 256;

/** Size of a session's window of forwarded writes, counted from the lowest outstanding one. */
export const SESSION_OUTSTANDING_MAX = 65_536;
