/**
 * Checks the unpacked body of a load as it arrives, and converts SQL to UTF-8. Invalid text is
 * rejected, because decoding would silently replace its bytes.
 */
import { Buffer, isUtf8 } from "node:buffer";
import { OperatingError } from "../../../base/errors/errors.ts";
import { encodingOf } from "../../../base/formats/file_text.ts";
import {
  ageFormatOf,
  archiveFormatOf,
  declaredDatabaseBytes,
  isDatabaseFile,
} from "../../../command/parsing/file_head.ts";
import type { UnpackedStream } from "../../../base/os/unpacked_stream.ts";

const NEWLINE = 0x0a;
const UTF8_BOM_BYTES = 3;

/** Random bytes have three times this share of control characters, and text has next to none. */
const BINARY_SHARE = 1 / 32;

/** SQLite's shell ends the dump of a damaged file with this line, and exits with status 0. */
const FAILED_DUMP_END = "ROLLBACK; -- due to errors";
const TAIL_BYTES = 128;

const EMPTYING = '\nDELETE FROM "';

export interface LoadContent {
  /** Throws an `OperatingError` if the content is incomplete or invalid. */
  readonly content: AsyncIterableIterator<Uint8Array>;
  /** 0 if unknown. */
  readonly expectedBytes: number;
}

/** Whether the content itself would show a truncation. An empty body is refused for being empty. */
export function marksItsEnd({ head, wasCompressed }: UnpackedStream): boolean {
  return wasCompressed || head.length === 0 ||
    isDatabaseFile(head) && declaredDatabaseBytes(head) > 0;
}

/**
 * @param bodyBytes the Content-Length; 0 if there is none.
 * @throws {OperatingError} `bad_request` if the file is shorter than its header says.
 */
export function fileContent(body: UnpackedStream, bodyBytes: number): LoadContent {
  const declaredBytes = declaredDatabaseBytes(body.head);
  const assertWhole = (sizeBytes: number): void => {
    if (sizeBytes >= declaredBytes) return;
    throw refusal(
      `the database file is truncated: it has ${sizeBytes} bytes, and its header says ${declaredBytes}`,
    );
  };
  const knownBytes = body.wasCompressed ? 0 : bodyBytes;
  if (knownBytes > 0) assertWhole(knownBytes);
  async function* content(): AsyncGenerator<Uint8Array> {
    let sizeBytes = 0;
    for await (const chunk of body.content) {
      sizeBytes += chunk.length;
      yield chunk;
    }
    assertWhole(sizeBytes);
  }
  return { content: content(), expectedBytes: knownBytes || declaredBytes };
}

/**
 * SQL in UTF-8, without a byte order mark.
 * @param bodyBytes the Content-Length; 0 if there is none.
 * @throws {OperatingError} `bad_request` if the body is empty or is not text.
 */
export function sqlContent(body: UnpackedStream, bodyBytes: number): LoadContent {
  const { head, content, wasCompressed } = body;
  const { name, hasByteOrderMark } = encodingOf(head);
  // SQL begins with two ASCII characters, whereas a binary file may have one zero byte by chance.
  const encoding = hasByteOrderMark || encodingOf(head.subarray(2)).name === name ? name : "utf-8";
  const bomBytes = hasByteOrderMark ? UTF8_BOM_BYTES : 0;
  // UTF-16 of two bytes is only a byte order mark.
  if (head.length === (encoding === "utf-8" ? bomBytes : 2)) {
    throw refusal("the body is empty; send an SQLite database file or SQL");
  }
  if (encoding !== "utf-8") {
    return { content: checkedEnd(fromUtf16(content, encoding)), expectedBytes: 0 };
  }
  const archive = archiveFormatOf(head);
  if (archive !== undefined) throw refusal(`the file is a ${archive} archive; unpack it first`);
  if (ageFormatOf(head) !== undefined) {
    throw refusal(
      "the file is encrypted with age; load it with dust restore, and add --identity KEY_FILE; or decrypt it first",
    );
  }
  if (isBinary(head)) {
    throw refusal(
      "the file is neither an SQLite database nor SQL text; it may be encrypted or corrupt",
    );
  }
  const expectedBytes = wasCompressed || bodyBytes === 0 ? 0 : bodyBytes - bomBytes;
  return { content: checkedEnd(checkedUtf8(content, bomBytes)), expectedBytes };
}

/**
 * Whether a dump recreates virtual tables in a way that a log entry may not. SQLite's shell writes to
 * the schema table, and rqlite empties and fills their shadow tables.
 */
