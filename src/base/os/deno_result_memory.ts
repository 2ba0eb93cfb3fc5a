/**
 * Keeps long results that are held as strings from filling the memory of a small node. They are copied
 * several times on their way to the client, and V8 does not know at which size the kernel kills the process.
 */
import { memoryBytesMax, writeResultBytesMax } from "./deno_memory.ts";
import { collectAllGarbage } from "./deno_workarounds/deno_buffer_garbage.ts";

/** Results up to this length always have room, and V8 collects them in time. */
const UNCHECKED_LENGTH_MAX = 1024 * 1024;

/** The copies of a character until it is sent. One letter beyond Latin-1 doubles the size of each. */
const BYTES_PER_CHARACTER = 6;

let countedLength = 0;
/** The length of this thread's `HeldResults`. */
let heldLength = 0;
let bytesMax: number | undefined;

/** Reports results that have passed through this thread. Their copies survive minor collections. */
export function countResults(length: number): void {
  if (length <= UNCHECKED_LENGTH_MAX) return;
  countedLength += length;
  if (countedLength < writeResultBytesMax() / 2) return;
  countedLength = 0;
  collectAllGarbage();
}

/** Whether the process has enough free memory now to send results of this length, besides the held ones. */
export function hasRoomForResults(length: number): boolean {
  if (length <= UNCHECKED_LENGTH_MAX) return true;
  const fits = (): boolean =>
    Deno.memoryUsage().rss + (heldLength + length) * BYTES_PER_CHARACTER <=
    (bytesMax ??= memoryBytesMax());
  if (fits()) return true;
  collectAllGarbage();
  return fits();
}

/** Results that are being decoded. They will need more memory before they are sent. */
export class HeldResults implements Disposable {
  #length = 0;

  /** @returns false if there is no room for them. */
  growTo(length: number): boolean {
    if (length <= this.#length + UNCHECKED_LENGTH_MAX) return true;
    this[Symbol.dispose]();
    if (!hasRoomForResults(length)) return false;
    heldLength += this.#length = length;
    return true;
  }

  [Symbol.dispose](): void {
    heldLength -= this.#length;
    this.#length = 0;
  }
}
