/**
 * Calls that are multiplexed on the bulk stream to one peer and share packets with Raft messages:
 * forwarded writes and libSQL pipelines, which are many and small. A response returns on the same
 * stream, in pieces if it is large.
 *
 * Invariant: an accepted request either gets a response, or fails with `outcome_unknown` when it
 * times out or its stream ends. It is never retried here: only the caller knows whether
 * that is safe.
 */
import { Buffer } from "node:buffer";
import { runInBackground } from "../../base/async/background.ts";
import { messageOf, OperatingError } from "../../base/errors/errors.ts";
import type { LogIndex } from "../../base/names/ids.ts";
import { InFlightMap } from "../../base/collections/in_flight_map.ts";
import { RESULTS_DROPPED_MESSAGE } from "../../command/results_budget.ts";
import type { ForwardedWrite } from "../../node/requests/forwarding/forwarded_writes.ts";
import type { WriteOutcome } from "../../node/loop/write/proposals.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import { countLarge, hasRoomForResults } from "../../base/os/deno_memory_budget.ts";
import type { Head, SmallCall } from "../generated/dust.ts";
import { PIECE_BYTES, STREAM_CALL_BYTES_MAX, STREAM_CALLS_MAX } from "../limits.ts";
import type { PeerServices } from "../peer_services.ts";
import type { PacketStream } from "../raft_stream/packet_stream.ts";
import { WireError } from "../raft_stream/wire_error.ts";
import {
  decodeError,
  decodeRequest,
  decodeResponse,
  encodeRequest,
  encodeResponse,
} from "./call_codec.ts";
import { emptyHead } from "./part_writer.ts";
import type { ForwardRequest, ForwardResponse } from "./peer_calls.ts";

/** The count and spacing of the possible starting points for request numbers, all below 2^52. */
const START_COUNT = 2 ** 32;
const START_STEP = 2 ** 20;

const NO_BYTES = new Uint8Array(0);
const DECODER = new TextDecoder();

/** The signal of calls that cannot be canceled. */
const NEVER = new AbortController().signal;

/** The kind of the message that cancels a pipeline. It has the pipeline's number and no response. */
const CANCEL = "cancel";

export type CallStream = Pick<PacketStream, "send" | "remote"> & {
  readonly queue: { readonly hasTooManyCalls: boolean };
};

export interface StreamCallsOptions {
  readonly clock: Clock;
  readonly entropy: Pick<Entropy, "below">;
  readonly services: Pick<PeerServices, "answer" | "write" | "onBug">;
  /** This node's bulk stream to the peer; undefined while it is down. */
  readonly stream: () => CallStream | undefined;
  readonly onSent: () => void;
}

/** The response to one request. */
interface Reply {
  readonly number: number;
  readonly head: Head | undefined;
  readonly text: string;
  readonly index: number;
}

interface PendingRequest {
  readonly number: number;
  readonly isWrite: boolean;
  readonly stream: CallStream;
  readonly resolve: (answer: never) => void;
  readonly reject: (error: unknown) => void;
  readonly deadlineMs: number;
  /** The pieces of the response before the last. */
  earlier: SmallCall[] | undefined;
}

/** The multiplexed calls in both directions. One per peer. */
export class StreamCalls {
  readonly #options: StreamCallsOptions;
  readonly #pending = new InFlightMap<PendingRequest>();
  /**
   * Starts at a random value: the peer may still be working on a request from an earlier process of
   * this node, and will send that response to this process.
   */
  #lastNumber: number;
  /** The calls other than writes that this node waits for, and that it serves. */
  #asking = 0;
  #answering = 0;
  /** The pipelines that are being served, by number. */
  readonly #cancelable = new Map<
    number,
    { readonly abort: AbortController; readonly stream: CallStream }
  >();

  constructor(options: StreamCallsOptions) {
    this.#options = options;
    this.#lastNumber = options.entropy.below(START_COUNT) * START_STEP;
  }

  /** Whether this node waits for no response. */
  get isIdle(): boolean {
    return this.#pending.size === 0;
  }

