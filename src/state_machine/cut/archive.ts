/**
 * The file in which several databases travel to another node (D10). It is a series of parts, each a line
 * of 64 bytes, `dust-part-1 NAME SIZE`, and then a file. It stays valid without its first parts.
 *
 * Packing and unpacking delete what they have read, so they need spare space only for the largest part.
 */
import { closeSync, ftruncateSync, openSync, readSync, rmSync, writeSync } from "node:fs";
import { assert, assertDefined } from "../../base/assert.ts";
import { crc32c } from "../../base/crc32c.ts";
import type { SkipPoint } from "../../node/ports.ts";
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import { joinPath } from "../../os/files/file_system.ts";

const HEAD_BYTES = 64;
const HEAD = /^dust-part-1 (\w[\w.-]*) (\d+) *\n$/;
const PIECE_BYTES = 1024 * 1024;

interface Part {
  readonly name: string;
  /** Of its content. */
  readonly offset: number;
  readonly sizeBytes: number;
}

/** The end of a part, and the CRC-32C up to there. */
export type PartEnd = Omit<SkipPoint, "index">;

/** Moves files of `folder` into a new archive, which is not synced. */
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
  return names.map((name) => {
    const from = joinPath(folder, name);
    using file = opened(from, "r");
    const sizeBytes = fileBytes(from);
    append(
      new TextEncoder().encode(`${`dust-part-1 ${name} ${sizeBytes}`.padEnd(HEAD_BYTES - 1)}\n`),
    );
    piecesOf(file.descriptor, { name, offset: 0, sizeBytes }, buffer).forEach(append);
    rmSync(from);
    return { offset, checksum };
  });
}

export function isArchive(path: string): boolean {
  using file = opened(path, "r");
  return partAt(file.descriptor, 0) !== undefined;
}

/** Moves the parts into `folder`, without syncing them. */
export function unpackArchive(path: string, folder: string): void {
  using archive = opened(path, "r+");
  const buffer = new Uint8Array(PIECE_BYTES);
  const parts: Part[] = [];
  for (let offset = 0, end = fileBytes(path); offset < end;) {
    const part = assertDefined(partAt(archive.descriptor, offset), "unpackArchive: invalid part");
    parts.push(part);
    offset = part.offset + part.sizeBytes;
  }
  for (const part of parts.reverse()) {
    using file = opened(joinPath(folder, part.name), "w");
    for (const piece of piecesOf(archive.descriptor, part, buffer)) {
      writeAll(file.descriptor, piece);
    }
    ftruncateSync(archive.descriptor, part.offset - HEAD_BYTES);
  }
  rmSync(path);
}

function partAt(descriptor: number, offset: number): Part | undefined {
  const head = new Uint8Array(HEAD_BYTES);
  readSync(descriptor, head, 0, HEAD_BYTES, offset);
  const [, name, size] = HEAD.exec(new TextDecoder().decode(head)) ?? [];
  return name === undefined
    ? undefined
    : { name, offset: offset + HEAD_BYTES, sizeBytes: Number(size) };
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
