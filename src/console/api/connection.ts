/**
 * SQL over libSQL's protocol, whose streams are connections with real transactions.
 *
 * If a transaction ends without the user's COMMIT or ROLLBACK, nothing runs until they have ended it
 * too. Its remaining statements would otherwise commit one by one.
 */
import { messageOf } from "../../base/errors.ts";
import type { Statement } from "../sql/statements.ts";
import type { Rows, Value } from "../sql/values.ts";
import { NoResponse, request, streamLines } from "./http.ts";

export interface Result extends Rows {
  readonly changedRows: number;
}

export type TransactionState = "none" | "open" | "lost";

interface WireResult {
  readonly cols: readonly { readonly name: string | null }[];
  readonly rows: readonly (readonly Value[])[];
  readonly affected_row_count: number;
}

/** A response of rqlite's API with the parameter `typed`. */
interface TypedResponse {
  readonly results: readonly [WireResult & { readonly error?: string }];
  readonly error?: string;
}

type Outcome =
  | { readonly type: "error"; readonly error: { readonly message: string } }
  | {
    readonly type: "ok";
    readonly response: {
      readonly is_autocommit?: boolean;
      readonly result?: WireResult;
    };
  };

/** Well within the node's default of 10 s for an idle transaction. */
const KEEP_ALIVE_MS = 2_000;

const COMMIT = /^(COMMIT|END)\b/;
const ROLLBACK = /^ROLLBACK( TRANSACTION)?$/;
const ERROR_PREFIX = /^SQL(?:ite error| input error| string could not be parsed): /;
const TOO_LARGE = /^The response exceeds/;
const ROLLED_BACK = "The transaction was rolled back";
const LOST = `${ROLLED_BACK}, so this did not run. Run ROLLBACK to continue`;
const UNKNOWN = "If this was a write, check whether it took effect";

/** Runs one statement outside any transaction. @throws {Error} */
export async function query(
  sql: string,
  { args = [], signal = null }: {
    readonly args?: readonly Value[];
    readonly signal?: AbortSignal | null;
  } = {},
): Promise<Result> {
  const requests = [{ type: "execute", stmt: { sql, args } }, { type: "close" }];
  const { results } = await pipeline(null, requests, { signal });
  return args.length > 0 ? resultOf(results[0]) : await wholeResultOf(results[0], sql, signal);
}

/** Runs SQL, followed by its parameters, through a route that refuses to write. @throws {Error} */
export async function readOnlyQuery(
  statement: readonly [string, ...null[]],
  signal: AbortSignal | null = null,
): Promise<Result> {
  const text = await request("/db/query?typed", { method: "POST", json: [statement], signal });
  const body: TypedResponse = JSON.parse(text);
  const [result] = body.results;
  const error = body.error ?? result.error;
  if (error !== undefined) throw new Error(error);
  return resultOf({ type: "ok", response: { result } });
}

/**
 * Yields a query's result, or its error, whenever that changes.
 * @throws {Error} with the reason why the node has ended the stream.
 */
export async function* liveResults(
  sql: string,
  signal: AbortSignal,
): AsyncGenerator<Result | string> {
  for await (const line of streamLines("/db/live?typed", { json: [sql], signal })) {
    const { results, error }: TypedResponse = JSON.parse(line);
    if (error !== undefined) throw new Error(error);
    const [result] = results;
    yield result.error ?? resultOf({ type: "ok", response: { result } });
  }
}

/** The connection of the SQL page. */
export class Connection {
  readonly #onChange: (state: TransactionState) => void;
  #state: TransactionState = "none";
  #baton: string | null = null;
  /** A baton is valid once, so requests take turns. */
  #last: Promise<unknown> = Promise.resolve();
  #keepAlive: ReturnType<typeof setTimeout> | undefined;

  constructor(onChange: (state: TransactionState) => void) {
    this.#onChange = onChange;
  }

  /** @throws {Error} with a message for the user. */
  run(statement: Statement, signal?: AbortSignal): Promise<Result> {
    return this.#inTurn(() => this.#run(statement, signal));
  }

