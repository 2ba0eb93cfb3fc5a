/**
 * Extracts the database file from a backup, which may be gzipped. Content that is not an SQLite
 * database is rejected before the consumer receives any of it.
 */
import { FILE_HEAD_BYTES, isCompressed, isDatabaseFile } from "../command/parsing/file_head.ts";

/** The returned stream fails if `content` fails, is truncated gzip, or is not a database. */
export function extractDatabase(content: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  return ReadableStream.from(unpack(content));
}

async function* unpack(content: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
  const chunks = content.values();
  try {
    const head = await readHead(chunks);
    const whole = joined(head, chunks);
    if (!isCompressed(head)) return yield* checked(whole);
    const packed: ReadableStream<BufferSource> = ReadableStream.from(whole);
    yield* checked(packed.pipeThrough(new DecompressionStream("gzip")).values());
  } finally {
    await chunks.return?.();
  }
}

async function* checked(chunks: AsyncIterableIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  const head = await readHead(chunks);
  if (!isDatabaseFile(head)) throw new Error("it is not an SQLite database");
  yield* joined(head, chunks);
}

/** Reads enough bytes to identify the file type, or the whole stream if it is shorter. */
async function readHead(
  chunks: AsyncIterableIterator<Uint8Array>,
): Promise<Uint8Array<ArrayBuffer>> {
  let head = new Uint8Array(0);
  while (head.length < FILE_HEAD_BYTES) {
    const { done, value } = await chunks.next();
    if (done === true) break;
    const longer = new Uint8Array(head.length + value.length);
    longer.set(head);
    longer.set(value, head.length);
    head = longer;
  }
  return head;
}

async function* joined(
  head: Uint8Array<ArrayBuffer>,
  rest: AsyncIterableIterator<Uint8Array>,
): AsyncGenerator<Uint8Array<ArrayBuffer>> {
  yield head;
  yield* rest as AsyncIterableIterator<Uint8Array<ArrayBuffer>>;
}
