/**
 * A reusable buffer for passing text and bytes into and out of SQLite.
 * Its memory never moves during a call, but the buffer may be replaced between calls. It belongs to
 * one `Library`, and so to one thread. Its content is valid only until the next use.
 */
import { Buffer } from "node:buffer";
import { SCRATCH_SIZE_BYTES_MAX } from "./limits.ts";

const INITIAL_SIZE_BYTES = 64 * 1024;

const encoder = new TextEncoder();

export class Scratch {
  bytes: Uint8Array<ArrayBuffer> = new Uint8Array(new ArrayBuffer(INITIAL_SIZE_BYTES));
  #buffer: Buffer<ArrayBuffer> = Buffer.from(this.bytes.buffer);

  /** Ensures a capacity of `sizeBytes`. The content may be lost. */
  reserve(sizeBytes: number): Uint8Array<ArrayBuffer> {
    const size = this.bytes.length;
    if (sizeBytes > size || (size > SCRATCH_SIZE_BYTES_MAX && sizeBytes <= INITIAL_SIZE_BYTES)) {
      this.#replace(Math.max(sizeBytes, INITIAL_SIZE_BYTES));
    }
    return this.bytes;
  }

  /** Writes `text` as UTF-8 from offset 0. @returns its size in bytes. */
  encode(text: string): number {
    // Three bytes at most for each UTF-16 unit: a surrogate pair, two units, takes four.
    const bytes = this.reserve(text.length * 3);
    return encoder.encodeInto(text, bytes).written;
  }

  /** Decodes the first `sizeBytes` bytes. Invalid UTF-8 becomes U+FFFD. */
  decode(sizeBytes: number): string {
    return this.#buffer.toString("utf8", 0, sizeBytes);
  }

  #replace(sizeBytes: number): void {
    this.bytes = new Uint8Array(new ArrayBuffer(sizeBytes));
    this.#buffer = Buffer.from(this.bytes.buffer);
  }
}
