/**
 * Sizes of files, the room that is left for them, and files that hold room. For threads that load as little as they can:
 * Node's file system, which has the same, costs each of them 2 MB. No file of SQLite's is opened (rule S1).
 */
import { openCLibrary } from "../deno_c_library.ts";

const SYMBOLS = { statvfs: { parameters: ["buffer", "buffer"], result: "i32" } } as const;

/** `struct statvfs` on 64-bit Linux: so many words, and which of them are counts. All are in fragments. */
const WORDS = 14;
const FRAGMENT_BYTES = 1;
const TOTAL = 2;
const AVAILABLE = 4;

/** What a file system has. */
export interface FileSystemSpace {
  /** Bytes that may still be written. */
  readonly freeBytes: number;
  /** 0 where it does not say. */
  readonly totalBytes: number;
}

const ZEROS_BYTES = 1024 * 1024;

const library = Deno.build.os === "linux" ? openCLibrary(SYMBOLS) : undefined;
const facts = new BigUint64Array(WORDS);

/** Size of a file in bytes, 0 when there is none. */
export function fileBytes(path: string): number {
  try {
    return Deno.statSync(path).size;
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return 0;
    throw error;
  }
}

/** Asks the file system that holds a folder. @throws {Error} of the system; ENOENT when there is no such folder. */
export function spaceOf(folder: string): FileSystemSpace {
  if (library === undefined) return spaceByNode(folder);
  const code = library.symbols.statvfs(new TextEncoder().encode(`${folder}\0`), facts);
  if (code !== 0) {
    // Says why.
    Deno.statSync(folder);
    throw new Error(`Cannot read the free space of ${folder}`);
  }
  const bytes = (word: number): number => Number(facts[word]) * Number(facts[FRAGMENT_BYTES]);
  return { freeBytes: bytes(AVAILABLE), totalBytes: bytes(TOTAL) };
}

/** Bytes that may still be written to the file system that holds a folder. */
export function freeBytesOf(folder: string): number {
  return spaceOf(folder).freeBytes;
}

function spaceByNode(folder: string): FileSystemSpace {
  const { bavail, blocks, bsize } = process.getBuiltinModule("node:fs").statfsSync(folder);
  return { freeBytes: bavail * bsize, totalBytes: blocks * bsize };
}

/** Has a file take so much room, whatever it was. @throws {Error} of the system; a part of it may be there then. */
export function holdRoom(path: string, sizeBytes: number): void {
  using file = Deno.openSync(path, { write: true, create: true, truncate: true, mode: 0o600 });
  const zeros = new Uint8Array(ZEROS_BYTES);
  for (let size = 0; size < sizeBytes; size += file.writeSync(zeros));
}
