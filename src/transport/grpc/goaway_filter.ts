/**
 * Removes HTTP/2 GOAWAY frames from client traffic before Deno sees them.
 *
 * Defect (Deno 2.9.6, denoland/deno#36788): a GOAWAY occasionally crashes the process that receives
 * it. Ordinary gRPC clients send one, for example a health probe after each check. The server does
 * not need the frame: the client closes the connection once it has its responses.
 *
 * Remove this file when Dust requires a Deno version that has the fix.
 */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";

/** Size of the client's connection preface. */
const PREFACE_BYTES = 24;

/**
 * A frame header: 24 bits of payload length, then type, flags and stream id (RFC 9113, section
 * 4.1).
 */
const HEAD_BYTES = 9;
const TYPE_AT = 3;
const GOAWAY = 7;

const NOTHING = Buffer.alloc(0);

/** Filters the bytes of one connection, however they are split into chunks. */
export class GoawayFilter {
  /** Bytes remaining in the current frame or in the preface. */
  #bytesLeft = PREFACE_BYTES;
  #isGoaway = false;
  /** An incomplete frame header, held back until the rest arrives. */
  #held = NOTHING;

  /** Returns the bytes to deliver to the server, as a view of `bytes` where possible. */
  take(bytes: Buffer): Buffer {
    const all = this.#held.length === 0 ? bytes : Buffer.concat([this.#held, bytes]);
    const kept: Buffer[] = [];
    let from = 0;
    let at = 0;
    while (at < all.length) {
      if (this.#bytesLeft === 0) {
        if (all.length - at < HEAD_BYTES) break;
        this.#bytesLeft = HEAD_BYTES + all.readUIntBE(at, TYPE_AT);
        this.#isGoaway = all[at + TYPE_AT] === GOAWAY;
        if (this.#isGoaway) kept.push(all.subarray(from, at));
      }
      const count = Math.min(this.#bytesLeft, all.length - at);
      this.#bytesLeft -= count;
      at += count;
      if (this.#isGoaway) from = at;
    }
    this.#held = at === all.length ? NOTHING : Buffer.from(all.subarray(at));
    const last = all.subarray(from, at);
    return kept.length === 0 ? last : Buffer.concat([...kept, last]);
  }
}

/** Installs the filter on `socket`, from which nothing may have been read yet. */
export function installGoawayFilter(socket: Socket): void {
  const filter = new GoawayFilter();
  const push = socket.push.bind(socket);
  socket.push = (bytes: Buffer | null): boolean => push(bytes === null ? null : filter.take(bytes));
}
