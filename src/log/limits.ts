/**
 * Limits and sizes of the log, in bytes unless the name says otherwise.
 */

/** Large enough that rotation (four syncs) is rare, and small enough to zero-fill unnoticed. */
export const SEGMENT_SIZE_BYTES = 16 * 1024 * 1024;

/**
 * For a segment that a write waits for (the first, or none is preallocated): takes milliseconds.
 */
export const SEGMENT_SIZE_BYTES_URGENT = 1024 * 1024;

/** A larger file is not a valid segment. Recovery reads files whole and would run out of memory. */
export const SEGMENT_SIZE_BYTES_MAX = 1024 * 1024 * 1024;

/** Zeros written per step of preallocation, so that the syncs of appends are not held up. */
export const PREPARE_CHUNK_BYTES = 256 * 1024;

/** Bounds what must be read and checked to get one entry. A larger entry gets its own frame. */
export const FRAME_BODY_BYTES_MAX = 256 * 1024;

/** The spacing of the indexed positions in a segment at which a read can start. */
export const POSITION_SPACING_BYTES = 64 * 1024;

/** Reserved at a segment's end for votes and snapshot records on a full disk; not for entries. */
export const RESERVE_BYTES = 128 * 1024;

/** The largest configuration in a snapshot record, such that the record fits in the reserve. */
export const CONFIGURATION_BYTES_MAX = 64 * 1024;

/** Hash chain values kept in memory at or below the commit index. All above it are kept. */
export const CHAINS_KEPT_COUNT = 4096;
