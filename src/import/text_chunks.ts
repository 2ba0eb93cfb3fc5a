/** Decodes a file as UTF-8 or UTF-16, as a stream. */

export interface Source {
  readonly name: string;
  /** Called once for each pass over the file. */
  readonly open: () => ReadableStream<Uint8Array>;
}

export type Encoding = "utf-8" | "utf-16le" | "utf-16be";

/** Invalid content. table_file.ts turns it into an `ImportError` that names the file. */
export class FormatError extends Error {}

/** Bounds the memory that a missing closing quote or line break takes. */
export const RECORD_CHARACTERS_MAX = 16 * 1024 * 1024;

const SIGNATURE_BYTES = 16;
const CHUNK_BYTES = 64 * 1024;
const SAVE_AS = 'save it as "CSV UTF-8"';

/** The first bytes of files that are mistaken for CSV. */
const SIGNATURES: readonly (readonly [string, string])[] = [
  ["PK\x03\x04", `it is a workbook (.xlsx, .ods) or a ZIP archive; ${SAVE_AS}`],
  ["\xd0\xcf\x11\xe0", `it is an Excel workbook (.xls); ${SAVE_AS}`],
  ["\x1f\x8b", "it is compressed with gzip; decompress it first"],
  ["SQLite format 3\0", "it is an SQLite database; restore it instead"],
  ["\xff\xfe\0\0", `it is UTF-32 text; ${SAVE_AS}`],
  ["\0\0\xfe\xff", `it is UTF-32 text; ${SAVE_AS}`],
];

/** @throws {FormatError} for a known binary format. */
export async function detectEncoding(source: Source): Promise<Encoding> {
  let head = "";
  for await (const chunk of byteChunks(source)) {
    head += String.fromCharCode(...chunk.subarray(0, SIGNATURE_BYTES));
    if (head.length >= SIGNATURE_BYTES) break;
  }
  const known = SIGNATURES.find(([signature]) => head.startsWith(signature));
  if (known !== undefined) throw new FormatError(known[1]);
  // Without a byte order mark, the zero byte of an ASCII character shows the byte order.
  if (head.startsWith("\xff\xfe") || head[1] === "\0") return "utf-16le";
  return head.startsWith("\xfe\xff") || head[0] === "\0" ? "utf-16be" : "utf-8";
}

/**
 * Yields the text without its byte order mark. A legacy code page is not guessed, because a wrong
 * guess would store wrong letters without an error.
 * @throws {FormatError} with the line of the first invalid byte.
 */
export async function* textChunks(source: Source, encoding: Encoding): AsyncGenerator<string> {
  const decoder = new TextDecoder(encoding, { fatal: true });
  let validCharacters = 0;
  const decode = async (chunk?: Uint8Array): Promise<string> => {
    try {
      const text = decoder.decode(chunk, { stream: chunk !== undefined });
      validCharacters += text.length;
      return text;
    } catch (cause) {
      const line = await invalidLine(source, encoding, validCharacters);
      const name = encoding === "utf-8" ? "UTF-8" : "UTF-16";
      throw new FormatError(`line ${line} is not valid ${name}; save the file as UTF-8`, { cause });
    }
  };
  for await (const chunk of byteChunks(source)) yield await decode(chunk);
  yield await decode();
}

export function countOf(character: string, text: string): number {
  let count = 0;
  for (let at = text.indexOf(character); at >= 0; at = text.indexOf(character, at + 1)) count++;
  return count;
}

/** Reads the file again, because a fatal `TextDecoder` does not report a position. */
async function invalidLine(source: Source, encoding: Encoding, from: number): Promise<number> {
  const decoder = new TextDecoder(encoding);
  let [lineFeeds, returns] = [0, 0];
  for await (const chunk of byteChunks(source)) {
    const text = decoder.decode(chunk, { stream: true });
    const at = text.indexOf("\ufffd", from);
    const valid = at < 0 ? text : text.slice(0, at);
    lineFeeds += countOf("\n", valid);
    returns += countOf("\r", valid);
    if (at >= 0) break;
    from -= text.length;
  }
  return (lineFeeds || returns) + 1;
}

/** Uses a reader, because not every browser can iterate over a stream. */
async function* byteChunks(source: Source): AsyncGenerator<Uint8Array> {
  const reader = source.open().getReader();
  try {
    for (let next = await reader.read(); !next.done; next = await reader.read()) {
      for (let at = 0; at < next.value.length; at += CHUNK_BYTES) {
        yield next.value.subarray(at, at + CHUNK_BYTES);
      }
    }
  } finally {
    await reader.cancel();
  }
}
