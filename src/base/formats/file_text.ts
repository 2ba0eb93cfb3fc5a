/** Turns a file's bytes into text, as editors save it. `TextDecoder` decodes and validates. */

export interface Encoding {
  /** As `TextDecoder` names it. */
  readonly name: string;
  readonly hasByteOrderMark: boolean;
}

/** The tab. No text begins with an earlier character. */
const CHARACTER_MIN = 0x09;

/**
 * Selects the encoding from the first four bytes of a file. Without a byte order mark, the zero
 * byte of the first character shows UTF-16 and its byte order. A legacy code page is not guessed,
 * because a wrong guess would store wrong letters without an error.
 */
export function encodingOf([a = 0, b, c, d]: Uint8Array): Encoding {
  if (a === 0xef && b === 0xbb && c === 0xbf) return { name: "utf-8", hasByteOrderMark: true };
  if (a === 0xfe && b === 0xff) return { name: "utf-16be", hasByteOrderMark: true };
  // With two zero bytes, this is the mark of UTF-32.
  if (a === 0xff && b === 0xfe && (c !== 0 || d !== 0)) {
    return { name: "utf-16le", hasByteOrderMark: true };
  }
  if (a >= CHARACTER_MIN && b === 0) return { name: "utf-16le", hasByteOrderMark: false };
  const isBigEndian = a === 0 && (b ?? 0) >= CHARACTER_MIN;
  return { name: isBigEndian ? "utf-16be" : "utf-8", hasByteOrderMark: false };
}

/** The name for messages. */
export function encodingTitle({ name }: Encoding): string {
  return name.startsWith("utf-") ? name.toUpperCase().replace(/[LB]E$/, "") : name;
}

/**
 * Decodes a whole file, and drops its byte order mark. If it has invalid bytes, `text` has U+FFFD
 * in their place and `fault` is set. A caller that stores the text must then refuse it.
 */
export function decodeText(bytes: Uint8Array): { readonly text: string; readonly fault?: string } {
  const encoding = encodingOf(bytes);
  try {
    return { text: new TextDecoder(encoding.name, { fatal: true }).decode(bytes) };
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    const text = new TextDecoder(encoding.name).decode(bytes);
    const line = text.slice(0, text.indexOf("\ufffd")).split("\n").length;
    const title = encodingTitle(encoding);
    return { text, fault: `is not ${title} text (line ${line}); save it as UTF-8` };
  }
}
