/** The page checksums (S7) of a file that no connection of this process has open (S1). */
import { closeSync, openSync, readSync, writeSync } from "node:fs";
import type { Library } from "../../../sqlite/library.ts";
import {
  freeLeaves,
  HEADER_BYTES,
  isInWalMode,
  isMarked,
  PageVerifier,
  removeMark,
} from "../../../sqlite/page_checksums.ts";

const PIECE_BYTES = 1024 * 1024;

export function fileHasChecksums(library: Library, path: string): boolean {
  return withFile(path, "r", (file) => isMarked(library, readHeader(file)));
}

/** A file without checksums passes unread. @throws {SqliteError} at the first damaged page. */
export function verifyPages(
  library: Library,
  path: string,
  mayDiffer?: (page: number) => boolean,
): void {
  if (!fileHasChecksums(library, path)) return;
  const [verifier, bytes] = [new PageVerifier(library, mayDiffer), new Uint8Array(PIECE_BYTES)];
  withFile(path, "r", (file) => {
    for (let count = readSync(file, bytes); count > 0; count = readSync(file, bytes)) {
      verifier.add(bytes.subarray(0, count));
    }
  });
  verifier.end();
}

/**
 * For a file from outside. Its checksums are verified if no other SQLite can have changed it, and
 * otherwise turned off. So they are if only free pages differ: SQLite does not restore those in a rollback.
 * @throws {SqliteError} at the first damaged page.
 */
export function adoptChecksums(library: Library, path: string): void {
  if (withFile(path, "r", (file) => isInWalMode(readHeader(file)))) {
    return dropChecksums(library, path);
  }
  let free: ReadonlySet<number> | undefined;
  verifyPages(library, path, (page) => (free ??= freeLeavesOf(path)).has(page));
  if (free !== undefined) dropChecksums(library, path);
}

function freeLeavesOf(path: string): ReadonlySet<number> {
  return withFile(path, "r", (file) =>
    freeLeaves((position, length) => {
      const bytes = new Uint8Array(length);
      readSync(file, bytes, 0, length, position);
      return bytes;
    }));
}

export function dropChecksums(library: Library, path: string): void {
  withFile(path, "r+", (file) => {
    const header = readHeader(file);
    if (!isMarked(library, header)) return;
    removeMark(header);
    writeSync(file, header, 0, header.length, 0);
  });
}

function readHeader(file: number): Uint8Array {
  const header = new Uint8Array(HEADER_BYTES);
  return header.subarray(0, readSync(file, header, 0, HEADER_BYTES, 0));
}

function withFile<Result>(path: string, flags: string, work: (file: number) => Result): Result {
  const file = openSync(path, flags);
  try {
    return work(file);
  } finally {
    closeSync(file);
  }
}