export function writesInternals(dump: Uint8Array): boolean {
  const bytes = asBuffer(dump);
  if (bytes.includes("\nPRAGMA writable_schema=ON;")) return true;
  for (let at = bytes.indexOf("CREATE VIRTUAL TABLE "); at !== -1;) {
    at = bytes.indexOf(EMPTYING, at + 1);
    const name = at + EMPTYING.length;
    if (at !== -1 && !bytes.toString("latin1", name, name + 7).startsWith("sqlite_")) return true;
  }
  return false;
}

/** Control characters alone are not enough, because a string literal may contain them. */
function isBinary(head: Uint8Array): boolean {
  const isCommon = (isMatch: (byte: number) => boolean): boolean =>
    head.filter(isMatch).length > Math.max(1, head.length * BINARY_SHARE);
  if (isUtf8(head.subarray(0, completeBytes(head)))) return isCommon((byte) => byte === 0);
  return isCommon((byte) => byte < 0x09 || byte > 0x0d && byte < 0x20);
}

/** A dump that rolls itself back would succeed, and load nothing. */
async function* checkedEnd(chunks: AsyncIterable<Uint8Array>): AsyncGenerator<Uint8Array> {
  let tail = "";
  for await (const chunk of chunks) {
    tail = (tail + asBuffer(chunk.subarray(-TAIL_BYTES)).toString("latin1")).slice(-TAIL_BYTES);
    yield chunk;
  }
  if (!tail.trimEnd().endsWith(`\n${FAILED_DUMP_END}`)) return;
  throw refusal(
    `the dump ends with "${FAILED_DUMP_END}", because its source is damaged; make it with sqlite3's .recover instead of .dump`,
  );
}

async function* checkedUtf8(
  chunks: AsyncIterable<Uint8Array>,
  bomBytes: number,
): AsyncGenerator<Uint8Array> {
  let line = 1;
  let skipBytes = bomBytes;
  let partial: Uint8Array = new Uint8Array(0);
  for await (const chunk of chunks) {
    const joined = partial.length === 0 ? chunk : Buffer.concat([partial, chunk]);
    const whole = joined.subarray(0, completeBytes(joined));
    partial = joined.subarray(whole.length);
    if (!isUtf8(whole)) throw notUtf8(line + validLines(whole));
    if (whole.length === 0) continue;
    line += countLines(whole);
    yield whole.subarray(skipBytes);
    skipBytes = 0;
  }
  if (partial.length > 0) throw notUtf8(line);
}

async function* fromUtf16(
  chunks: AsyncIterable<Uint8Array>,
  encoding: string,
): AsyncGenerator<Uint8Array> {
  const decoder = new TextDecoder(encoding, { fatal: true });
  const encoder = new TextEncoder();
  let line = 1;
  const convert = (chunk: Uint8Array | undefined): Uint8Array => {
    try {
      const bytes = encoder.encode(decoder.decode(chunk, { stream: chunk !== undefined }));
      line += countLines(bytes);
      return bytes;
    } catch (error) {
      if (!(error instanceof TypeError)) throw error;
      throw refusal(`the SQL is invalid or truncated UTF-16, at or after line ${line}`);
    }
  };
  for await (const chunk of chunks) yield convert(chunk);
  yield convert(undefined);
}

/** The length of `bytes` without a UTF-8 sequence that begins at its end and is unfinished. */
function completeBytes(bytes: Uint8Array): number {
  for (let back = 1; back <= 3; back++) {
    const byte = bytes[bytes.length - back] ?? 0;
    if (byte < 0x80) break;
    if (byte < 0xc0) continue;
    const sequenceBytes = byte >= 0xf0 ? 4 : byte >= 0xe0 ? 3 : 2;
    return sequenceBytes > back ? bytes.length - back : bytes.length;
  }
  return bytes.length;
}

function countLines(bytes: Uint8Array): number {
  let count = 0;
  for (let at = bytes.indexOf(NEWLINE); at !== -1; at = bytes.indexOf(NEWLINE, at + 1)) count++;
  return count;
}

/** The number of lines before the first one that is not UTF-8. */
function validLines(bytes: Uint8Array): number {
  for (let count = 0, start = 0;; count++) {
    const end = bytes.indexOf(NEWLINE, start);
    if (end === -1 || !isUtf8(bytes.subarray(start, end))) return count;
    start = end + 1;
  }
}

function asBuffer({ buffer, byteOffset, length }: Uint8Array): Buffer {
  return Buffer.from(buffer, byteOffset, length);
}

function notUtf8(line: number): OperatingError {
  return refusal(
    `the SQL contains bytes that are not UTF-8 (line ${line}); convert the file to UTF-8, or ` +
      "write such values in hex, as in CAST(X'ff' AS TEXT)",
  );
}

function refusal(cause: string): OperatingError {
  return new OperatingError("bad_request", `Cannot load: ${cause}`);
}
