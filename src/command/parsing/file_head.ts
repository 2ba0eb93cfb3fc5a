/**
 * Detects the type of an uploaded file from its first bytes.
 */

const DATABASE_HEAD = new TextEncoder().encode("SQLite format 3\0");

/** The number of bytes needed to detect the type. */
export const FILE_HEAD_BYTES = DATABASE_HEAD.length;

/** Whether `head` starts with the SQLite database header. */
export function isDatabaseFile(head: ArrayLike<number>): boolean {
  return DATABASE_HEAD.every((byte, at) => byte === head[at]);
}

/** Whether `head` starts with the gzip magic number. */
export function isCompressed(head: ArrayLike<number>): boolean {
  return head[0] === 0x1f && head[1] === 0x8b;
}
