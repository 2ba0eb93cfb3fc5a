/**
 * The tar file (ustar) in which several databases travel to another node (D10) or into a backup. It stays
 * valid without its first parts.
 *
 * Packing and unpacking delete what they have read, so they need spare space only for the largest part.
 */
import { closeSync, ftruncateSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { assert } from "../../base/assert.ts";
import { crc32c } from "../../base/crc32c.ts";
import { OperatingError } from "../../base/errors.ts";
import { ARCHIVE_FOLDER } from "../../command/parsing/file_head.ts";
import type { SkipPoint } from "../../node/ports.ts";
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import { joinPath } from "../../os/files/file_system.ts";

/** The last part. */
export const CATALOG_PART = "catalog";

const BLOCK_BYTES = 512;
/** Offsets in the block before each part. */
const FIELD = { mode: 100, size: 124, time: 136, checksum: 148, type: 156, magic: 257 } as const;
/** A larger size is a binary number, as in GNU tar. */
const OCTAL_SIZE_END = 8 ** 11;
const NAME = new RegExp(`^${ARCHIVE_FOLDER}(?:([\\w-]+)/)?(\\w[\\w.-]*)\0`);
const PIECE_BYTES = 1024 * 1024;

interface Part {
  readonly name: string;
  /** Its folder, which has the name of its database; undefined for the default one and the catalog. */
  readonly database?: string | undefined;
  /** Of its content. */
  readonly offset: number;
  readonly sizeBytes: number;
}

/** The end of a part, and the CRC-32C up to there. */
export type PartEnd = Omit<SkipPoint, "index">;

/** Moves files of `folder` into a new archive, which is not synced. A name may add a folder in the archive. */
export function packArchive(
  path: string,
  folder: string,
  names: readonly string[],
): readonly PartEnd[] {
  using archive = opened(path, "w");
  const buffer = new Uint8Array(PIECE_BYTES);
  let [offset, checksum] = [0, 0];
  const append = (bytes: Uint8Array): void => {
    writeAll(archive.descriptor, bytes);
    offset += bytes.length;
    checksum = crc32c(bytes, checksum);
  };
  const ends = names.map((name) => {
    const from = joinPath(folder, name.slice(name.indexOf("/") + 1));
    using file = opened(from, "r");
    const sizeBytes = fileBytes(from);
    append(headOf(name, sizeBytes));
    piecesOf(file.descriptor, { name, offset: 0, sizeBytes }, buffer).forEach(append);
    append(new Uint8Array(padded(sizeBytes) - sizeBytes));
    rmSync(from);
    return { offset, checksum };
  });
  append(new Uint8Array(2 * BLOCK_BYTES));
  return ends;
}

export function isArchive(path: string): boolean {
  using file = opened(path, "r");
  return partAt(file.descriptor, 0) !== undefined;
}

/** Moves the parts into `folder`, without syncing them. */
export function unpackArchive(path: string, folder: string): void {
  using archive = opened(path, "r+");
  const buffer = new Uint8Array(PIECE_BYTES);
  for (const part of listParts(path).toReversed()) {
    using file = opened(joinPath(folder, part.name), "w");
    for (const piece of piecesOf(archive.descriptor, part, buffer)) {
      writeAll(file.descriptor, piece);
    }
    ftruncateSync(archive.descriptor, part.offset - BLOCK_BYTES);
  }
  rmSync(path);
}

/** @throws {OperatingError} `bad_request` unless the archive is complete. */
export function listParts(path: string): readonly Part[] {
  using archive = opened(path, "r");
  const parts: Part[] = [];
  let offset = 0;
  for (
    let part;
    (part = partAt(archive.descriptor, offset));
    offset = part.offset + padded(part.sizeBytes)
  ) parts.push(part);
  if (offset + 2 * BLOCK_BYTES !== fileBytes(path)) throw truncated();
  return parts;
}

/** For a part that fits in memory. */
export function readPart(path: string, part: Part): Uint8Array {
  using archive = opened(path, "r");
  const bytes = new Uint8Array(part.sizeBytes);
  let at = 0;
  for (const piece of piecesOf(archive.descriptor, part, new Uint8Array(PIECE_BYTES))) {
    bytes.set(piece, at);
    at += piece.length;
  }
  return bytes;
}

export function replaceLastPart(path: string, last: Part, bytes: Uint8Array): void {
  using archive = opened(path, "a");
  ftruncateSync(archive.descriptor, last.offset - BLOCK_BYTES);
  const end = new Uint8Array(padded(bytes.length) - bytes.length + 2 * BLOCK_BYTES);
  for (const piece of [headOf(last.name, bytes.length), bytes, end]) {
    writeAll(archive.descriptor, piece);
  }
}

/**
 * Reads an archive in one pass. Content that the caller has not read is skipped.
 * @throws {OperatingError} `bad_request` unless the archive is complete.
 */
export async function* streamParts(
  archive: AsyncIterator<Uint8Array>,
): AsyncGenerator<Part & { readonly content: AsyncIterable<Uint8Array> }> {
  let rest: Uint8Array = new Uint8Array(0);
  let offset = 0;
  const hasMore = async (): Promise<boolean> => {
    while (rest.length === 0) {
      const { done, value } = await archive.next();
      if (done === true) return false;
      rest = value;
    }
    return true;
  };
  async function* readTo(end: number): AsyncGenerator<Uint8Array> {
    while (offset < end) {
      if (!await hasMore()) throw truncated();
      const piece = rest.subarray(0, end - offset);
      [rest, offset] = [rest.subarray(piece.length), offset + piece.length];
      yield piece;
    }
  }
  for (;;) {
    const [start, head] = [offset, new Uint8Array(BLOCK_BYTES)];
    for await (const piece of readTo(start + BLOCK_BYTES)) {
      head.set(piece, offset - piece.length - start);
    }
    const part = parseHead(head, start);
    if (part !== undefined) yield { ...part, content: readTo(part.offset + part.sizeBytes) };
    for await (const _ of readTo(start + BLOCK_BYTES + padded(part?.sizeBytes ?? BLOCK_BYTES)));
    if (part === undefined) break;
  }
  if (await hasMore()) throw truncated();
}

function truncated(): OperatingError {
  return new OperatingError("bad_request", "the archive of databases is truncated or was altered");
}

function padded(sizeBytes: number): number {
  return Math.ceil(sizeBytes / BLOCK_BYTES) * BLOCK_BYTES;
}

function headOf(name: string, sizeBytes: number): Uint8Array {
  const head = new Uint8Array(BLOCK_BYTES);
  const put = (at: number, text: string): void => head.set(new TextEncoder().encode(text), at);
  put(0, ARCHIVE_FOLDER + name);
  put(FIELD.mode, "0000600");
  if (sizeBytes < OCTAL_SIZE_END) put(FIELD.size, sizeBytes.toString(8).padStart(11, "0"));
  else {
    head[FIELD.size] = 0x80;
    new DataView(head.buffer).setBigUint64(FIELD.size + 4, BigInt(sizeBytes));
  }
  put(FIELD.time, "1");
  put(FIELD.checksum, " ".repeat(8));
  put(FIELD.type, "0");
  put(FIELD.magic, "ustar\x0000");
  put(FIELD.checksum, `${head.reduce((sum, byte) => sum + byte).toString(8).padStart(6, "0")}\0`);
  return head;
}

function partAt(descriptor: number, offset: number): Part | undefined {
  const head = new Uint8Array(BLOCK_BYTES);
  readSync(descriptor, head, 0, BLOCK_BYTES, offset);
  return parseHead(head, offset);
}

function parseHead(head: Uint8Array, offset: number): Part | undefined {
  const text = new TextDecoder("latin1").decode(head);
  const [, database, name] = NAME.exec(text) ?? [];
  const sizeBytes = head[FIELD.size] === 0x80
    ? Number(new DataView(head.buffer).getBigUint64(FIELD.size + 4))
    : parseInt(text.slice(FIELD.size), 8);
  return name !== undefined && sizeBytes >= 0
    ? { name, database, offset: offset + BLOCK_BYTES, sizeBytes }
    : undefined;
}

function* piecesOf(
  descriptor: number,
  { offset, sizeBytes }: Part,
  buffer: Uint8Array,
): Generator<Uint8Array> {
  for (let done = 0; done < sizeBytes;) {
    const count = readSync(
      descriptor,
      buffer,
      0,
      Math.min(buffer.length, sizeBytes - done),
      offset + done,
    );
    assert(count > 0, "archive: a part is incomplete");
    done += count;
    yield buffer.subarray(0, count);
  }
}

function writeAll(descriptor: number, bytes: Uint8Array): void {
  for (let done = 0; done < bytes.length;) done += writeSync(descriptor, bytes.subarray(done));
}

function opened(path: string, flags: string): Disposable & { readonly descriptor: number } {
  const descriptor = openSync(path, flags, 0o600);
  return { descriptor, [Symbol.dispose]: () => closeSync(descriptor) };
}
