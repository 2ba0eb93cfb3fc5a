/**
 * The tar file (ustar) in which several databases travel to another node (D10) or into a backup. It stays
 * valid without its first parts. In a backup, each part has a checksum (tar_header.ts).
 *
 * Packing and unpacking delete what they have read, so they need spare space only for the largest part.
 */
import { closeSync, ftruncateSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { assert } from "../../../base/errors/assert.ts";
import { crc32c } from "../../../base/checksums/crc32c.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { DEFAULT_NAME } from "../../../base/names/named_database.ts";
import { isArchiveHead } from "../../../command/parsing/file_head.ts";
import type { SkipPoint } from "../../../node/ports/snapshots.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import {
  BLOCK_BYTES,
  CATALOG_PART,
  decodeHeader,
  encodeHeader,
  type PartName,
  type TarHeader,
} from "./tar_header.ts";

const PIECE_BYTES = 1024 * 1024;

interface Part extends TarHeader {
  /** Of its content. */
  readonly offset: number;
}

/** The end of a part, and the CRC-32C up to there. */
export type PartEnd = Omit<SkipPoint, "index">;

/** Moves files of `folder` into a new backup, which is not synced. */
export function packArchive(path: string, folder: string, names: readonly PartName[]): void {
  using archive = opened(path, "w");
  const buffer = new Uint8Array(PIECE_BYTES);
  for (const name of names) {
    for (const piece of takePart(folder, name, { buffer, hasCrc: true })) {
      writeAll(archive.descriptor, piece);
    }
  }
  writeAll(archive.descriptor, new Uint8Array(2 * BLOCK_BYTES));
}

/** Like `packArchive`, for another node. A transfer has one checksum for all parts. */
export function packTransfer(
  path: string,
  folder: string,
  names: readonly PartName[],
): readonly PartEnd[] {
  using archive = opened(path, "w");
  const buffer = new Uint8Array(PIECE_BYTES);
  let [offset, checksum] = [0, 0];
  const ends = names.map((name) => {
    for (const piece of takePart(folder, name, { buffer, hasCrc: false })) {
      writeAll(archive.descriptor, piece);
      offset += piece.length;
      checksum = crc32c(piece, checksum);
    }
    return { offset, checksum };
  });
  writeAll(archive.descriptor, new Uint8Array(2 * BLOCK_BYTES));
  return ends;
}

export function isArchive(path: string): boolean {
  using file = opened(path, "r");
  return isArchiveHead(blockAt(file.descriptor, 0));
}

/** Reads the whole archive. @returns the parts that fail their checksums. @throws as `listParts`. */
export function findDamagedParts(path: string): readonly Part[] {
  using archive = opened(path, "r");
  const buffer = new Uint8Array(PIECE_BYTES);
  return listParts(path).filter((part) =>
    part.crc !== undefined && part.crc !== crcOf(piecesOf(archive.descriptor, part, buffer))
  );
}

export function damagedPartError({ name, database = DEFAULT_NAME }: PartName): OperatingError {
  const subject = name === CATALOG_PART ? "its catalog" : `the database ${database}`;
  return new OperatingError("bad_request", `${subject}: it is corrupt, and fails its checksum`);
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
    (part = partOf(blockAt(archive.descriptor, offset), offset));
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
  const header = encodeHeader({ ...last, sizeBytes: bytes.length, crc: crc32c(bytes) });
  for (const piece of [header, bytes, end]) writeAll(archive.descriptor, piece);
}

/**
 * Reads an archive in one pass. Content that the caller has not read is skipped, and not checked.
 * @throws {OperatingError} `bad_request` unless the archive is complete, and at the end of damaged content.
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
    const part = partOf(head, start);
    if (part !== undefined) {
      yield { ...part, content: checked(part, readTo(part.offset + part.sizeBytes)) };
    }
    for await (const _ of readTo(start + BLOCK_BYTES + padded(part?.sizeBytes ?? BLOCK_BYTES)));
    if (part === undefined) break;
  }
  if (await hasMore()) throw truncated();
}

async function* checked(
  part: Part,
  content: AsyncIterable<Uint8Array>,
): AsyncGenerator<Uint8Array> {
  let crc = 0;
  for await (const piece of content) {
    crc = crc32c(piece, crc);
    yield piece;
  }
  if (crc !== (part.crc ?? crc)) throw damagedPartError(part);
}

function truncated(): OperatingError {
  return new OperatingError("bad_request", "the archive of databases is truncated or was altered");
}

function padded(sizeBytes: number): number {
  return Math.ceil(sizeBytes / BLOCK_BYTES) * BLOCK_BYTES;
}

/** Yields the header, content and padding of a file in `folder`, and then deletes the file. */
function* takePart(
  folder: string,
  part: PartName,
  { buffer, hasCrc }: { readonly buffer: Uint8Array; readonly hasCrc: boolean },
): Generator<Uint8Array> {
  const path = joinPath(folder, part.name);
  using file = opened(path, "r");
  const sizeBytes = fileBytes(path);
  const content = (): Generator<Uint8Array> =>
    piecesOf(file.descriptor, { offset: 0, sizeBytes }, buffer);
  yield encodeHeader({ ...part, sizeBytes, crc: hasCrc ? crcOf(content()) : undefined });
  yield* content();
  yield new Uint8Array(padded(sizeBytes) - sizeBytes);
  rmSync(path);
}

function crcOf(pieces: Generator<Uint8Array>): number {
  return pieces.reduce((crc, piece) => crc32c(piece, crc), 0);
}

function blockAt(descriptor: number, offset: number): Uint8Array {
  const block = new Uint8Array(BLOCK_BYTES);
  readSync(descriptor, block, 0, BLOCK_BYTES, offset);
  return block;
}

function partOf(block: Uint8Array, offset: number): Part | undefined {
  const header = decodeHeader(block);
  return header && { ...header, offset: offset + BLOCK_BYTES };
}

function* piecesOf(
  descriptor: number,
  { offset, sizeBytes }: Pick<Part, "offset" | "sizeBytes">,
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
