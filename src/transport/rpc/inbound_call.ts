/**
 * One RPC call from another node: collects the request, runs the handler and sends the response.
 * Calls from another cluster are refused, except for `identify`. An `OperatingError` from the
 * handler is sent as the response; any other error is a bug.
 */
import { type ErrorCode, messageOf, OperatingError } from "../../base/errors/errors.ts";
import { runInBackground } from "../../base/async/background.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import { countGarbage } from "../../base/os/deno_workarounds/deno_buffer_garbage.ts";
import type { ByteStream, StreamEvents } from "../grpc/byte_stream.ts";
import { WireError } from "../raft_stream/wire_error.ts";
import { decodeRequest, encodeResponse } from "./call_codec.ts";
import { decodeChecked } from "../raft_stream/checked_codec.ts";
import { type Head, type Hello, Part } from "../generated/dust.ts";
import { callRefusalOf, identityOf } from "../handshake.ts";
import { CALL_BODY_BYTES_MAX, CALL_SILENCE_MS_MAX, RESPONSE_STALL_MS_MAX } from "../limits.ts";
import { emptyHead, PartWriter } from "./part_writer.ts";
import type { PeerRequest, PeerResponses } from "./peer_calls.ts";
import type { LocalIdentity } from "../peer_identity.ts";
import type { CallContext, PeerServices } from "../peer_services.ts";

/** The dependencies and callbacks of an inbound call. */
export interface InboundCallOptions {
  readonly clock: Clock;
  readonly local: () => LocalIdentity;
  readonly hello: () => Hello;
  readonly services: PeerServices;
  /** Reserves memory for the request body. Returns false if that would exceed the limit. */
  readonly reserve: (bytes: number) => boolean;
  /** Called when the call has ended. `bytes` is the amount that was reserved. */
  readonly onEnd: (bytes: number) => void;
}

export class InboundCall {
  readonly #options: InboundCallOptions;
  readonly #stream: ByteStream;
  readonly #writer: PartWriter;
  readonly #gone = new AbortController();
  #opening: { readonly head: Head; readonly hello: Hello } | undefined;
  #body = new Uint8Array(0);
  #filled = 0;
  #isComplete = false;
  /** Runs while waiting for the next part of the request. */
  #partTimer: Timer;
  #isOver = false;

  constructor(stream: ByteStream, options: InboundCallOptions) {
    this.#stream = stream;
    this.#options = options;
    // A host that vanishes does not close its connection, which would block a query indefinitely.
    this.#writer = new PartWriter(
      stream,
      () =>
        options.clock.startTimer(RESPONSE_STALL_MS_MAX, () => {
          stream.close({ kind: "closed", text: "Timed out sending the response" });
        }),
    );
    this.#partTimer = this.#expectPart();
  }

  /** The handlers to attach to the byte stream. */
  get events(): StreamEvents {
    return {
      onBytes: (bytes) => this.#receive(bytes),
      onHalfClose: () => undefined,
      onEnd: () => this.#end(),
    };
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isComplete) return;
    this.#partTimer.cancel();
    try {
      this.#take(decodeChecked(Part, bytes));
      if (!this.#isComplete) this.#partTimer = this.#expectPart();
    } catch (error) {
      this.#isComplete = true;
      runInBackground(this.#refuse(error), this.#options.services.onBug);
    }
  }

  #expectPart(): Timer {
    return this.#options.clock.startTimer(CALL_SILENCE_MS_MAX, () => {
      this.#stream.close({ kind: "closed", text: "Timed out waiting for the rest of the request" });
    });
  }

  #take({ hello, head, body, isLast }: Part): void {
    if (this.#opening === undefined) {
      if (hello === undefined || head === undefined) throw new WireError("Request has no header");
      this.#open(hello, head);
    }
    if (this.#filled + body.length > this.#body.length) {
      throw new WireError("Request body is too long");
    }
    this.#body.set(body, this.#filled);
    this.#filled += body.length;
    countGarbage(body.length);
    if (!isLast) return;
    if (this.#filled < this.#body.length) throw new WireError("Request body is too short");
    this.#isComplete = true;
    runInBackground(this.#answer(), this.#options.services.onBug);
  }

  #open(hello: Hello, head: Head): void {
    const { local, reserve } = this.#options;
    const refusal = head.kind === "identify" ? undefined : callRefusalOf(hello, local());
    if (refusal !== undefined) throw new OperatingError("conflict", refusal);
    if (head.bodyBytes > CALL_BODY_BYTES_MAX) {
      throw new OperatingError("too_large", `Request of ${head.bodyBytes} bytes is too large`);
    }
    if (!reserve(head.bodyBytes)) {
      throw new OperatingError(
        "overloaded",
        "Too many requests: large ones from other nodes are in flight",
      );
    }
    this.#opening = { hello, head };
    this.#body = new Uint8Array(head.bodyBytes);
  }

  async #answer(): Promise<void> {
    const opening = this.#opening;
    if (opening === undefined) return;
    try {
      const { kind, document } = opening.head;
      const request = decodeRequest({ kind, document, body: this.#body });
      const caller = identityOf(opening.hello);
      const answer = await this.#ask(request, { caller, signal: this.#gone.signal });
      const { document: text, body } = encodeResponse(answer);
      const reply = {
        hello: this.#options.hello(),
        head: { ...emptyHead(), kind, document: text },
      };
      if (body instanceof ReadableStream) await this.#writer.sendStream(reply, body);
      else await this.#writer.sendWhole(reply, body);
      this.#stream.finish();
    } catch (error) {
      await this.#refuse(error);
    }
  }

  #ask<Kind extends PeerRequest["kind"]>(
    request: Extract<PeerRequest, { readonly kind: Kind }>,
    context: CallContext,
  ): Promise<PeerResponses[Kind]> {
    return this.#options.services.answer<Kind>(request, context);
  }

  async #refuse(error: unknown): Promise<void> {
    const isExpected = error instanceof OperatingError || error instanceof WireError;
    if (!isExpected) this.#options.services.onBug(error);
    const errorCode: ErrorCode = error instanceof OperatingError
      ? error.code
      : error instanceof WireError
      ? "bad_request"
      : "internal";
    const errorText = messageOf(error);
    const head = { ...emptyHead(), errorCode, errorText };
    await this.#writer.sendWhole({ hello: this.#options.hello(), head }, "");
    this.#stream.finish();
  }

  #end(): void {
    if (this.#isOver) return;
    this.#isOver = true;
    this.#isComplete = true;
    this.#partTimer.cancel();
    this.#writer.end();
    this.#gone.abort(new OperatingError("canceled", "The calling node has ended the call"));
    this.#options.onEnd(this.#opening?.head.bodyBytes ?? 0);
  }
}