  /**
   * Forwards a write. While others are in flight, it waits for those of the same turn.
   * @returns undefined if nothing was sent.
   * @throws as `ask`.
   */
  write(
    { payload: body, format, credentials }: ForwardedWrite,
    timeoutMs: number,
  ): Promise<WriteOutcome> | undefined {
    const stream = this.#options.stream();
    if (stream === undefined || body.length > STREAM_CALL_BYTES_MAX) return undefined;
    const number = this.#lastNumber + 1;
    const call = {
      number,
      isAnswer: false,
      head: undefined,
      body,
      isLast: true,
      format,
      credentials,
      index: 0,
    };
    return this.#send(stream, call, this.#pending.size > 0)
      ? this.#expect(stream, { isWrite: true, timeoutMs })
      : undefined;
  }

  /**
   * Sends a request to the peer. Returns undefined if nothing was sent.
   * @throws {OperatingError} `outcome_unknown`, or the peer's own error.
   */
  ask(
    request: ForwardRequest,
    { timeoutMs, signal }: { readonly timeoutMs: number; readonly signal?: AbortSignal },
  ): Promise<ForwardResponse> | undefined {
    const stream = this.#options.stream();
    if (stream === undefined || this.#asking >= STREAM_CALLS_MAX) return undefined;
    const { document, body } = encodeRequest(request);
    const head = { ...emptyHead(), kind: request.kind, document, bodyBytes: body.length };
    const number = this.#lastNumber + 1;
    if (!this.#request(stream, { number, head, body })) return undefined;
    this.#asking += 1;
    // The peer still responds, with whatever the canceled work has come to.
    const cancel = (): unknown =>
      this.#pending.has(number) &&
      this.#request(stream, { number, head: { ...emptyHead(), kind: CANCEL }, body: NO_BYTES });
    signal?.addEventListener("abort", cancel, { once: true });
    return this.#expect<ForwardResponse>(stream, { isWrite: false, timeoutMs }).finally(() =>
      this.#asking -= 1
    );
  }

  /** Handles an incoming request or a piece of a response. @throws {WireError} */
  take(call: SmallCall, stream: CallStream): void {
    if (call.isAnswer) this.#onResponse(call);
    else if (call.head === undefined) this.#serveWrite(call, stream);
    else if (call.head.kind === CANCEL) this.#cancelable.get(call.number)?.abort.abort();
    else runInBackground(this.#answer(call, call.head, stream), this.#options.services.onBug);
  }

  /** Fails the requests whose time is up. Callers enforce their deadlines more precisely. */
  expire(): void {
    const nowMs = this.#options.clock.monotonicMs();
    this.#failIf(({ deadlineMs }) => deadlineMs <= nowMs, "timeout waiting for node to respond");
  }

  /**
   * A stream with the peer has ended. Fails the pending requests with `outcome_unknown`, and cancels those that are
   * being served, except on streams that are still open.
   */
  fail(text: string, open: readonly (CallStream | undefined)[] = []): void {
    const isLost = ({ stream }: { readonly stream: CallStream }): boolean => !open.includes(stream);
    for (const served of this.#cancelable.values().filter(isLost)) served.abort.abort();
    this.#failIf(isLost, text);
  }

  #failIf(isLost: (request: PendingRequest) => boolean, text: string): void {
    for (const request of this.#pending.items().filter(isLost)) {
      this.#pending.delete(request.number);
      request.reject(new OperatingError("outcome_unknown", `No response from a node: ${text}`));
    }
  }

  #request(
    stream: CallStream,
    { number, head, body }: Pick<SmallCall, "number" | "head" | "body">,
  ): boolean {
    const call = {
      number,
      isAnswer: false,
      head,
      body,
      isLast: true,
      format: 0,
      credentials: undefined,
      index: 0,
    };
    return this.#send(stream, call, false);
  }

  #send(stream: CallStream, call: SmallCall, mayWait: boolean): boolean {
    if (!stream.send({ kind: "call", call }, mayWait)) return false;
    this.#options.onSent();
    return true;
  }

