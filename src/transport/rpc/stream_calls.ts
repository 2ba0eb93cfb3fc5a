/**
 * RPC calls that are multiplexed on the Raft streams of one peer and share packets with Raft
 * messages. They carry forwarded writes and libSQL pipelines, which are many and small. Requests go out on
 * this node's outbound stream. Responses return on the peer's, in pieces if they are large.
 *
 * Invariant: an accepted request either gets a response, or fails with `outcome_unknown` when it
 * times out or a stream with the peer ends. It is never retried here: only the caller knows whether
 * that is safe.
 */
import { type ErrorCode, messageOf, OperatingError } from "../../base/errors.ts";
import { runInBackground } from "../../base/background.ts";
import { InFlightMap } from "../../base/in_flight_map.ts";
import type { Clock, Timer } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import {
  decodeError,
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "./call_codec.ts";
import type { Head, SmallCall } from "../generated/dust.ts";
import { PIECE_BYTES, STREAM_CALLS_MAX } from "../limits.ts";
import { WireError } from "../raft_stream/message_codec.ts";
import { emptyHead } from "./part_writer.ts";
import type { ForwardRequest, ForwardResponse } from "./peer_calls.ts";
import type { RemoteIdentity } from "../peer_identity.ts";
import type { PeerServices } from "../peer_services.ts";

/** The count and spacing of the possible starting points for request numbers, all below 2^52. */
const START_COUNT = 2 ** 32;
const START_STEP = 2 ** 20;

const NO_BYTES = new Uint8Array(0);
const DECODER = new TextDecoder();
const ENCODER = new TextEncoder();

/** The signal of forwarded writes, which cannot be canceled. */
const NEVER = new AbortController().signal;

/** The kind of the message that cancels a pipeline. It has the pipeline's number and no response. */
const CANCEL = "cancel";

/** The response to one request. */
interface Reply {
  readonly number: number;
  readonly head: Head;
  readonly text: string;
}

interface PendingRequest {
  readonly resolve: (answer: ForwardResponse) => void;
  readonly reject: (error: unknown) => void;
  readonly timer: Timer;
  head: Head | undefined;
  readonly pieces: Uint8Array[];
}

/** The multiplexed calls in both directions. One per peer. */
export class StreamCalls {
  readonly #clock: Clock;
  readonly #services: Pick<PeerServices, "answer" | "onBug">;
  readonly #send: (call: SmallCall) => boolean;
  readonly #pending = new InFlightMap<PendingRequest>();
  /**
   * Starts at a random value: the peer may still be working on a request from an earlier process of
   * this node, and will send that response to this process.
   */
  #lastNumber: number;
  #answering = 0;
  /** The pipelines that are being served, by number. */
  readonly #cancelable = new Map<number, AbortController>();
  /** Responses produced while the stream was down, oldest first. At most STREAM_CALLS_MAX. */
  readonly #unsent: Reply[] = [];

  constructor(options: {
    readonly clock: Clock;
    readonly entropy: Pick<Entropy, "below">;
    readonly services: Pick<PeerServices, "answer" | "onBug">;
    /** Queues a call. Returns false if the stream is down, or is too full for a request. */
    readonly send: (call: SmallCall) => boolean;
  }) {
    this.#clock = options.clock;
    this.#services = options.services;
    this.#send = options.send;
    this.#lastNumber = options.entropy.below(START_COUNT) * START_STEP;
  }

  /**
   * Sends a request to the peer. Returns undefined if nothing was sent.
   * @throws {OperatingError} `outcome_unknown`, or the peer's own error.
   */
  ask(
    request: ForwardRequest,
    { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ): Promise<ForwardResponse> | undefined {
    if (this.#pending.size >= STREAM_CALLS_MAX) return undefined;
    const { document, body } = encodeRequest(request);
    const head = { ...emptyHead(), kind: request.kind, document, bodyBytes: body.length };
    const number = this.#lastNumber + 1;
    if (!this.#send({ number, isAnswer: false, head, body, isLast: true })) return undefined;
    this.#lastNumber = number;
    const { promise, resolve, reject } = Promise.withResolvers<ForwardResponse>();
    const timer = this.#clock.startTimer(timeoutMs, () => {
      this.#pending.delete(number);
      reject(lost("timeout waiting for node to respond"));
    });
    this.#pending.set(number, { resolve, reject, timer, head: undefined, pieces: [] });
    signal?.addEventListener("abort", () => this.#cancel(number), { once: true });
    return promise;
  }

  /** The peer still responds, with whatever the canceled work has come to. */
  #cancel(number: number): void {
    if (!this.#pending.has(number)) return;
    const head = { ...emptyHead(), kind: CANCEL };
    this.#send({ number, isAnswer: false, head, body: NO_BYTES, isLast: true });
  }

  /** Handles an incoming request or a piece of a response. @throws {WireError} */
  take(call: SmallCall, caller: RemoteIdentity): void {
    if (call.isAnswer) this.#handleResponse(call);
    else if (call.head?.kind === CANCEL) this.#cancelable.get(call.number)?.abort();
    else runInBackground(this.#answer(call, caller), this.#services.onBug);
  }

  /**
   * Sends the held responses, now that the outbound stream is up. The peer may send requests as
   * soon as it has admitted this node's streams, which is before this node sees the handshake
   * complete.
   */
  resume(): void {
    for (const reply of this.#unsent.splice(0)) this.#reply(reply);
  }

  /** Fails all pending requests with `outcome_unknown`, because a stream with the peer ended. */
  fail(text: string): void {
    // The peer gives up on its calls too.
    for (const abort of this.#cancelable.values()) abort.abort();
    for (;;) {
      const { oldest } = this.#pending;
      if (oldest === undefined) return;
      this.#pending.delete(oldest.number);
      oldest.item.timer.cancel();
      oldest.item.reject(lost(text));
    }
  }

  #handleResponse({ number, head, body, isLast }: SmallCall): void {
    const pending = this.#pending.get(number);
    // The request has timed out.
    if (pending === undefined) return;
    pending.head ??= head;
    pending.pieces.push(body);
    if (!isLast) return;
    if (pending.head === undefined) throw new WireError("Response has no header");
    const { errorCode, errorText, document } = pending.head;
    // A decoding error closes the stream, which fails all pending requests, including this one.
    const answer = errorCode === ""
      ? decodeResponse("forward", { document, body: textOf(pending.pieces) })
      : decodeError(errorCode, errorText);
    this.#pending.delete(number);
    pending.timer.cancel();
    if (answer instanceof OperatingError) pending.reject(answer);
    else pending.resolve(answer);
  }

  async #answer({ number, head, body }: SmallCall, caller: RemoteIdentity): Promise<void> {
    this.#answering += 1;
    try {
      if (this.#answering > STREAM_CALLS_MAX) {
        throw new OperatingError("overloaded", "Too many concurrent calls");
      }
      const { kind = "", document = "" } = head ?? {};
      const request = decodeRequest({ kind, document, body });
      if (request.kind !== "forward") {
        throw new WireError(`A ${kind} request is not allowed on a Raft stream`);
      }
      const abort = request.work.kind === "stream" ? new AbortController() : undefined;
      if (abort !== undefined) this.#cancelable.set(number, abort);
      const encoded = encodeResponse(
        await this.#services.answer<"forward">(request, { caller, signal: abort?.signal ?? NEVER }),
      );
      if (typeof encoded.body !== "string") {
        throw new WireError("A streamed response is not allowed on a Raft stream");
      }
      const answer = { ...emptyHead(), kind, document: encoded.document };
      this.#reply({ number, head: answer, text: encoded.body });
    } catch (error) {
      this.#reply({ number, head: { ...emptyHead(), ...this.#errorOf(error) }, text: "" });
    } finally {
      this.#answering -= 1;
      this.#cancelable.delete(number);
    }
  }

  #errorOf(error: unknown): Pick<Head, "errorCode" | "errorText"> {
    const errorText = messageOf(error);
    const codeOf = (): ErrorCode => {
      if (error instanceof OperatingError) return error.code;
      if (error instanceof WireError) return "bad_request";
      this.#services.onBug(error);
      return "internal";
    };
    return { errorCode: codeOf(), errorText };
  }

  /** A stream that is up accepts all pieces, so a response is never queued in part. */
  #reply(reply: Reply): void {
    const { number, head, text } = reply;
    const body = text === "" ? NO_BYTES : ENCODER.encode(text);
    let at = 0;
    do {
      const piece = body.subarray(at, at + PIECE_BYTES);
      const isFirst = at === 0;
      at += piece.length;
      const isLast = at === body.length;
      const rest = { body: piece, isLast, head: isFirst ? head : undefined };
      if (!this.#send({ number, isAnswer: true, ...rest })) return this.#keep(reply);
    } while (at < body.length);
  }

  #keep(reply: Reply): void {
    if (this.#unsent.length >= STREAM_CALLS_MAX) this.#unsent.shift();
    this.#unsent.push(reply);
  }
}

function lost(text: string): OperatingError {
  return new OperatingError("outcome_unknown", `No response from a node: ${text}`);
}

function textOf(pieces: readonly Uint8Array[]): string {
  const [only] = pieces;
  if (only !== undefined && pieces.length === 1) return DECODER.decode(only);
  const decoder = new TextDecoder();
  return pieces.map((piece) => decoder.decode(piece, { stream: true })).join("") + decoder.decode();
}
