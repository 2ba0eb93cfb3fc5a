/**
 * One RPC call to another node: sends the request and receives the response.
 *
 * The error code of a failed call shows whether the peer may have acted. `not_ready` means that the
 * request was not delivered. `outcome_unknown` means that it may have been, and the caller must
 * decide whether a retry is safe. Any other code is the peer's own error.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import { runInBackground } from "../../base/async/background.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import type { ByteStream, StreamEnd, StreamEvents } from "../grpc/byte_stream.ts";
import { WireError } from "../raft_stream/wire_error.ts";
import { decodeError, decodeResponse, encodeRequest } from "./call_codec.ts";
import { decodeChecked } from "../raft_stream/checked_codec.ts";
import { type Hello, Part } from "../generated/dust.ts";
import { callRefusalOf } from "../handshake.ts";
import { PIECE_BYTES } from "../limits.ts";
import { emptyHead, PartWriter } from "./part_writer.ts";
import type { PeerRequest, PeerResponses } from "./peer_calls.ts";
import type { LocalIdentity } from "../peer_identity.ts";

const UTF8 = new TextDecoder();

export interface OutboundCallOptions<Kind extends PeerRequest["kind"]> {
  readonly clock: Clock;
  readonly request: Extract<PeerRequest, { readonly kind: Kind }>;
  readonly address: string;
  readonly open: (events: StreamEvents) => ByteStream;
  readonly local: LocalIdentity;
  readonly hello: Hello;
  /** Timeout for the start of the response, and for each further part that is awaited. */
  readonly timeoutMs: number;
  readonly signal: AbortSignal | undefined;
  readonly onBug: (error: unknown) => void;
}

/** One call, which starts on construction. Await `answer` for its result. */
export class OutboundCall<Kind extends PeerRequest["kind"]> {
  readonly #options: OutboundCallOptions<Kind>;
  readonly #stream: ByteStream;
  readonly #writer: PartWriter;
  readonly #answer = Promise.withResolvers<PeerResponses[Kind]>();
  #hasResponse = false;
  #isOver = false;
  /** Runs while waiting for the next part of the response. */
  #partTimer: Timer | undefined;
  /** Receives the parts of a streamed response. */
  #results: ReadableStreamDefaultController<Uint8Array> | undefined;

  constructor(options: OutboundCallOptions<Kind>) {
    this.#options = options;
    this.#stream = options.open({
      onBytes: (bytes) => this.#receive(bytes),
      onHalfClose: () => undefined,
      onEnd: (end) => this.#end(end),
    });
    this.#writer = new PartWriter(this.#stream);
    this.#expectPart();
    options.signal?.addEventListener("abort", this.#onAbort, { once: true });
    if (options.signal?.aborted) this.#onAbort();
    else runInBackground(this.#send(), options.onBug);
  }

  /**
   * @throws {OperatingError} `not_ready`, `outcome_unknown`, `canceled`, `conflict`, or the peer's
   * own error.
   */
  get answer(): Promise<PeerResponses[Kind]> {
    return this.#answer.promise;
  }

  readonly #onAbort = (): void => {
    this.#fail(new OperatingError("canceled", `Canceled the request to ${this.#options.address}`));
  };

  async #send(): Promise<void> {
    const { request, hello, timeoutMs } = this.#options;
    const { document, body } = encodeRequest(request);
    const head = {
      ...emptyHead(),
      kind: request.kind,
      document,
      bodyBytes: body.length,
      timeoutMs,
    };
    await this.#writer.sendWhole({ hello, head }, body);
  }

  #receive(bytes: Uint8Array): void {
    if (this.#isOver) return;
    try {
      const part = decodeChecked(Part, bytes);
      if (this.#hasResponse) this.#continue(part);
      else this.#begin(part);
    } catch (error) {
      if (!(error instanceof WireError)) throw error;
      this.#fail(this.#broken(error.message));
    }
  }

  #begin({ hello, head, body, isLast }: Part): void {
    const { request, local } = this.#options;
    if (head === undefined || hello === undefined) throw new WireError("Response has no header");
    if (head.errorCode !== "") {
      this.#fail(decodeError(head.errorCode, head.errorText));
      return;
    }
    const refusal = request.kind === "identify" ? undefined : callRefusalOf(hello, local);
    if (refusal !== undefined) {
      this.#fail(new OperatingError("conflict", refusal));
      return;
    }
    const results = isLast ? UTF8.decode(body) : this.#openResults(body);
    const answer = decodeResponse(request.kind, { document: head.document, body: results });
    this.#hasResponse = true;
    this.#answer.resolve(answer);
    if (isLast) this.#finish();
  }

  #openResults(first: Uint8Array): ReadableStream<Uint8Array> {
    return new ReadableStream<Uint8Array>(
      {
        start: (controller) => {
          this.#results = controller;
          if (first.length > 0) controller.enqueue(first);
        },
        pull: () => {
          this.#stream.resume();
          if (!this.#isOver) this.#expectPart();
        },
        cancel: () => this.#finish(),
      },
      new ByteLengthQueuingStrategy({ highWaterMark: 4 * PIECE_BYTES }),
    );
  }

  #continue({ head, body, isLast }: Part): void {
    const results = this.#results;
    if (results === undefined) throw new WireError("Data after the end of the response");
    if (head !== undefined && head.errorCode !== "") {
      // The peer failed in mid-stream, so the results received so far are incomplete.
      this.#fail(decodeError(head.errorCode, head.errorText));
      return;
    }
    if (body.length > 0) results.enqueue(body);
    if (isLast) {
      results.close();
      this.#finish();
    } else if ((results.desiredSize ?? 0) <= 0) {
      // Backpressure: the consumer is slow, so suspend the timeout until it reads again.
      this.#partTimer?.cancel();
      this.#stream.pause();
    } else this.#expectPart();
  }

  #expectPart(): void {
    this.#partTimer?.cancel();
    this.#partTimer = this.#options.clock.startTimer(this.#options.timeoutMs, () => {
      this.#fail(this.#broken("timeout waiting for node to respond"));
    });
  }

  #end(end: StreamEnd): void {
    this.#writer.end();
    if (!this.#isOver) this.#fail(this.#broken(end.text, end.kind));
  }

  #broken(text: string, kind: StreamEnd["kind"] = "broken"): OperatingError {
    const { address } = this.#options;
    const code = kind === "busy" || !this.#writer.hasAccepted ? "not_ready" : "outcome_unknown";
    return new OperatingError(code, `No response from ${address}: ${text}`);
  }

  #fail(error: OperatingError): void {
    if (this.#isOver) return;
    if (this.#hasResponse) this.#results?.error(error);
    else this.#answer.reject(error);
    this.#finish();
  }

  /** Releases the timer, the abort listener and the stream. */
  #finish(): void {
    this.#isOver = true;
    this.#partTimer?.cancel();
    this.#options.signal?.removeEventListener("abort", this.#onAbort);
    this.#writer.end();
    this.#stream.close({ kind: "closed", text: "Done" });
  }
}
