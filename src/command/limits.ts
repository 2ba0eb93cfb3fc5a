/**
 * Limits on one request. They are checked while the request is parsed, before anything is
 * proposed. They are constants, so every node rejects the same requests.
 */

/** Statements in one request. */
export const STATEMENTS_MAX = 1_000_000;

/** Parameters in one request, over all its statements; the bytes of a byte array do not count. */
export const PARAMETERS_MAX = 4_000_000;

/** A blob counts as this many parameters: Deno needs 250 bytes for even the shortest one. */
export const BLOB_PARAMETERS = 8;

/** Characters of a client's `Idempotency-Key`. */
export const IDEMPOTENCY_KEY_LENGTH_MAX = 255;

/** Characters of a number that an error message quotes. */
export const QUOTED_NUMBER_LENGTH_MAX = 64;

/**
 * A rejected body up to this many characters is parsed to its end, to distinguish malformed JSON
 * from valid JSON of the wrong shape. Bounded so that rejecting costs no more than serving.
 */
export const REFUSED_BODY_CHECK_LENGTH_MAX = 65_536;

/** Size of the buffer (slab) that an encoder allocates and shares between small commands. */
export const ENCODER_SLAB_BYTES = 65_536;

/** An encoder starts a new slab when less than this is left in the current one. */
export const ENCODER_SHARED_BYTES_MAX = 8_192;

/**
 * The budget of a concurrent transaction (F6), whose statements run again before each new one. Steps
 * and time count for one such run. The steps take about 5 ms.
 */
export const TRANSACTION_BUDGET = {
  statements: 32,
  bytes: 64 * 1024,
  steps: 250_000,
  ms: 100,
  resultBytes: 1024 * 1024,
  rowidRuns: 256,
} as const;

/** A result of this size is stored with its request id (X3) under any load. It must not change. */
export const SMALL_RESULT_BYTES = 1024;
