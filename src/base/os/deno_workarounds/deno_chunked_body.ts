/**
 * Reads a chunked request body in bursts.
 *
 * Defect (Deno 2.9.11): each read takes up to 64 KiB from the socket, returns one chunk, and moves the
 * rest within a buffer without a limit. A client that is ahead therefore costs quadratic time. Deno
 * leaves a socket that it has found empty alone until the next turn of the event loop. So after a few
 * reads the socket is made to look empty, and reading on until that turn empties the buffer.
 */
import { Buffer } from "node:buffer";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { TcpSocket } from "../deno_sockets.ts";
import { countGarbage } from "./deno_buffer_garbage.ts";

/**
 * Reads take turns, since Deno may poll the socket whenever its buffer is empty. Two find it empty, because
 * the first may be served by what TLS has decrypted.
 */
const READS = { withInput: 8, all: 10 } as const;
const PULL_END_MICROTASKS = 8;
const READ_BYTES = 64 * 1024;

/** Other requests wait for a burst. The limit in bytes matters only where a socket cannot look empty. */
const BURST_MS_MAX = 20;
const BURST_BYTES_MAX = 4 * 1024 * 1024;

/** A small receive buffer helps there too. Enough for 100 MB a second, up to a round trip of 10 ms. */
const RECEIVE_BYTES = { min: 128 * 1024, max: 1024 * 1024, perMs: 100_000 } as const;

type BodyRead = ReadableStreamReadResult<Uint8Array<ArrayBuffer>>;

interface BodyReader {
  read(into: Uint8Array<ArrayBuffer>): Promise<BodyRead>;
  cancel(): Promise<void>;
}

/** Replaces `request.body`. */
export function readInBursts(request: Request, tcp: TcpSocket): void {
  let reader: BodyReader | undefined;
  let pending: Promise<BodyRead> | undefined;
  let space: ArrayBuffer | undefined;
  let isCanceled = false;
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    if (reader === undefined) limitReceiving(tcp);
    const source = reader ??= readerOf(Reflect.get(Request.prototype, "body", request));
    if (source === undefined) return controller.close();
    const take = (): Promise<BodyRead> =>
      source.read(new Uint8Array(space ?? new ArrayBuffer(READ_BYTES)));
    // A burst that ends without a waiting read may leave chunks in the buffer.
    let count = pending === undefined && space !== undefined ? READS.withInput : 0;
    const read = (): Promise<BodyRead> =>
      count++ % READS.all < READS.withInput ? take() : withoutInput(tcp, take);
    let result: BodyRead | undefined = await (pending ?? read());
    const turn = nextTurn(undefined);
    const chunks: Uint8Array[] = [];
    const untilMs = performance.now() + BURST_MS_MAX;
    let sizeBytes = 0;
    const isFull = (): boolean => sizeBytes >= BURST_BYTES_MAX || performance.now() > untilMs;
    while (result?.done === false) {
      [pending, space] = [undefined, result.value.buffer];
      chunks.push(result.value.slice());
      sizeBytes += result.value.length;
      if (isFull()) break;
      pending = read();
      result = await Promise.race([pending, turn]);
    }
    // Lets Deno poll the other sockets.
    if (isFull()) await sleep(1);
    if (isCanceled) return;
    if (chunks.length > 0) controller.enqueue(Buffer.concat(chunks));
    if (result?.done === true) controller.close();
    countGarbage(sizeBytes);
  };
  const cancel = async (): Promise<void> => {
    isCanceled = true;
    await reader?.cancel();
  };
  const value = new ReadableStream({ pull, cancel }, { highWaterMark: 0 });
  Object.defineProperty(request, "body", { value });
}

/** Without a buffer from its reader, Deno allocates 64 KiB for each chunk. */
function readerOf(body: Request["body"]): BodyReader | undefined {
  try {
    return body?.getReader({ mode: "byob" });
  } catch (error) {
    // A body that has arrived with its head is no byte stream.
    if (!(error instanceof TypeError)) throw error;
    return body?.getReader();
  }
}

/** A stream reads at once only if its last pull has ended, which is a few microtasks after its result. */
async function withoutInput(tcp: TcpSocket, read: () => Promise<BodyRead>): Promise<BodyRead> {
  for (let count = 0; count < PULL_END_MICROTASKS; count++) await Promise.resolve();
  return await tcp.withoutInput(read);
}

function limitReceiving(tcp: TcpSocket): void {
  const { min, max, perMs } = RECEIVE_BYTES;
  tcp.setReceiveBuffer(Math.min(Math.max(tcp.roundTripMs * perMs, min), max));
}
