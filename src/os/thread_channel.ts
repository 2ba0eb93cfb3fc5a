/**
 * Calls between two threads, in both directions. Everything sent in one turn of the event loop
 * travels as one message, because a message costs as much as ten of its calls. Calls start in the
 * order in which they were made.
 *
 * An `OperatingError` of a handler reaches the caller. Any other exception fails only that call
 * (base/internal_errors.ts), or goes to `onFatal` on the handler's thread if no caller waits.
 */
import { assertDefined } from "../base/assert.ts";
import { type ErrorCode, OperatingError } from "../base/errors.ts";
import { InFlightMap } from "../base/in_flight_map.ts";
import { requestFailure } from "../base/internal_errors.ts";
import type { Clock } from "./clock.ts";

/** What one thread offers the other. Arguments and results must survive a structured clone. */
type Methods<Service> = { readonly [Name in keyof Service]: (argument: never) => unknown };

type ArgumentOf<Method> = Method extends (argument: infer Argument) => unknown ? Argument : never;
type ResultOf<Method> = Method extends (argument: never) => infer Result ? Awaited<Result> : never;

/** A `Worker`, or the global scope inside one. */
export interface MessageEnd {
  postMessage(message: unknown): void;
  onmessage: ((event: MessageEvent) => unknown) | null;
}

/** A message is a flat list of triples: a call's id, a method name or one of these, and a value. */
const RESULT = 0;
const FAILURE = 1;

/** The id of a call whose result is not wanted. */
const NO_ID = 0;
const ID_MAX = 2 ** 30;

interface Failure {
  readonly code: ErrorCode;
  readonly message: string;
}

interface Caller {
  readonly resolve: (result: never) => void;
  readonly reject: (error: OperatingError) => void;
}

export interface ThreadChannelOptions<Local> {
  readonly end: MessageEnd;
  readonly service: Local;
  readonly clock: Pick<Clock, "atEndOfTurn">;
  readonly onFatal: (error: unknown) => void;
}

/** One thread's end of the channel. */
export class ThreadChannel<Remote extends Methods<Remote>, Local extends Methods<Local>> {
  readonly #options: ThreadChannelOptions<Local>;
  readonly #callers = new InFlightMap<Caller>();
  #outbox: unknown[] = [];
  #lastId = NO_ID;

  constructor(options: ThreadChannelOptions<Local>) {
    this.#options = options;
    options.end.onmessage = ({ data }) => this.#receive(data);
  }

  /** @throws {OperatingError} the handler's. */
  call<Name extends keyof Remote & string>(
    name: Name,
    argument: ArgumentOf<Remote[Name]>,
  ): Promise<ResultOf<Remote[Name]>> {
    return new Promise((resolve, reject) => {
      do this.#lastId = this.#lastId % ID_MAX + 1; while (this.#callers.has(this.#lastId));
      this.#callers.set(this.#lastId, { resolve, reject });
      this.#send(this.#lastId, name, argument);
    });
  }

  /** Calls a method that cannot fail, without waiting for it. */
  notify<Name extends keyof Remote & string>(name: Name, argument: ArgumentOf<Remote[Name]>): void {
    this.#send(NO_ID, name, argument);
  }

  #send(id: number, kind: string | typeof RESULT | typeof FAILURE, value: unknown): void {
    if (this.#outbox.push(id, kind, value) === 3) this.#options.clock.atEndOfTurn(this.#flush);
  }

  readonly #flush = (): void => {
    const message = this.#outbox;
    this.#outbox = [];
    this.#options.end.postMessage(message);
  };

  #receive(message: readonly unknown[]): void {
    for (let at = 0; at < message.length; at += 3) {
      const id = message[at] as number;
      const kind = message[at + 1];
      const value = message[at + 2] as never;
      if (typeof kind === "string") {
        this.#serve(id, kind as keyof Local, value);
        continue;
      }
      const caller = assertDefined(this.#callers.get(id), "ThreadChannel: a result without a call");
      this.#callers.delete(id);
      if (kind === RESULT) caller.resolve(value);
      else caller.reject(errorOf(value));
    }
  }

  #serve(id: number, name: keyof Local, argument: never): void {
    try {
      const result = this.#options.service[name](argument);
      if (!(result instanceof Promise)) return this.#succeed(id, result);
      result.then((value) => this.#succeed(id, value), (error) => this.#fail(id, error));
    } catch (error) {
      this.#fail(id, error);
    }
  }

  #succeed(id: number, result: unknown): void {
    if (id !== NO_ID) this.#send(id, RESULT, result);
  }

  #fail(id: number, error: unknown): void {
    if (id === NO_ID) return this.#options.onFatal(error);
    const { code, message } = requestFailure(error);
    this.#send(id, FAILURE, { code, message } satisfies Failure);
  }
}

function errorOf({ code, message }: Failure): OperatingError {
  return new OperatingError(code, message);
}

/** Cloning a view would copy its whole buffer, so this copies a partial view first. */
export function forSending(bytes: Uint8Array): Uint8Array {
  return bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes);
}
