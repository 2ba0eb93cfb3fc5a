/**
 * Memory limits of the binding. Limits on SQL itself are replicated; src/state_machine/ sets them
 * through settings.ts.
 */

/** Longer SQL, in UTF-16 units, is not cached: it is bulk data and unlikely to be sent twice. */
export const CACHED_SQL_LENGTH_MAX = 16 * 1024;

/** A statement that uses more memory is not cached. Short SQL can compile to any size. */
export const CACHED_STATEMENT_BYTES_MAX = 1024 * 1024;

/** Approximate cache size per connection. SQL with inline values is a new statement every time. */
export const CACHED_STATEMENTS_BYTES_MAX = 16 * 1024 * 1024;

/** Text up to this many UTF-16 units uses the scratch buffer; longer text gets its own buffer. */
export const SCRATCH_TEXT_LENGTH_MAX = 64 * 1024;

/** A scratch buffer that has grown past this size for one value is released afterward. */
export const SCRATCH_SIZE_BYTES_MAX = 1024 * 1024;
