/** A stream that calls `read` only when its consumer waits. `read` gives undefined at the end. */
export function pulledStream<Chunk>(
  read: () => Promise<Chunk | undefined>,
  cancel: (reason: unknown) => void | Promise<void>,
): ReadableStream<Chunk> {
  let isCanceled = false;
  return new ReadableStream(
    {
      pull: async (controller) => {
        const chunk = await read();
        if (isCanceled) return;
        if (chunk === undefined) controller.close();
        else controller.enqueue(chunk);
      },
      cancel: (reason) => {
        isCanceled = true;
        return cancel(reason);
      },
    },
    { highWaterMark: 0 },
  );
}
