/**
 * Keeps from the runtime that a client says goodbye. In Deno 2.9.6 a GOAWAY of HTTP/2 now and then ends the whole process
 * of who receives it (denoland/deno#36788), and ordinary gRPC clients send one, such as a probe behind each question. A
 * server does not need it: the client closes the connection once it has its answers.
 */
import { Buffer } from "node:buffer";
import type { Socket } from "node:net";

/** What a client says first. */
const PREFACE_BYTES = 24;

/** Of a frame: 24 bits for the length of what follows, then its type, flags and stream (RFC 9113, section 4.1). */
const HEAD_BYTES = 9;
const TYPE_AT = 3;
const GOAWAY = 7;

const NOTHING = Buffer.alloc(0);

/** Leaves the GOAWAY frames out of what a client sends, however it is cut. One per connection. */
export class GoodbyeFilter {
  /** Of the present frame, or of the preface. */
  #bytesLeft = PREFACE_BYTES;
  #isGoodbye = false;
  /** The beginning of a frame's head. */
  #held = NOTHING;

  /** What the server is to get; a view of `bytes` where it can be. */
  take(bytes: Buffer): Buffer {
    const all = this.#held.length === 0 ? bytes : Buffer.concat([this.#held, bytes]);
    const kept: Buffer[] = [];
    let from = 0;
    let at = 0;
    while (at < all.length) {
      if (this.#bytesLeft === 0) {
        if (all.length - at < HEAD_BYTES) break;
        this.#bytesLeft = HEAD_BYTES + all.readUIntBE(at, TYPE_AT);
        this.#isGoodbye = all[at + TYPE_AT] === GOAWAY;
        if (this.#isGoodbye) kept.push(all.subarray(from, at));
      }
      const count = Math.min(this.#bytesLeft, all.length - at);
      this.#bytesLeft -= count;
      at += count;
      if (this.#isGoodbye) from = at;
    }
    this.#held = at === all.length ? NOTHING : Buffer.from(all.subarray(at));
    const last = all.subarray(from, at);
    return kept.length === 0 ? last : Buffer.concat([...kept, last]);
  }
}

/** Puts a filter before whoever reads from `socket`, from which nothing was read yet. */
export function hideGoodbyes(socket: Socket): void {
  const filter = new GoodbyeFilter();
  const push = socket.push.bind(socket);
  socket.push = (bytes: Buffer | null): boolean => push(bytes === null ? null : filter.take(bytes));
}
