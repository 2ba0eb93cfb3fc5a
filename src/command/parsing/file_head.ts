/**
 * Detects the type of an uploaded file from its first bytes.
 */

const DATABASE_HEAD = new TextEncoder().encode("SQLite format 3\0");

const DATABASE_HEADER_BYTES = 100;

const ARCHIVES = [
  { name: "zip", magic: "PK\x03\x04", offset: 0 },
  { name: "zstd", magic: "\x28\xb5\x2f\xfd", offset: 0 },
  { name: "xz", magic: "\xfd7zXZ\0", offset: 0 },
  { name: "bzip2", magic: "BZh", offset: 0 },
  { name: "tar", magic: "ustar\0", offset: 257 },
  { name: "tar", magic: "ustar  \0", offset: 257 },
] as const;

const AGE_HEAD = "age-encryption.org/";
const ARMORED_AGE_HEAD = "-----BEGIN AGE ENCRYPTED FILE-----";

/** The number of bytes that `isDatabaseFile` and `ageFormatOf` need. */
export const FILE_HEAD_BYTES = ARMORED_AGE_HEAD.length;

/** The form of a file that is encrypted with age; undefined for any other file. */
export function ageFormatOf(head: Uint8Array): "binary" | "armored" | undefined {
  const text = String.fromCharCode(...head.subarray(0, FILE_HEAD_BYTES));
  if (text.startsWith(AGE_HEAD)) return "binary";
  return text === ARMORED_AGE_HEAD ? "armored" : undefined;
}

/** The folder of all files in an archive of databases, and so its first bytes. */
export const ARCHIVE_FOLDER = "dust/";

export function isArchiveHead(head: ArrayLike<number>): boolean {
  return [...ARCHIVE_FOLDER].every((character, at) => character.charCodeAt(0) === head[at]);
}

/** Whether `head` starts with the SQLite database header. */
export function isDatabaseFile(head: ArrayLike<number>): boolean {
  return DATABASE_HEAD.every((byte, at) => byte === head[at]);
}

/**
 * The size of a database according to its header; 0 if the header does not say. SQLite trusts the
 * page count (offset 28) only if the change counter (24) equals its copy (92).
 */
export function declaredDatabaseBytes(head: Uint8Array): number {
  if (head.length < DATABASE_HEADER_BYTES) return 0;
  const view = new DataView(head.buffer, head.byteOffset, head.length);
  const pageBytes = view.getUint16(16) === 1 ? 65_536 : view.getUint16(16);
  const isValid = pageBytes >= 512 && Number.isInteger(Math.log2(pageBytes)) &&
    view.getUint32(24) === view.getUint32(92);
  return isValid ? pageBytes * view.getUint32(28) : 0;
}

/** The name of an archive format other than gzip; undefined if `head` is none of them. */
export function archiveFormatOf(head: Uint8Array): string | undefined {
  const text = String.fromCharCode(...head);
  return ARCHIVES.find(({ magic, offset }) => text.startsWith(magic, offset))?.name;
}
