/**
 * Escapes text for a JSON string as Go's encoder does it: `<`, `>`, `&`, U+2028 and U+2029 are
 * escaped too, and other text stays UTF-8. Text from SQLite is escaped as bytes, without decoding it.
 */

const LITTLE_ENDIAN = true;

/** An escape such as `\u003c` is the longest form of one byte. */
export const ESCAPED_BYTES_MAX = 6;
/** `escapeUtf8` reads and writes whole words, so both of its buffers need this much beyond the text. */
export const SPARE_BYTES = 8;

// deno-lint-ignore no-control-regex -- the control characters are what is looked for.
const NEEDS_ESCAPE = /[\x00-\x1f"\\<>&\u2028\u2029]/;
const ESCAPED = new RegExp(NEEDS_ESCAPE, "g");

function escapeOf(character: string): string {
  const standard = JSON.stringify(character).slice(1, -1);
  if (standard !== character) return standard;
  return "\\u" + character.charCodeAt(0).toString(16).padStart(4, "0");
}

/** `text` as a JSON string, quotes included. A lone surrogate becomes U+FFFD. */
export function jsonString(text: string): string {
  if (!NEEDS_ESCAPE.test(text)) return `"${text.toWellFormed()}"`;
  return `"${text.toWellFormed().replace(ESCAPED, escapeOf)}"`;
}

/** Two words for each ASCII character, and then for U+2028 and U+2029: its form, and last its size. */
const FORMS = new Int32Array(2 * 130);
const LINE_SEPARATOR_FORM = 128;
for (let at = 0; at < FORMS.length / 2; at++) {
  const code = at < LINE_SEPARATOR_FORM ? at : 0x2028 + at - LINE_SEPARATOR_FORM;
  const form = jsonString(String.fromCharCode(code)).slice(1, -1);
  const words = new DataView(new TextEncoder().encode(form.padEnd(8, "\0")).buffer);
  FORMS[2 * at] = words.getInt32(0, LITTLE_ENDIAN);
  FORMS[2 * at + 1] = words.getInt32(4, LITTLE_ENDIAN) | form.length << 24;
}

/**
 * Escapes the first `size` bytes of `source`, overwrites the word after them, and writes the result to
 * `target` at `from`.
 * @returns where the result ends, or -1 if the text is not UTF-8.
 */
export function escapeUtf8(source: DataView, size: number, target: DataView, from: number): number {
  // Zeros end the run of plain characters, and complete no sequence that the text has begun.
  source.setInt32(size, 0);
  let to = from;
  for (let at = 0; at < size;) {
    const word = source.getInt32(at, LITTLE_ENDIAN);
    target.setInt32(to, word, LITTLE_ENDIAN);
    const special = specialBytes(word);
    if (special === 0 || isTwoLetters(word)) {
      at += 4;
      to += 4;
      continue;
    }
    let count = 31 - Math.clz32(special & -special) >> 3;
    let form = -1;
    if (count === 0) {
      count = characterBytes(word);
      if (count === 0) return -1;
      if (count === 1) form = word & 0x7f;
      else if ((word & 0xfeffff) === 0xa880e2) form = LINE_SEPARATOR_FORM + (word >> 16 & 1);
    }
    at += count;
    if (form < 0) to += count;
    else {
      const last = FORMS[2 * form + 1] as number;
      target.setInt32(to, FORMS[2 * form] as number, LITTLE_ENDIAN);
      target.setInt32(to + 4, last, LITTLE_ENDIAN);
      to += last >> 24;
    }
  }
  return to;
}

/**
 * Sets the top bit of the first byte that is not ASCII or needs an escape, and of none before it.
 * A subtraction sets that bit in a byte that is too small, and XOR makes a wanted byte zero.
 */
function specialBytes(word: number): number {
  const control = word - 0x20202020;
  const quoteOrAmpersand = ((word | 0x04040404) ^ 0x26262626) - 0x01010101;
  const angleBracket = ((word | 0x02020202) ^ 0x3e3e3e3e) - 0x01010101;
  const backslash = (word ^ 0x5c5c5c5c) - 0x01010101;
  return (word | control | quoteOrAmpersand | angleBracket | backslash) & 0x80808080;
}

/** Whether the word is two characters of two bytes, as in most Cyrillic, Greek or Arabic text. */
function isTwoLetters(word: number): boolean {
  return (word & 0xc0e0c0e0) === (0x80c080c0 | 0) && (word & 0x1e) !== 0 && (word & 0x1e0000) !== 0;
}

/** The size of the word's first character; 0 if it is malformed, overlong, a surrogate or too high. */
export function characterBytes(word: number): number {
  if ((word & 0x80) === 0) return 1;
  if ((word & 0xc0e0) === 0x80c0) return (word & 0x1e) === 0 ? 0 : 2;
  if ((word & 0xc0c0f0) === 0x8080e0) {
    const top = word & 0x200f;
    return top === 0 || top === 0x200d ? 0 : 3;
  }
  if ((word & 0xc0c0c0f8) !== (0x808080f0 | 0)) return 0;
  const plane = (word & 7) << 2 | word >> 12 & 3;
  return plane === 0 || plane > 16 ? 0 : 4;
}