  #expect<Answer>(
    stream: CallStream,
    { isWrite, timeoutMs }: { readonly isWrite: boolean; readonly timeoutMs: number },
  ): Promise<Answer> {
    const deadlineMs = this.#options.clock.monotonicMs() + timeoutMs;
    return new Promise((resolve, reject) => {
      const number = ++this.#lastNumber;
      this.#pending.set(number, {
        number,
        isWrite,
        stream,
        resolve,
        reject,
        deadlineMs,
        earlier: undefined,
      });
    });
  }

  #onResponse(last: SmallCall): void {
    const pending = this.#pending.get(last.number);
    // The request has timed out.
    if (pending === undefined) return;
    if (!last.isLast) return void (pending.earlier ??= []).push(last);
    const { head } = pending.earlier?.[0] ?? last;
    const size = pending.earlier?.reduce((sum, { body }) => sum + body.length, 0) ?? 0;
    countLarge(size);
    if (pending.isWrite && !hasRoomForResults(size)) {
      this.#pending.delete(last.number);
      return pending.reject(resultsDropped());
    }
    const body = DECODER.decode(
      pending.earlier === undefined
        ? last.body
        : Buffer.concat([...pending.earlier, last].map(({ body }) => body)),
    );
    // A decoding error closes the stream, which fails all pending requests, including this one.
    if (head !== undefined && head.errorCode !== "") {
      pending.reject(decodeError(head.errorCode, head.errorText));
    } else if (pending.isWrite) {
      pending.resolve({ results: body, raftIndex: last.index as LogIndex } as never);
    } else if (head === undefined) throw new WireError("Response has no header");
    else pending.resolve(decodeResponse("forward", { document: head.document, body }) as never);
    this.#pending.delete(last.number);
  }

  /** The leader's queue of proposals limits how many are served at once. */
  #serveWrite({ number, body: payload, format, credentials }: SmallCall, stream: CallStream): void {
    this.#options.services.write({ payload, format, credentials }).then(
      ({ results, raftIndex }) => {
        if (results.length > PIECE_BYTES && stream.queue.hasTooManyCalls) {
          this.#replyWithError(number, resultsDropped(), stream);
        } else this.#reply({ number, head: undefined, text: results, index: raftIndex }, stream);
      },
      (error) => this.#replyWithError(number, error, stream),
    );
  }

  async #answer(
    { number, body }: SmallCall,
    { kind, document }: Head,
    stream: CallStream,
  ): Promise<void> {
    this.#answering += 1;
    try {
      if (this.#answering > STREAM_CALLS_MAX) {
        throw new OperatingError("overloaded", "Too many concurrent calls");
      }
      const request = decodeRequest({ kind, document, body });
      if (request.kind !== "forward") {
        throw new WireError(`A ${kind} request is not allowed on a Raft stream`);
      }
      const abort = request.work.kind === "stream" ? new AbortController() : undefined;
      if (abort !== undefined) this.#cancelable.set(number, { abort, stream });
      const context = { caller: stream.remote, signal: abort?.signal ?? NEVER };
      const encoded = encodeResponse(
        await this.#options.services.answer<"forward">(request, context),
      );
      if (typeof encoded.body !== "string") {
        throw new WireError("A streamed response is not allowed on a Raft stream");
      }
      const head = { ...emptyHead(), kind, document: encoded.document };
      this.#reply({ number, head, text: encoded.body, index: 0 }, stream);
    } catch (error) {
      this.#replyWithError(number, error, stream);
    } finally {
      this.#answering -= 1;
      this.#cancelable.delete(number);
    }
  }

  #replyWithError(number: number, error: unknown, stream: CallStream): void {
    const isKnown = error instanceof OperatingError;
    if (!isKnown && !(error instanceof WireError)) this.#options.services.onBug(error);
    const errorCode = isKnown
      ? error.code
      : error instanceof WireError
      ? "bad_request"
      : "internal";
    const head = { ...emptyHead(), errorCode, errorText: messageOf(error) };
    this.#reply({ number, head, text: "", index: 0 }, stream);
  }

  /** A stream that is up accepts all pieces, so a response is never queued in part. */
  #reply(reply: Reply, stream: CallStream): void {
    const { number, text, index } = reply;
    const all = Buffer.from(text);
    let at = 0;
    do {
      const body = all.length > PIECE_BYTES ? all.subarray(at, at + PIECE_BYTES) : all;
      const head = at === 0 ? reply.head : undefined;
      at += body.length;
      const isLast = at === all.length;
      const call = {
        number,
        isAnswer: true,
        head,
        body,
        isLast,
        format: 0,
        credentials: undefined,
        index,
      };
      if (!this.#send(stream, call, false)) return;
    } while (at < all.length);
  }
}

function resultsDropped(): OperatingError {
  return new OperatingError("conflict", RESULTS_DROPPED_MESSAGE);
}
