/**
 * An in-memory `ByteStream` for tests. Each write reaches the other end in a microtask. The stream
 * breaks after `limit` messages from the opening side. `pause` and `resume` do nothing.
 */
import type { ByteStream, StreamEnd, StreamEvents } from "../grpc/byte_stream.ts";

const CUT: StreamEnd = { kind: "broken", text: "Cut" };

/** Returns the opening end of a new stream, and passes the other end to `accept`. */
export function openMemoryStream(options: {
  readonly events: StreamEvents;
  readonly accept: (stream: ByteStream) => StreamEvents;
  /** Messages from the opening side after which the stream breaks; undefined for no limit. */
  readonly limit?: number | undefined;
  /** Lets a test alter the messages that the accepting side receives. */
  readonly change?: (bytes: Uint8Array, place: number) => Uint8Array;
}): ByteStream {
  const state = { isOver: false, sent: 0 };
  const later = (action: () => void): void =>
    queueMicrotask(() => {
      if (!state.isOver) action();
    });
  const end = (ends: { readonly opened: StreamEnd; readonly accepted: StreamEnd }): void => {
    later(() => {
      state.isOver = true;
      options.events.onEnd(ends.opened);
      acceptedEvents.onEnd(ends.accepted);
    });
  };
  const accepted: ByteStream = {
    write: (bytes, onAccepted) =>
      later(() => {
        options.events.onBytes(bytes);
        onAccepted();
      }),
    finish: () =>
      end({
        opened: { kind: "done", text: "The peer finished the stream" },
        accepted: { kind: "done", text: "The peer finished the stream" },
      }),
    close: ({ kind, text }) =>
      end({
        opened: { kind: kind === "closed" ? "broken" : kind, text },
        accepted: { kind: "closed", text },
      }),
    pause: () => undefined,
    resume: () => undefined,
  };
  const acceptedEvents = options.accept(accepted);
  return {
    write: (bytes, onAccepted) => {
      const place = state.sent;
      state.sent += 1;
      if (place === options.limit) return end({ opened: CUT, accepted: CUT });
      later(() => {
        acceptedEvents.onBytes(options.change?.(bytes, place) ?? bytes);
        onAccepted();
      });
    },
    finish: () => later(() => acceptedEvents.onHalfClose()),
    close: ({ text }) =>
      end({ opened: { kind: "closed", text }, accepted: { kind: "broken", text } }),
    pause: () => undefined,
    resume: () => undefined,
  };
}
