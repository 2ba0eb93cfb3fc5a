/**
 * Streams across threads. The receiver asks for each chunk, so a slow client slows the source
 * instead of filling memory.
 */
import { assertDefined } from "../../base/errors/assert.ts";
import { countGarbage } from "../../base/os/deno_workarounds/deno_buffer_garbage.ts";
import { forSending } from "../../base/os/thread_channel.ts";
import { pulledStream } from "../../base/async/pulled_stream.ts";
import type { ChannelToMain, Content } from "./services.ts";

/** The main thread's streams that one HTTP thread reads. */
export class OfferedStreams {
  readonly #readers = new Map<number, ReadableStreamDefaultReader<Uint8Array>>();
  #lastId = 0;

  /** The receiver must read a stream to its end or cancel it. */
  offer(content: string | ReadableStream<Uint8Array>): Content {
    if (typeof content === "string") return content;
    this.#readers.set(++this.#lastId, content.getReader());
    return this.#lastId;
  }

  async read(id: number): Promise<Uint8Array | undefined> {
    const reader = assertDefined(this.#readers.get(id), "OfferedStreams: the stream has ended");
    let chunk: Uint8Array | undefined;
    try {
      return chunk = await nextChunk(reader);
    } finally {
      if (chunk === undefined) this.#readers.delete(id);
    }
  }

  async cancel(id: number): Promise<void> {
    const reader = this.#readers.get(id);
    this.#readers.delete(id);
    await reader?.cancel();
  }
}

/** The receiving end of `OfferedStreams.offer`. */
export function receiveContent(
  main: ChannelToMain,
  content: Content,
): string | ReadableStream<Uint8Array> {
  if (typeof content === "string") return content;
  return remoteStream({
    read: () => main.call("readStream", content),
    cancel: () => main.call("cancelStream", content),
  });
}

/** Reads a chunk to send to another thread; undefined at the end. */
export async function nextChunk(
  reader: ReadableStreamDefaultReader<Uint8Array>,
): Promise<Uint8Array | undefined> {
  const { value } = await reader.read();
  if (value === undefined) return undefined;
  countGarbage(value.length);
  return forSending(value);
}

/** A stream whose source is on another thread. */
export function remoteStream(source: {
  readonly read: () => Promise<Uint8Array | undefined>;
  readonly cancel: () => Promise<void>;
}): ReadableStream<Uint8Array> {
  return pulledStream(async () => {
    const chunk = await source.read();
    countGarbage(chunk?.length ?? 0);
    return chunk;
  }, source.cancel);
}
