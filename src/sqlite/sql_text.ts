/**
 * SQL text in the form that SQLite parses: NUL-terminated UTF-8 at a fixed address. A string of
 * many statements is encoded once instead of being copied for each. The text contains no other NUL
 * and is never modified.
 */
import { Buffer } from "node:buffer";
import { assert } from "../base/assert.ts";
import { OperatingError } from "../base/errors.ts";
import { allocate } from "./library.ts";

const encoder = new TextEncoder();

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
    this.bytes = allocate(this.sizeBytes + 1);
    const { written } = encoder.encodeInto(sql, this.bytes);
    assert(written === this.sizeBytes, "SqlText: encoded size differs from the computed size");
    this.address = Deno.UnsafePointer.value(Deno.UnsafePointer.of(this.bytes));
  }
}
