/**
 * The checksum of the durable copy of the database in RAM mode. Without page checksums (S7), a
 * row that the disk corrupts looks valid to SQLite, and would become the replicated state after the
 * next power failure. Unlike those, it also finds a page that the disk has not written.
 *
 *   state/GENERATION/checksum: "crc32c CHECKSUM SIZE\n"
 *
 * CHECKSUM is 8 hexadecimal digits and covers all of db.sqlite; SIZE is in bytes.
 *
 * A finished copy is never modified. A live file on disk has no checksum. Neither has the initial
 * state, which holds no rows and is created before the mode is known. These functions must be used
 * only on files that no connection of this process has open (SQLite owns its files, S1).
 */
import {
  closeSync,
  existsSync,
  fsyncSync,
  openSync,
  readFileSync,
  readSync,
  rmSync,
  writeSync,
} from "node:fs";
import { assert } from "../../../base/errors/assert.ts";
import { crc32c } from "../../../base/checksums/crc32c.ts";
import { isDiskFailure } from "../../../base/errors/errors.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import {
  generationFolder,
  generationPath,
  type GenerationPlace,
  syncFolder,
} from "../../shared/files/state_folders.ts";

const NAME = "checksum";
const PATTERN = /^crc32c ([0-9a-f]{8}) (\d{1,16})\n$/;
const READ_BYTES = 1024 * 1024;

/**
 * Writes and syncs the checksum of a finished copy. The caller must sync the folder.
 * @throws {Error} on a system error.
 */
export function writeCopyChecksum(place: GenerationPlace): void {
  const text = checksumText(generationPath(place));
  assert(text !== undefined, "writeCopyChecksum: the checksum was interrupted");
  const file = openSync(checksumPath(place), "w", 0o600);
  try {
    writeSync(file, text);
    fsyncSync(file);
  } finally {
    closeSync(file);
  }
}

/**
 * Reads a whole copy and verifies its checksum. `shouldContinue` is polled between reads.
 * @returns a description of the corruption; undefined if there is none, if no checksum was
 * recorded, or if `shouldContinue` stopped the check.
 * @throws {Error} on a system error other than a disk failure.
 */
export function findCopyDamage(
  place: GenerationPlace,
  shouldContinue = always,
): string | undefined {
  const path = checksumPath(place);
  if (!existsSync(path)) return undefined;
  let recorded: string;
  let found: string | undefined;
  try {
    recorded = readFileSync(path, "utf8");
    if (!PATTERN.test(recorded)) return `${path} is not a valid checksum file`;
    found = checksumText(generationPath(place), shouldContinue);
  } catch (error) {
    if (!isDiskFailure(error)) throw error;
    return `read error: ${error.message}`;
  }
  if (found === undefined || found === recorded) return undefined;
  return `checksum mismatch: ${found.trimEnd()}, expected ${recorded.trimEnd()}`;
}

export function hasCopyChecksum(place: GenerationPlace): boolean {
  return existsSync(checksumPath(place));
}

/** Removes the checksum of a copy that becomes a live file. Call it before the first write. */
export function removeCopyChecksum(place: GenerationPlace): void {
  if (!hasCopyChecksum(place)) return;
  rmSync(checksumPath(place));
  syncFolder(generationFolder(place));
}

function always(): boolean {
  return true;
}

function checksumPath(place: GenerationPlace): string {
  return joinPath(generationFolder(place), NAME);
}

function checksumText(path: string, shouldContinue = always): string | undefined {
  const bytes = new Uint8Array(READ_BYTES);
  const file = openSync(path, "r");
  try {
    let [checksum, sizeBytes] = [0, 0];
    for (let read = readSync(file, bytes); read > 0; read = readSync(file, bytes)) {
      checksum = crc32c(bytes, checksum, 0, read);
      sizeBytes += read;
      if (!shouldContinue()) return undefined;
    }
    return `crc32c ${checksum.toString(16).padStart(8, "0")} ${sizeBytes}\n`;
  } finally {
    closeSync(file);
  }
}
