/**
 * Bounds that are part of what an entry means: the same statement must fail on every node, or on none.
 * Constants of the program, never flags; what can be set stands in the replicated settings
 * (system_tables/state_record.ts). Whatever this file exports is in the digest that nodes compare (apply_semantics.ts), so
 * that two builds of which one has another bound do not work together.
 */

/** Steps of SQLite's virtual machine after which an entry needs a verdict (rule A4), unless set otherwise. */
export const SOFT_LIMIT_STEPS_DEFAULT = 100_000_000;

/** How many steps a client's millisecond of `db_timeout` is worth (rule A4). */
export const STEPS_PER_TIMEOUT_MS = 10_000;

/**
 * What a statement counts for that fails, and one that changes the schema, or takes such a change back: about so many
 * steps go by while they are compiled and answered, of which SQLite counts few.
 */
export const FAILURE_STEPS = 500;
export const SCHEMA_STEPS = 5_000;

/** What each parameter of a statement counts for that is one of several in a string: "?32766" has so many. */
export const PARAMETER_STEPS = 8;

/**
 * Steps that an entry may take without a verdict, however short its `db_timeout` (rule A4): what replicas count
 * differently for one entry must be little beside it.
 */
export const TIMEOUT_STEPS_MIN = 1_000_000;

/**
 * No entry is voided before it took this many times the steps that need a verdict: then no replica can have gone on
 * without one (rule A4).
 */
export const HARD_LIMIT_FACTOR = 4;

/**
 * Memory that SQLite may take for one entry without a verdict, mostly for sorting and for temporary tables: what a node
 * has that is given 512 MiB, since each takes it, however small. How much it takes differs by some megabytes between
 * replicas, so nothing is voided before it took as much times the factor.
 */
export const ENTRY_MEMORY_BYTES = 128 * 1024 * 1024;
export const ENTRY_MEMORY_FACTOR = 2;

/**
 * Stack that SQLite may take for one entry without a verdict: it compiles triggers, views and common table expressions
 * within each other. No more than the factor may ever be needed, in reads either: V8 ends the process at 984 KiB.
 */
export const ENTRY_STACK_BYTES = 384 * 1024;
export const ENTRY_STACK_FACTOR = 2;

/**
 * What an entry may write without a verdict, about: what is still in the cache does not count. The first is what is
 * free where writes are accepted; one that finds no room is voided only past the factor, or it would wait for ever.
 */
export const ENTRY_WRITE_BYTES = 32 * 1024 * 1024;
export const ENTRY_WRITE_FACTOR = 1.5;

/** Size of a database that VACUUM needs no verdict for, and by what factor it must be larger for one against it. */
export const VACUUM_BYTES = 16 * 1024 * 1024;
export const VACUUM_FACTOR = 2;

/** Bytes of one text, blob or row (rule A4b, fault S30). */
export const VALUE_BYTES_MAX = 128 * 1024 * 1024;

/** Limits of SQLite itself, on every connection of every node (fault S30, X16). */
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

/** Savepoints of a client that are open within each other: SQLite looks at all of them whenever it writes a row. */
export const SAVEPOINTS_OPEN_MAX = 1000;

/** Bytes of the values in all rows that one entry answers with (rule A3: memory is fenced). */
export const ENTRY_RESULT_BYTES_MAX = 64 * 1024 * 1024;

/** Bytes of JSON that one entry answers with. The runtime has no longer text than twice this. */
export const JSON_BYTES_MAX = 256 * 1024 * 1024;

/** Characters of the names and types of a result's columns, all together. In JSON each may take six, several times over. */
export const COLUMN_NAMES_LENGTH_MAX = 2 * 1024 * 1024;

/** Characters that are shown of an error's message: RAISE makes one of any length. */
export const ERROR_LENGTH_MAX = 1024 * 1024;

/** Bytes of an answer that is kept for a write that may be sent again (rule X2). */
export const KEPT_ANSWER_BYTES_MAX = 64 * 1024;

/** How long an idempotency key is remembered, on the log's own clock (rule T1). */
export const KEY_AGE_MS_MAX = 10 * 60 * 1000;

/** Idempotency keys that are remembered, and the bytes of them and their answers; then 429. */
export const KEYS_COUNT_MAX = 1_000_000;
export const KEYS_BYTES_MAX = 256 * 1024 * 1024;

/** Bytes of a remembered key besides its texts and its answer, about. */
export const KEY_OVERHEAD_BYTES = 64;

/** Expired keys that go with each new one. */
export const KEYS_EXPIRED_AT_ONCE = 8;

/** How long changes are kept for a leader that wants them, on the log's own clock (rule T1): then nobody does any more. */
export const CHANGES_KEPT_MS = 60 * 60 * 1000;

/** Entries whose changes go with each new one from then on. */
export const CHANGES_EXPIRED_AT_ONCE = 1000;

/** Bytes of the changes of one entry, and of all that are kept; beyond these some are missing, and whoever reads them is told. */
export const ENTRY_CHANGES_BYTES_MAX = 16 * 1024 * 1024;
export const CHANGES_BYTES_MAX = 256 * 1024 * 1024;

/** Bytes of an entry's changes besides themselves, about. */
export const CHANGES_OVERHEAD_BYTES = 64;

/** Forwarding sessions, one for each member; the idlest goes for one more (rule X1). */
export const SESSIONS_MAX = 256;

/** Forwarded writes from the lowest outstanding one on. */
export const SESSION_OUTSTANDING_MAX = 65_536;
