/**
 * Calls between two threads, in both directions. Calls start in the order in which they were made,
 * and an exception reaches the caller as the same kind of error. deno_worker_thread.ts makes the two
 * ends.
 */
import { assertDefined } from "../errors/assert.ts";
import { asError, FatalError } from "../errors/errors.ts";
import { InFlightMap } from "../collections/in_flight_map.ts";
import { packError, unpackError } from "../errors/packed_error.ts";
import type { Clock } from "./clock.ts";

/** What one thread offers the other. Arguments and results must survive a structured clone. */
export type Methods<Service> = { readonly [Name in keyof Service]: (argument: never) => unknown };

export type ArgumentOf<Method> = Method extends (argument: infer Argument) => unknown ? Argument
  : never;
export type ResultOf<Method> = Method extends (argument: never) => infer Result ? Awaited<Result>
  : never;

/** A `Worker`, or the port to the parent inside one. */
export interface MessageEnd {
  postMessage(message: unknown, options: { transfer: Transferable[] }): void;
  onmessage: ((event: MessageEvent) => unknown) | null;
}

/** A message is a flat list of triples: a call's id, a method name or one of these, and a value. */
const RESULT = 0;
const FAILURE = 1;

/** The id of a call whose result is not wanted. */
const NO_ID = 0;
const ID_MAX = 2 ** 30;

interface Caller {
  readonly resolve: (result: never) => void;
  readonly reject: (error: unknown) => void;
}

export interface ThreadChannelOptions<Local> {
  readonly service: Local;
  /**
   * If given, all that is sent in one turn of the event loop travels as one message, because a
   * message costs as much as ten of its calls. Not for a thread that blocks after it has sent.
   */
  readonly clock?: Pick<Clock, "atEndOfTurn">;
  /** Translates what the service throws, before it is sent. */
  readonly explain?: ((error: unknown) => unknown) | undefined;
  /**
   * Takes the errors that no caller waits for, and every `FatalError`, whose call then never settles.
   * Without it, the former go to the other thread.
   */
  readonly onFatal?: (error: Error) => void;
}

/** One thread's end of the channel. */
export class ThreadChannel<Remote extends Methods<Remote>, Local extends Methods<Local>> {
  readonly #end: MessageEnd;
  readonly #options: ThreadChannelOptions<Local>;
  readonly #callers = new InFlightMap<Caller>();
  #outbox: unknown[] = [];
  #transfer: Transferable[] = [];
  #lastId = NO_ID;
  /** Set once the other thread is gone. */
  #failure: Error | undefined;

  constructor(end: MessageEnd, options: ThreadChannelOptions<Local>) {
    this.#end = end;
    this.#options = options;
    end.onmessage = ({ data }) => this.#receive(data);
  }

  call<Name extends keyof Remote & string>(
    name: Name,
    argument: ArgumentOf<Remote[Name]>,
  ): Promise<ResultOf<Remote[Name]>> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== undefined) throw this.#failure;
      do this.#lastId = this.#lastId % ID_MAX + 1; while (this.#callers.has(this.#lastId));
      this.#callers.set(this.#lastId, { resolve, reject });
      this.#send(this.#lastId, name, argument);
    });
  }

  /** Calls a method without waiting for it. Its failure is fatal. `transfer` moves buffers. */
  notify<Name extends keyof Remote & string>(
    name: Name,
    argument: ArgumentOf<Remote[Name]>,
    transfer?: readonly Transferable[],
  ): void {
    if (transfer !== undefined) this.#transfer.push(...transfer);
    this.#send(NO_ID, name, argument);
  }

  /** Reports an error that belongs to no call. */
  reportFatal(error: unknown): void {
    this.#fail(NO_ID, error);
  }

  /** The other thread is gone. */
  protected onLost(error: Error): void {
    const { onFatal } = this.#options;
    if (onFatal !== undefined) return onFatal(error);
    this.#failure = error;
    for (const { reject } of this.#callers.items()) reject(error);
  }

  #send(id: number, kind: string | typeof RESULT | typeof FAILURE, value: unknown): void {
    const isFirst = this.#outbox.push(id, kind, value) === 3;
    const { clock } = this.#options;
    if (clock === undefined) this.#flush();
    else if (isFirst) clock.atEndOfTurn(this.#flush);
  }

  readonly #flush = (): void => {
    const [message, transfer] = [this.#outbox, this.#transfer];
    this.#outbox = [];
    this.#transfer = [];
    this.#end.postMessage(message, { transfer });
  };

  #receive(message: readonly unknown[]): void {
    for (let at = 0; at < message.length; at += 3) {
      const id = message[at] as number;
      const kind = message[at + 1];
      const value = message[at + 2] as never;
      if (typeof kind === "string") this.#serve(id, kind as keyof Local, value);
      else if (kind === RESULT) this.#take(id).resolve(value);
      else this.#onFailure(id, unpackError(value));
    }
  }

  #onFailure(id: number, error: Error): void {
    const { onFatal } = this.#options;
    if (id === NO_ID) this.onLost(error);
    else if (error instanceof FatalError && onFatal !== undefined) onFatal(error);
    else this.#take(id).reject(error);
  }

  #take(id: number): Caller {
    const caller = assertDefined(this.#callers.get(id), "ThreadChannel: a result without a call");
    this.#callers.delete(id);
    return caller;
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

  #fail(id: number, thrown: unknown): void {
    const { explain, onFatal } = this.#options;
    const error = asError(explain?.(thrown) ?? thrown);
    if (onFatal !== undefined && (id === NO_ID || error instanceof FatalError)) onFatal(error);
    else this.#send(id, FAILURE, packError(error));
  }
}

/** Cloning a view would copy its whole buffer, so this copies a partial view first. */
export function forSending(bytes: Uint8Array): Uint8Array {
  return bytes.length === bytes.buffer.byteLength ? bytes : new Uint8Array(bytes);
}
