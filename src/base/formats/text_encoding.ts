/** The size of text once it is encoded, for the folders that may not import `node:buffer`. */
import { Buffer } from "node:buffer";

/** The size of `text` in UTF-8. A lone surrogate counts as the U+FFFD that replaces it. */
export function utf8Length(text: string): number {
  return Buffer.byteLength(text);
}
