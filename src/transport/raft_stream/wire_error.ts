/** A protocol violation, caused by a bug in the peer or by corruption in transit. */

/** It closes only its stream, and is never shown to clients. */
export class WireError extends Error {
  override readonly name = "WireError";
}