  /** For a page that closes: releases the write lock now, instead of after the idle timeout. */
  close(): void {
    if (this.#state !== "open") return;
    const lose = (): void => this.#lose();
    pipeline(this.#baton, [{ type: "close" }], { keepalive: true }).then(lose, lose);
  }

  async #run({ sql, head }: Statement, signal: AbortSignal | undefined): Promise<Result> {
    const isEnd = COMMIT.test(head) || ROLLBACK.test(head);
    if (this.#state === "lost") {
      if (isEnd) this.#setState("none");
      if (ROLLBACK.test(head)) return { columns: [], rows: [], changedRows: 0 };
      throw new Error(isEnd ? `${ROLLED_BACK}, so nothing was committed` : LOST);
    }
    const wasOpen = this.#state === "open";
    let outcome: Outcome | undefined;
    try {
      [outcome] = await this.#send([{ type: "execute", stmt: { sql } }], signal);
    } catch (error) {
      if (isEnd) this.#setState("none");
      const mayHaveRun = error instanceof NoResponse && (!wasOpen || COMMIT.test(head));
      throw mayHaveRun ? new Error(`${error.message}. ${UNKNOWN}`) : error;
    }
    if (outcome?.type === "error" && wasOpen && !isEnd) {
      if (this.#state === "none" || outcome.error.message.startsWith(ROLLED_BACK)) this.#lose();
    }
    return wasOpen ? resultOf(outcome) : await wholeResultOf(outcome, sql, signal);
  }

  async #send(requests: readonly object[], signal?: AbortSignal): Promise<readonly Outcome[]> {
    clearTimeout(this.#keepAlive);
    try {
      const all = [...requests, { type: "get_autocommit" }];
      const { baton, results } = await pipeline(this.#baton, all, { signal: signal ?? null });
      const last = results.at(-1);
      if (last?.type !== "ok") throw new Error(last?.error.message);
      this.#baton = baton;
      this.#setState(last.response.is_autocommit === true ? "none" : "open");
      return results;
    } catch (error) {
      if (this.#state === "open") this.#lose();
      this.#baton = null;
      throw error;
    }
  }

  #lose(): void {
    this.#baton = null;
    this.#setState("lost");
  }

  #setState(state: TransactionState): void {
    this.#state = state;
    this.#onChange(state);
    clearTimeout(this.#keepAlive);
    if (state !== "open") return;
    this.#keepAlive = setTimeout(() => {
      const kept = this.#inTurn(async () => this.#state === "open" && await this.#send([]));
      // The state shows the failure.
      kept.catch(messageOf);
    }, KEEP_ALIVE_MS);
  }

  #inTurn<T>(work: () => Promise<T>): Promise<T> {
    return this.#last = this.#last.then(work, work);
  }
}

async function pipeline(
  baton: string | null,
  requests: readonly object[],
  init: RequestInit = {},
): Promise<{ readonly baton: string | null; readonly results: readonly Outcome[] }> {
  const json = { baton, requests };
  return JSON.parse(await request("/v3/pipeline?infinity", { ...init, method: "POST", json }));
}

/** A pipeline's response is limited to 16 MiB. /db/query has no limit, and refuses to write. */
async function wholeResultOf(
  outcome: Outcome | undefined,
  sql: string,
  signal: AbortSignal | null = null,
): Promise<Result> {
  if (outcome?.type !== "error" || !TOO_LARGE.test(outcome.error.message)) return resultOf(outcome);
  return await readOnlyQuery([sql], signal);
}

function resultOf(outcome: Outcome | undefined): Result {
  if (outcome?.type !== "ok") {
    throw new Error(outcome?.error.message.replace(ERROR_PREFIX, ""));
  }
  const { cols = [], rows = [], affected_row_count = 0 } = outcome.response.result ?? {};
  return { columns: cols.map(({ name }) => name ?? ""), rows, changedRows: affected_row_count };
}
