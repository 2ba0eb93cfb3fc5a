/** Decodes text files as editors save them, and locates bytes that are not UTF-8. */

/** The offset of the first byte that is not valid UTF-8; undefined if all are. */
export function invalidUtf8Offset(bytes: Uint8Array): number | undefined {
  for (let at = 0; at < bytes.length;) {
    const lead = bytes[at] ?? 0;
    const length = lead < 0x80 ? 1 : lead < 0xe0 ? 2 : lead < 0xf0 ? 3 : 4;
    if (length > 1 && (lead < 0xc2 || lead > 0xf4)) return at;
    // The second byte's range excludes overlong forms, surrogates and values above U+10FFFF.
    let min = lead === 0xe0 ? 0xa0 : lead === 0xf0 ? 0x90 : 0x80;
    let max = lead === 0xed ? 0x9f : lead === 0xf4 ? 0x8f : 0xbf;
    for (let next = 1; next < length; next++, min = 0x80, max = 0xbf) {
      const byte = bytes[at + next] ?? 0;
      if (byte < min || byte > max) return at;
    }
    at += length;
  }
  return undefined;
}

/**
 * Decodes UTF-8, or UTF-16 with a byte order mark, and drops the mark. Invalid UTF-8 becomes
 * U+FFFD, and `fault` then gives its position.
 */
export function decodeText(bytes: Uint8Array): { readonly text: string; readonly fault?: string } {
  const mark = bytes.subarray(0, 2).toHex();
  const encoding = mark === "fffe" ? "utf-16le" : mark === "feff" ? "utf-16be" : "utf-8";
  const text = new TextDecoder(encoding).decode(bytes);
  const at = encoding === "utf-8" ? invalidUtf8Offset(bytes) : undefined;
  if (at === undefined) return { text };
  const line = bytes.subarray(0, at).filter((byte) => byte === 0x0a).length + 1;
  return { text, fault: `it is not UTF-8 text (line ${line}); save it as UTF-8` };
}

/** The size of `text` in UTF-8. A lone surrogate counts as the U+FFFD that replaces it. */
export function utf8Length(text: string): number {
  let sizeBytes = text.length;
  for (let at = text.search(/[^\0-\x7f]/); at >= 0 && at < text.length; at++) {
    const code = text.codePointAt(at) ?? 0;
    if (code >= 0x80) sizeBytes += code >= 0x800 ? 2 : 1;
    if (code > 0xffff) at++;
  }
  return sizeBytes;
}
