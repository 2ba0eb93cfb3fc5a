import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import { encodeRequest } from "./call_codec.ts";
import { encodeChecked } from "../raft_stream/checked_codec.ts";
import { Part } from "../generated/dust.ts";
import { makeHello } from "../handshake.ts";
import { InboundCall } from "./inbound_call.ts";
import { ANSWER_UNTAKEN_MS_MAX, CALL_SILENCE_MS_MAX, PIECE_BYTES } from "../limits.ts";
import { emptyHead } from "./part_writer.ts";
import type { PeerServices } from "../peer_services.ts";
import { identityOf, recordingServices } from "../testing/fixtures.ts";

/** A call over a connection that takes nothing, and says nothing. */
class DeafCall {
  readonly clock = new FakeClock();
  readonly events: string[] = [];
  readonly #call: InboundCall;

  constructor(answer?: PeerServices["answer"]) {
    const { clock, events } = this;
    const nothing = (): void => undefined;
    const stream = {
      write: nothing,
      finish: nothing,
      close: ({ text }: { readonly text: string }): void =>
        this.#call.events.onEnd({ kind: "closed", text }),
      pause: nothing,
      resume: nothing,
    };
    this.#call = new InboundCall(stream, {
      clock,
      local: () => identityOf(1),
      hello: () => makeHello(identityOf(1), {}),
      services: recordingServices({ messages: [], events }, answer === undefined ? {} : { answer }),
      reserve: () => true,
      onEnd: (bytes) => void events.push(`call of ${bytes} bytes ended`),
    });
  }

  /** The first part of a request whose body has so many bytes. */
  begin({ bodyBytes }: { readonly bodyBytes: number }): void {
    const { document } = encodeRequest({ kind: "identify" });
    const head = { ...emptyHead(), kind: "identify", document, bodyBytes };
    const hello = makeHello(identityOf(2), {});
    this.#receive({ hello, head, body: new Uint8Array(0), isLast: bodyBytes === 0, checksum: 0 });
  }

  /** A further part of its body. */
  goOn(): void {
    const body = new Uint8Array(1);
    this.#receive({ hello: undefined, head: undefined, body, isLast: false, checksum: 0 });
  }

  #receive(part: Part): void {
    this.#call.events.onBytes(encodeChecked(Part, part));
  }
}

async function settle(): Promise<void> {
  for (let turn = 0; turn < 100; turn++) await Promise.resolve();
}

Deno.test("InboundCall lets a query go when nobody takes its results any more, as when a host vanished", async () => {
  const results = new ReadableStream<Uint8Array>({
    pull: (controller) => controller.enqueue(new Uint8Array(PIECE_BYTES)),
    cancel: () => void call.events.push("query ended"),
  });
  const answer = (() =>
    Promise.resolve({
      kind: "forward",
      answer: { results, raftIndex: 0 },
    })) as unknown as PeerServices["answer"];
  const call = new DeafCall(answer);
  const { clock, events } = call;
  call.begin({ bodyBytes: 0 });
  await settle();
  deepStrictEqual(events, []);
  ok(clock.timerCount > 0, "the call is watched");
  clock.advance(ANSWER_UNTAKEN_MS_MAX);
  await settle();
  deepStrictEqual(events, ["call of 0 bytes ended", "query ended"]);
});

Deno.test("InboundCall gives back what a request has set aside whose rest does not come", () => {
  const call = new DeafCall();
  const { clock, events } = call;
  call.begin({ bodyBytes: 1000 });
  clock.advance(CALL_SILENCE_MS_MAX - 1);
  call.goOn();
  clock.advance(CALL_SILENCE_MS_MAX - 1);
  deepStrictEqual(events, []);
  clock.advance(1);
  deepStrictEqual(events, ["call of 1000 bytes ended"]);
  strictEqual(clock.timerCount, 0);
});
