/**
 * Computes the result chain, one of the two hash chains (S3), which triggers the consistency check
 * (V1). It hashes the results of every entry in a form that depends neither on the client's
 * response format nor on whether a client is waiting on this node. Replicas whose chains differ
 * have diverged.
 *
 * Each result appends its kind and content to a buffer, and `close` folds the buffer into the
 * chain.
 */
import { assert } from "../../../base/errors/assert.ts";
import { type EntryChain, nextEntryChain } from "../../../base/checksums/entry_chain.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import { ValueType } from "../../../sqlite/values.ts";

const INITIAL_SIZE_BYTES = 4096;
/** A buffer of this size is folded into the chain before the entry ends. */
const FOLD_SIZE_BYTES = 256 * 1024;
/** A buffer that a long value has grown beyond this size is released afterwards. */
const KEEP_SIZE_BYTES_MAX = 4 * FOLD_SIZE_BYTES;
const LITTLE_ENDIAN = true;
const UTF8 = new TextEncoder();
const KIND = { counters: 1, error: 2, row: 3, end: 4, void: 5, notRun: 6, own: 7 } as const;
const NOTHING: EntryChain = { high: 0, low: 0 };

/** One instance per writer. */
export class ResultDigest {
  #bytes = new Uint8Array(new ArrayBuffer(INITIAL_SIZE_BYTES));
  #view = new DataView(this.#bytes.buffer);
  #at = 0;
  #chain: EntryChain = { high: 0, low: 0 };
  #index = 0;
  #mark = NOTHING;
  #markedAt = 0;
  /** The chain and index of the enclosing entry, saved by `beginNested`. */
  #outer: { readonly chain: EntryChain; readonly index: number } = { chain: NOTHING, index: 0 };

  /** Begins an entry. */
  open(chain: EntryChain, index: number): void {
    this.#chain = chain;
    this.#index = index;
    this.#at = this.#markedAt = 0;
    this.#mark = NOTHING;
    if (this.#bytes.length > KEEP_SIZE_BYTES_MAX) this.#use(INITIAL_SIZE_BYTES);
  }

  /** @returns the chain at this entry. */
  close(): EntryChain {
    return nextEntryChain(this.#chain, {
      index: this.#index,
      term: 0,
      payload: this.#bytes.subarray(0, this.#at),
    });
  }

  /**
   * Starts a nested digest, `own`, that is independent of the entry's position in the log. Nothing
   * may have been added to the entry yet.
   */
  beginNested(): void {
    assert(this.#at === 0, "ResultDigest.beginNested: something was added");
    this.#outer = { chain: this.#chain, index: this.#index };
    this.open(NOTHING, 0);
  }

  /** The digest of what was added since `beginNested`. */
  get own(): EntryChain {
    return this.close();
  }

  /** What `own` would be after `end`, which is all that a COMMIT adds. */
  get ownAfterEnd(): EntryChain {
    this.end();
    const { own } = this;
    this.#at -= 1;
    return own;
  }

  /**
   * Returns a hash of everything added so far. Unlike `own`, it reads only the bytes added since
   * the last call.
   */
  mark(): number {
    const payload = this.#bytes.subarray(this.#markedAt, this.#at);
    // Include the chain, which covers the bytes that were folded since the last call.
    const { high: index, low: term } = this.#chain;
    this.#mark = nextEntryChain(this.#mark, { index: index >>> 0, term: term >>> 0, payload });
    this.#markedAt = this.#at;
    return (this.#mark.high >>> 11) * 2 ** 32 + (this.#mark.low >>> 0);
  }

  /**
   * Ends the nested digest and adds it to the enclosing entry as a single item.
   * @returns the nested digest.
   */
  endNested(): EntryChain {
    const { own } = this;
    const { chain, index } = this.#outer;
    this.open(chain, index);
    this.#reserve(9);
    this.#byte(KIND.own);
    this.#view.setUint32(this.#at, own.low, LITTLE_ENDIAN);
    this.#view.setUint32(this.#at + 4, own.high, LITTLE_ENDIAN);
    this.#at += 8;
    return own;
  }

  /** Adds the result of a statement that returns counters. */
  counters(lastInsertId: number | bigint, rowsAffected: number): void {
    this.#reserve(17);
    this.#byte(KIND.counters);
    this.#integer(lastInsertId);
    this.#view.setFloat64(this.#at, rowsAffected, LITTLE_ENDIAN);
    this.#at += 8;
  }

  /** Adds the error of a failed statement. */
  error(message: string): void {
    this.#text(KIND.error, UTF8.encode(message));
  }

  /** Adds an entry that a decision in the log aborted. */
  aborted(reason: string): void {
    this.#text(KIND.void, UTF8.encode(reason));
  }

  /** Adds an entry that was not run because it was a duplicate or was refused. */
  notRun(answer: string): void {
    this.#text(KIND.notRun, UTF8.encode(answer));
  }

  /** Marks the end of a result with rows. */
  end(): void {
    this.#reserve(1);
    this.#byte(KIND.end);
  }

  /**
   * Adds the statement's current row.
   * @returns the size of its values in bytes.
   */
  row(statement: Statement, columnCount: number): number {
    this.#reserve(1);
    this.#byte(KIND.row);
    let size = 0;
    for (let column = 0; column < columnCount; column++) size += this.#value(statement, column);
    return size;
  }

  #value(statement: Statement, column: number): number {
    const type = statement.columnType(column);
    switch (type) {
      case ValueType.INTEGER:
        this.#reserve(9);
        this.#byte(type);
        this.#integer(statement.columnInteger(column));
        return 8;
      case ValueType.REAL:
        this.#reserve(9);
        this.#byte(type);
        this.#view.setFloat64(this.#at, statement.columnReal(column), LITTLE_ENDIAN);
        this.#at += 8;
        return 8;
      case ValueType.TEXT:
      case ValueType.BLOB: {
        const size = statement.columnSize(column);
        statement.copyColumn(column, this.#space(type, size), 0, size);
        return size;
      }
      default:
        this.#reserve(1);
        this.#byte(type);
        return 1;
    }
  }

  #text(kind: number, content: Uint8Array): void {
    this.#space(kind, content.length).set(content);
  }

  /** Appends a kind and a size. @returns the space for the content. */
  #space(kind: number, size: number): Uint8Array {
    this.#reserve(5 + size);
    this.#byte(kind);
    this.#view.setUint32(this.#at, size, LITTLE_ENDIAN);
    this.#at += 4 + size;
    return this.#bytes.subarray(this.#at - size, this.#at);
  }

  /** Appends a 64-bit integer as eight bytes, without loss of precision. */
  #integer(value: number | bigint): void {
    if (typeof value === "number") this.#view.setFloat64(this.#at, value, LITTLE_ENDIAN);
    else this.#view.setBigInt64(this.#at, value, LITTLE_ENDIAN);
    this.#at += 8;
  }

  #byte(value: number): void {
    this.#bytes[this.#at++] = value;
  }

  #reserve(size: number): void {
    if (this.#at >= FOLD_SIZE_BYTES) {
      this.#chain = this.close();
      this.#at = this.#markedAt = 0;
    }
    if (this.#at + size <= this.#bytes.length) return;
    const written = this.#bytes.subarray(0, this.#at);
    this.#use(Math.max(2 * this.#bytes.length, this.#at + size));
    this.#bytes.set(written);
  }

  #use(size: number): void {
    this.#bytes = new Uint8Array(new ArrayBuffer(size));
    this.#view = new DataView(this.#bytes.buffer);
  }
}
