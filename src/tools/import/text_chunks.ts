/** Decodes a file as a stream. */
import { type Encoding, encodingOf, encodingTitle } from "../../base/formats/file_text.ts";

export interface Source {
  readonly name: string;
  /** Called once for each pass over the file. */
  readonly open: () => ReadableStream<Uint8Array>;
}

/** Invalid content. table_file.ts turns it into an `ImportError` that names the file. */
export class FormatError extends Error {}

/**
 * Bounds the memory that a missing closing quote or line break takes. The largest row of an export
 * fits: a blob of 12 MiB, in hexadecimal.
 */
export const RECORD_CHARACTERS_MAX = 30_000_000;

const SIGNATURE_BYTES = 16;
const CHUNK_BYTES = 64 * 1024;
const NAME_ENCODING = "set --encoding to the file's encoding, such as windows-1252 or shift_jis";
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

/** Names from Windows and Python that the Encoding Standard lacks. */
const ALIASES: ReadonlyMap<string, string> = new Map([
  ["cp932", "shift_jis"],
  ["shiftjis", "shift_jis"],
  ["cp936", "gbk"],
  ["cp949", "euc-kr"],
  ["cp950", "big5"],
  ["latin-1", "latin1"],
  ["macroman", "macintosh"],
  ["utf-8-sig", "utf-8"],
]);

/** @throws {FormatError} for a known binary format, or an unknown `label`. */
export async function detectEncoding(source: Source, label: string | undefined): Promise<Encoding> {
  const given = label === undefined ? undefined : encodingName(label);
  let head = "";
  for await (const chunk of byteChunks(source)) {
    head += String.fromCharCode(...chunk.subarray(0, SIGNATURE_BYTES));
    if (head.length >= SIGNATURE_BYTES) break;
  }
  const known = SIGNATURES.find(([signature]) => head.startsWith(signature));
  if (known !== undefined) throw new FormatError(known[1]);
  const found = encodingOf(Uint8Array.from(head, (character) => character.charCodeAt(0)));
  return found.hasByteOrderMark ? found : { ...found, name: given ?? found.name };
}

function encodingName(label: string): string {
  const name = label.trim().toLowerCase().replace(/[ _]/g, "-");
  for (const each of [label, ALIASES.get(name) ?? name]) {
    try {
      return new TextDecoder(each).encoding;
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
    }
  }
  throw new FormatError(`the encoding ${label} is unknown; ${NAME_ENCODING}`);
}

/**
 * Yields the text without its byte order mark.
 * @throws {FormatError} with the line of the first invalid byte.
 */
export async function* textChunks(source: Source, encoding: Encoding): AsyncGenerator<string> {
  const decoder = new TextDecoder(encoding.name, { fatal: true });
  let validCharacters = 0;
  const decode = async (chunk?: Uint8Array): Promise<string> => {
    try {
      const text = decoder.decode(chunk, { stream: chunk !== undefined });
      validCharacters += text.length;
      return text;
    } catch (cause) {
      const line = await invalidLine(source, encoding, validCharacters);
      const advice = encoding.hasByteOrderMark ? "save the file as UTF-8" : NAME_ENCODING;
      const problem = `line ${line} is not valid ${encodingTitle(encoding)}`;
      throw new FormatError(`${problem}; ${advice}`, { cause });
    }
  };
  for await (const chunk of byteChunks(source)) yield await decode(chunk);
  yield await decode();
}

/** Drops the first lines, without regard to quotes. */
export async function* afterLines(
  chunks: AsyncIterable<string>,
  count: number,
): AsyncGenerator<string> {
  let isAfterReturn = false;
  for await (const chunk of chunks) {
    let at = 0;
    for (; at < chunk.length && (count > 0 || isAfterReturn); at++) {
      const character = chunk[at];
      const endsReturn = isAfterReturn && character === "\n";
      isAfterReturn = count > 0 && character === "\r";
      if (endsReturn) continue;
      if (count === 0) break;
      if (character === "\r" || character === "\n") count--;
    }
    yield chunk.slice(at);
  }
}

export function countOf(character: string, text: string): number {
  let count = 0;
  for (let at = text.indexOf(character); at >= 0; at = text.indexOf(character, at + 1)) count++;
  return count;
}

/** Reads the file again, because a fatal `TextDecoder` does not report a position. */
async function invalidLine(source: Source, encoding: Encoding, from: number): Promise<number> {
  const decoder = new TextDecoder(encoding.name);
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
