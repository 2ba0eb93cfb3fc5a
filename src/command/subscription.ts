/** What the HTTP API and src/api/subscriptions exchange. */
import { OperatingError } from "../base/errors/errors.ts";
import type { ExecuteRequest, ResultFormat, TextBody } from "./request.ts";

/** Ends the first line of a read of stored events if the cluster began with another's data. */
export const SUCCESSOR_MARK = " successor";

export interface ChangesSubscription extends Pick<ExecuteRequest, "database"> {
  /** Undefined to start now. */
  readonly since: number | undefined;
  /** The id of the cluster that `since` comes from, if the client has kept it. */
  readonly cluster: string | undefined;
  /** Empty for all. */
  readonly tables: readonly string[];
}

export interface LiveSubscription extends Pick<ExecuteRequest, "database"> {
  readonly body: TextBody & { readonly text: string };
  readonly format: ResultFormat;
  /** `db_timeout` in milliseconds; 0 for the default. */
  readonly timeoutMs: number;
}

/** Subscribers that get the same message share the object. */
export interface Message {
  /**
   * JSON objects that begin with `{"index":N`, separated by line feeds. Empty if the message only
   * shows that the connection is alive.
   */
  readonly lines: string;
}

/** The events after a subscriber's index are no longer kept. */
export class ExpiredIndexError extends OperatingError {
  /** The smallest `since` that works. */
  readonly oldestIndex: number;

  constructor(since: number, oldestIndex: number) {
    super(
      "conflict",
      `Cannot stream changes since index ${since}: the oldest index that is kept is ${oldestIndex}; read the tables again`,
    );
    this.oldestIndex = oldestIndex;
  }
}
