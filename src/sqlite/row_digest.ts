/**
 * A 128-bit digest of rows, computed in C by the pinned library (build/digest.c) from the order,
 * types and bit patterns of the values. It depends on byte order, which is the same on all
 * processors that Dust runs on.
 */
import { assert } from "../base/errors/assert.ts";
import { allocate, type Library } from "./library.ts";
import type { Statement } from "./statement.ts";

/** Size of the zero-initialized state of `dust_digest_rows`: two accumulators and two counters. */
const DIGEST_STATE_BYTES = 32;

/** Size of the digest, which `dust_digest_end` leaves at the start of the state. */
const DIGEST_BYTES = 16;

/** Whether the library supports `RowDigest`. */
export function hasRowDigest(library: Library): boolean {
  return library.isPinned && library.symbols.dust_digest_rows !== null;
}

export class RowDigest {
  readonly #library: Library;
  readonly #state = allocate(DIGEST_STATE_BYTES);

  /** `library` must satisfy `hasRowDigest`. */
  constructor(library: Library) {
    assert(hasRowDigest(library), "RowDigest: not in this library");
    this.#library = library;
  }

  /**
   * Hashes rows from the statement's current position, up to about `sizeBytes` of values.
   * @returns whether there may be more rows. @throws {SqliteError} as `Statement.step`.
   */
  add(statement: Statement, sizeBytes: number): boolean {
    return statement.digestRows(this.#state, sizeBytes);
  }

  /** The size of the values that the last `add` has hashed. */
  get addedBytes(): number {
    return Number(new BigUint64Array(this.#state.buffer)[3]);
  }

  /** Returns the digest as 32 hex digits. No rows may be added afterward. */
  end(): string {
    this.#library.symbols.dust_digest_end?.(this.#state);
    return this.#state.subarray(0, DIGEST_BYTES).toHex();
  }
}
