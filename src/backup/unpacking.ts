/**
 * The database file in a backup: the backup itself, or what gzip has made smaller. What is neither breaks off before
 * anybody has any of it.
 */
import { FILE_HEAD_BYTES, isCompressed, isDatabaseFile } from "../command/parsing/file_head.ts";

/** The stream breaks off with an error when `content` does, or ends too early, or holds no database. */
export function databaseIn(content: ReadableStream<Uint8Array>): ReadableStream<Uint8Array> {
  return ReadableStream.from(unpack(content));
}

async function* unpack(content: ReadableStream<Uint8Array>): AsyncGenerator<Uint8Array> {
  const pieces = content.values();
  try {
    const head = await readHead(pieces);
    const whole = joined(head, pieces);
    if (!isCompressed(head)) return yield* checked(whole);
    const packed: ReadableStream<BufferSource> = ReadableStream.from(whole);
    yield* checked(packed.pipeThrough(new DecompressionStream("gzip")).values());
  } finally {
    await pieces.return?.();
  }
}

async function* checked(pieces: AsyncIterableIterator<Uint8Array>): AsyncGenerator<Uint8Array> {
  const head = await readHead(pieces);
  if (!isDatabaseFile(head)) throw new Error("it is no SQLite database");
  yield* joined(head, pieces);
}

/** So much that its beginning can be told, or all there is. */
async function readHead(
  pieces: AsyncIterableIterator<Uint8Array>,
): Promise<Uint8Array<ArrayBuffer>> {
  let head = new Uint8Array(0);
  while (head.length < FILE_HEAD_BYTES) {
    const { done, value } = await pieces.next();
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
