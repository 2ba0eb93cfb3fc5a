/**
 * SQLite takes a damaged frame for the end of the WAL. If a checkpoint has already copied later frames, the
 * database is then a mixture of old and new pages, all with valid checksums.
 *
 * The WAL index tells how many frames were copied. A checkpoint syncs them first, so no power cut loses them.
 */
import { closeSync, openSync, readSync } from "node:fs";
import { isDiskFailure } from "../../../base/errors/errors.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { readWalFile } from "../../../sqlite/wal_file.ts";

export const LOST_FRAMES = "its WAL has lost frames that a checkpoint has copied";

/** Offsets in the `-shm` file, whose numbers are in the machine's byte order; see sqlite.org/walformat.html. */
const INDEX = { frameCount: 16, salts: 32, copy: 48, copiedCount: 96, end: 100 };
const WAL_SALTS_AT = 16;
const SALTS_BYTES = 8;

/** No connection may have opened the database since its process ended: that rebuilds the index. */
export function hasLostFrames(path: string): boolean {
  if (fileBytes(`${path}-wal`) === 0) return false;
  const index = readIndex(path);
  if (index === undefined || index.copiedCount === 0) return false;
  const wal = openSync(`${path}-wal`, "r");
  try {
    const readAt = (into: Uint8Array, position: number): number =>
      readSync(wal, into, 0, into.length, position);
    const salts = new Uint8Array(SALTS_BYTES);
    readAt(salts, WAL_SALTS_AT);
    return salts.toHex() === index.salts && readWalFile(readAt).validFrames < index.copiedCount;
  } catch (error) {
    if (isDiskFailure(error)) return true;
    throw error;
  } finally {
    closeSync(wal);
  }
}

/** Undefined if it is missing, torn or damaged. */
function readIndex(
  path: string,
): { readonly salts: string; readonly copiedCount: number } | undefined {
  if (fileBytes(`${path}-shm`) < INDEX.end) return undefined;
  const [file, bytes] = [openSync(`${path}-shm`, "r"), new Uint8Array(INDEX.end)];
  try {
    readSync(file, bytes, 0, bytes.length, 0);
  } catch (error) {
    if (isDiskFailure(error)) return undefined;
    throw error;
  } finally {
    closeSync(file);
  }
  const textAt = (from: number, count: number): string =>
    bytes.subarray(from, from + count).toHex();
  const numberAt = (at: number): number => new Uint32Array(bytes.buffer, at, 1)[0] ?? 0;
  const copiedCount = numberAt(INDEX.copiedCount);
  const isValid = textAt(0, INDEX.copy) === textAt(INDEX.copy, INDEX.copy) &&
    copiedCount <= numberAt(INDEX.frameCount);
  return isValid ? { salts: textAt(INDEX.salts, SALTS_BYTES), copiedCount } : undefined;
}
