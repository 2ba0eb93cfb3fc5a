/**
 * What a client's file is, by how it begins.
 */

const DATABASE_HEAD = new TextEncoder().encode("SQLite format 3\0");

/** Bytes that are enough to tell. */
export const FILE_HEAD_BYTES = DATABASE_HEAD.length;

/** Whether bytes begin as a database file does. */
export function isDatabaseFile(head: ArrayLike<number>): boolean {
  return DATABASE_HEAD.every((byte, at) => byte === head[at]);
}

/** Whether bytes begin as what gzip has compressed. */
export function isCompressed(head: ArrayLike<number>): boolean {
  return head[0] === 0x1f && head[1] === 0x8b;
}
