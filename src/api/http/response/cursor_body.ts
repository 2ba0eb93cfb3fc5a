/** Streams a cursor as the body of an HTTP response. */
import type { OperatingError } from "../../../base/errors/errors.ts";
import { inSlice } from "../../../base/os/deno_time_slices.ts";
import type { CursorEntry } from "../../hrana/protocol/response.ts";
import type { UnreadResponses } from "./result_stream.ts";
import type { Cursor } from "../../hrana/stream/cursor.ts";

/** Takes ownership of `cursor`, which is closed if the client disconnects or stops reading. */
export function cursorBody(cursor: Cursor, { head, encode, unread }: {
  readonly head: Uint8Array;
  readonly encode: (entries: readonly CursorEntry[]) => Uint8Array;
  readonly unread: UnreadResponses;
}): ReadableStream<Uint8Array> {
  let abort = (_: OperatingError): void => {};
  let isCanceled = false;
  const cancel = (): void => {
    isCanceled = true;
    unread.hold(abort, 0);
    cursor.close();
  };
  return new ReadableStream(
    {
      start(controller): void {
        abort = (cause) => {
          cancel();
          controller.error(cause);
        };
        controller.enqueue(head);
        unread.hold(abort, head.length + cursor.characters);
      },
      async pull(controller): Promise<void> {
        // The time that a slow query takes is no stall of the client.
        unread.hold(abort, 0);
        const entries = await cursor.take(Infinity);
        const chunk = await inSlice(() => encode(entries));
        if (isCanceled) return;
        if (entries.length === 0) return controller.close();
        controller.enqueue(chunk);
        unread.hold(abort, chunk.length + cursor.characters);
      },
      cancel,
    },
    { highWaterMark: 0 },
  );
}
