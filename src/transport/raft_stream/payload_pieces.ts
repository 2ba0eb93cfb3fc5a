/**
 * Splits the payloads of a large append into pieces and reassembles them, in order. No piece
 * exceeds PIECE_BYTES, so other traffic never waits long behind one, and neither side allocates a
 * single buffer for all payloads.
 */
import { countGarbage } from "../../base/os/deno_workarounds/deno_buffer_garbage.ts";
import { PIECE_BYTES } from "../limits.ts";
import type { TalkMessage } from "./packet_writer.ts";
import { WireError } from "./wire_error.ts";

/**
 * Splits payloads into pieces of PIECE_BYTES; the last may be shorter. A piece that lies within one
 * payload is a view of it.
 */
export function* splitPayloads(payloads: readonly Uint8Array[]): Generator<Uint8Array> {
  let parts: Uint8Array[] = [];
  let size = 0;
  for (const payload of payloads) {
    for (let at = 0; at < payload.length;) {
      const end = Math.min(payload.length, at + PIECE_BYTES - size);
      parts.push(payload.subarray(at, end));
      size += end - at;
      at = end;
      if (size < PIECE_BYTES) continue;
      yield join(parts, size);
      parts = [];
      size = 0;
    }
  }
  if (size > 0) yield join(parts, size);
}

function join(parts: readonly Uint8Array[], size: number): Uint8Array {
  const [only] = parts;
  if (only !== undefined && parts.length === 1) return only;
  const joined = new Uint8Array(size);
  let at = 0;
  for (const part of parts) {
    joined.set(part, at);
    at += part.length;
  }
  return joined;
}

/** Reassembles the payloads that one message announced. */
export class DetachedPayloads {
  readonly message: TalkMessage;
  /** Every announced payload, filled up to `#place` and `#filled`. */
  readonly payloads: readonly Uint8Array[];
  #place = 0;
  #filled = 0;

  constructor(message: TalkMessage, payloads: readonly Uint8Array[]) {
    this.message = message;
    this.payloads = payloads;
    this.#skipFull();
  }

  /** Whether all payloads have been received. */
  get isComplete(): boolean {
    return this.#place === this.payloads.length;
  }

  /** Copies the next piece into place. @throws {WireError} if it exceeds the announced size. */
  add(piece: Uint8Array): void {
    for (let at = 0; at < piece.length;) {
      const payload = this.payloads[this.#place];
      if (payload === undefined) throw new WireError("Payload is longer than announced");
      const end = Math.min(piece.length, at + payload.length - this.#filled);
      payload.set(piece.subarray(at, end), this.#filled);
      this.#filled += end - at;
      at = end;
      this.#skipFull();
    }
    countGarbage(piece.length);
  }

  #skipFull(): void {
    while (!this.isComplete && this.#filled === this.payloads[this.#place]?.length) {
      this.#place += 1;
      this.#filled = 0;
    }
  }
}
