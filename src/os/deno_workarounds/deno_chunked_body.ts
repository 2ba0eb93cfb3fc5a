/**
 * Reads a chunked request body in bursts.
 *
 * Defect (Deno 2.9.6): each read takes up to 64 KiB from the socket, returns one chunk, and moves the
 * rest within a buffer without a limit. A client that is ahead therefore costs quadratic time. Deno
 * leaves a socket that it has emptied alone until the next turn of the event loop, so reading on
 * until that turn empties the buffer. A small receive buffer keeps such a burst short.
 */
import { Buffer } from "node:buffer";
import { setImmediate as nextTurn, setTimeout as sleep } from "node:timers/promises";
import type { TcpSocket } from "../deno_sockets.ts";
import { countGarbage } from "./deno_buffer_garbage.ts";

/** With TLS, a read takes one record, so the socket may never be empty. */
const BURST_BYTES_MAX = 4 * 1024 * 1024;

/** Small chunks can still fill the buffer. Then only their own request is slow. */
const BURST_MS_MAX = 40;

/** Enough for 100 MB a second, up to a round trip of 10 ms. */
const RECEIVE_BYTES = { min: 128 * 1024, max: 1024 * 1024, perMs: 100_000 } as const;

/** Replaces `request.body`. */
export function readInBursts(request: Request, tcp: TcpSocket): void {
  let reader: ReadableStreamDefaultReader<Uint8Array> | undefined;
  let pending: Promise<ReadableStreamReadResult<Uint8Array>> | undefined;
  let isCanceled = false;
  const pull = async (controller: ReadableStreamDefaultController<Uint8Array>): Promise<void> => {
    if (reader === undefined) limitReceiving(tcp);
    reader ??= Reflect.get(Request.prototype, "body", request)?.getReader();
    if (reader === undefined) return controller.close();
    let result: ReadableStreamReadResult<Uint8Array> | undefined = await (pending ?? reader.read());
    const turn = nextTurn(undefined);
    const chunks: Uint8Array[] = [];
    const untilMs = performance.now() + BURST_MS_MAX;
    let sizeBytes = 0;
    const isFull = (): boolean => sizeBytes >= BURST_BYTES_MAX || performance.now() > untilMs;
    while (result?.done === false) {
      pending = undefined;
      chunks.push(result.value);
      sizeBytes += result.value.length;
      if (isFull()) break;
      pending = reader.read();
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

function limitReceiving(tcp: TcpSocket): void {
  const { min, max, perMs } = RECEIVE_BYTES;
  tcp.setReceiveBuffer(Math.min(Math.max(tcp.roundTripMs * perMs, min), max));
}
