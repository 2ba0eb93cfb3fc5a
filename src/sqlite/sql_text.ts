/**
 * SQL text in the form that SQLite parses: NUL-terminated UTF-8 at a fixed address. A string of
 * many statements is encoded once instead of being copied for each. The text contains no other NUL
 * and is never modified.
 */
import { Buffer } from "node:buffer";
import { assert } from "../base/errors/assert.ts";
import { OperatingError } from "../base/errors/errors.ts";
import { allocate } from "./library.ts";

/** Short texts share buffers, because allocating one takes longer than SQLite needs to parse them. */
const SHARED_BYTES_MAX = 2 * 1024;
const SLAB_BYTES = 32 * 1024;

const encoder = new TextEncoder();

class Space {
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly address: bigint;
  freeBytes: number;

  constructor(sizeBytes: number) {
    this.bytes = allocate(sizeBytes);
    this.address = Deno.UnsafePointer.value(Deno.UnsafePointer.of(this.bytes));
    this.freeBytes = sizeBytes;
  }
}

let shared: Space | undefined;

export class SqlText {
  /** The text and one NUL; must stay referenced while `address` is in use. */
  readonly bytes: Uint8Array<ArrayBuffer>;
  /** Size without the NUL. */
  readonly sizeBytes: number;
  /** Where `bytes` begin. */
  readonly address: bigint;

  /** @throws {OperatingError} `bad_request` for a NUL: SQLite would ignore the rest (fault S11). */
  constructor(sql: string) {
    const nul = sql.indexOf("\0");
    if (nul >= 0) {
      const at = Buffer.byteLength(sql.slice(0, nul));
      throw new OperatingError("bad_request", `Cannot prepare SQL: it holds NUL at byte ${at}`);
    }
    this.sizeBytes = Buffer.byteLength(sql);
    const size = this.sizeBytes + 1;
    if (size <= SHARED_BYTES_MAX && size > (shared?.freeBytes ?? 0)) shared = undefined;
    const space = size <= SHARED_BYTES_MAX ? shared ??= new Space(SLAB_BYTES) : new Space(size);
    const from = space.bytes.length - space.freeBytes;
    space.freeBytes -= size;
    this.bytes = space.bytes.subarray(from, from + size);
    this.address = space.address + BigInt(from);
    const { written } = encoder.encodeInto(sql, this.bytes);
    assert(written === this.sizeBytes, "SqlText: encoded size differs from the computed size");
  }
}
