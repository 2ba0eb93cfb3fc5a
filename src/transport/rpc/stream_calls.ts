/**
 * Calls that travel on the lanes to and from one peer, between the engine's messages, and with them in one
 * packet: writes that are passed on to the leader, which are many and small. Questions go on this node's
 * lane, answers come back on the peer's, in pieces where they are large.
 * Invariant: a question that was taken is answered, or fails as `outcome_unknown` when a stream with the
 * peer ends or its time is over. It is never sent again here: whoever asks knows whether it may be.
 */
import { type ErrorCode, messageOf, OperatingError } from "../../base/errors.ts";
import { runInBackground } from "../../base/background.ts";
import { InFlightMap } from "../../base/in_flight_map.ts";
import type { Clock, Timer } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import {
  decodeAnswer,
  decodeError,
  decodeRequest,
  encodeAnswer,
  encodeRequest,
} from "./call_codec.ts";
import type { Head, SmallCall } from "../generated/dust.ts";
import { LANE_CALLS_MAX, PIECE_BYTES } from "../limits.ts";
import { WireError } from "../raft_stream/message_codec.ts";
import { emptyHead } from "./part_writer.ts";
import type { ForwardAnswer, ForwardRequest } from "./peer_calls.ts";
import type { RemoteIdentity } from "../peer_identity.ts";
import type { PeerServices } from "../peer_services.ts";

/** Where the numbers of a process's questions may begin: so many places, so far apart, below 2^52. */
const BEGINS = 2 ** 32;
const BEGIN_STEP = 2 ** 20;

const NO_BYTES = new Uint8Array(0);
const DECODER = new TextDecoder();
const ENCODER = new TextEncoder();

/** Nobody stops such a call. */
const NEVER = new AbortController().signal;

/** What a question is answered with. */
interface Reply {
  readonly number: number;
  readonly head: Head;
  readonly text: string;
}

interface Question {
  readonly resolve: (answer: ForwardAnswer) => void;
  readonly reject: (error: unknown) => void;
  readonly timer: Timer;
  head: Head | undefined;
  readonly pieces: Uint8Array[];
}

/** See the file's header. One per peer. */
export class LaneCalls {
  readonly #clock: Clock;
  readonly #services: Pick<PeerServices, "answer" | "onBug">;
  readonly #send: (call: SmallCall) => boolean;
  readonly #asked = new InFlightMap<Question>();
  /**
   * Begins where chance wants: the peer may still be at work on what an earlier process of this node has asked, and that
   * answer comes to this one.
   */
  #lastNumber: number;
  #answering = 0;
  /** Answers for which there was no lane, at most LANE_CALLS_MAX, oldest first. */
  readonly #unsent: Reply[] = [];

  constructor(options: {
    readonly clock: Clock;
    readonly entropy: Pick<Entropy, "below">;
    readonly services: Pick<PeerServices, "answer" | "onBug">;
    /** Sends on a lane; false when there is no stream, or no room for a question. */
    readonly send: (call: SmallCall) => boolean;
  }) {
    this.#clock = options.clock;
    this.#services = options.services;
    this.#send = options.send;
    this.#lastNumber = options.entropy.below(BEGINS) * BEGIN_STEP;
  }

  /**
   * Asks the peer; undefined when nothing was sent.
   * @throws {OperatingError} `outcome_unknown`, or the peer's own.
   */
  ask(
    request: ForwardRequest,
    { timeoutMs }: { readonly timeoutMs: number },
  ): Promise<ForwardAnswer> | undefined {
    if (this.#asked.size >= LANE_CALLS_MAX) return undefined;
    const { document, body } = encodeRequest(request);
    const head = { ...emptyHead(), kind: request.kind, document, bodyBytes: body.length };
    const number = this.#lastNumber + 1;
    if (!this.#send({ number, isAnswer: false, head, body, isLast: true })) return undefined;
    this.#lastNumber = number;
    const { promise, resolve, reject } = Promise.withResolvers<ForwardAnswer>();
    const timer = this.#clock.startTimer(timeoutMs, () => {
      this.#asked.delete(number);
      reject(lost("timeout waiting for node to respond"));
    });
    this.#asked.set(number, { resolve, reject, timer, head: undefined, pieces: [] });
    return promise;
  }

  /** A question or a piece of an answer has come. @throws {WireError} */
  take(call: SmallCall, caller: RemoteIdentity): void {
    if (call.isAnswer) this.#takeAnswer(call);
    else runInBackground(this.#answer(call, caller), this.#services.onBug);
  }

  /**
   * The lane for answers is up. The peer may ask as soon as it has let this node's streams in, which is before this node
   * knows of it: what was answered by then has waited.
   */
  resume(): void {
    for (const reply of this.#unsent.splice(0)) this.#reply(reply);
  }

  /** A stream with the peer has ended: what was asked may have happened, and nobody will say. */
  fail(text: string): void {
    for (;;) {
      const { oldest } = this.#asked;
      if (oldest === undefined) return;
      this.#asked.delete(oldest.number);
      oldest.item.timer.cancel();
      oldest.item.reject(lost(text));
    }
  }

  #takeAnswer({ number, head, body, isLast }: SmallCall): void {
    const question = this.#asked.get(number);
    // Its time was over.
    if (question === undefined) return;
    question.head ??= head;
    question.pieces.push(body);
    if (!isLast) return;
    if (question.head === undefined) throw new WireError("An answer without a head");
    const { errorCode, errorText, document } = question.head;
    // What cannot be read ends the stream, and with it all that is still asked.
    const answer = errorCode === ""
      ? decodeAnswer("forward", { document, body: textOf(question.pieces) })
      : decodeError(errorCode, errorText);
    this.#asked.delete(number);
    question.timer.cancel();
    if (answer instanceof OperatingError) question.reject(answer);
    else question.resolve(answer);
  }

  async #answer({ number, head, body }: SmallCall, caller: RemoteIdentity): Promise<void> {
    this.#answering += 1;
    try {
      if (this.#answering > LANE_CALLS_MAX) {
        throw new OperatingError("overloaded", "Too many calls at once");
      }
      const { kind = "", document = "" } = head ?? {};
      const request = decodeRequest({ kind, document, body });
      if (request.kind !== "forward") throw new WireError(`A call of ${kind} on a lane`);
      const said = encodeAnswer(
        await this.#services.answer<"forward">(request, { caller, signal: NEVER }),
      );
      if (typeof said.body !== "string") throw new WireError("A call whose answer is a stream");
      const answer = { ...emptyHead(), kind, document: said.document };
      this.#reply({ number, head: answer, text: said.body });
    } catch (error) {
      this.#reply({ number, head: { ...emptyHead(), ...this.#errorOf(error) }, text: "" });
    } finally {
      this.#answering -= 1;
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

  /** A lane that is up takes all of it. */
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
    if (this.#unsent.length >= LANE_CALLS_MAX) this.#unsent.shift();
    this.#unsent.push(reply);
  }
}

function lost(text: string): OperatingError {
  return new OperatingError("outcome_unknown", `Cannot get an answer of a node: ${text}`);
}

function textOf(pieces: readonly Uint8Array[]): string {
  const [only] = pieces;
  if (only !== undefined && pieces.length === 1) return DECODER.decode(only);
  const decoder = new TextDecoder();
  return pieces.map((piece) => decoder.decode(piece, { stream: true })).join("") + decoder.decode();
}
