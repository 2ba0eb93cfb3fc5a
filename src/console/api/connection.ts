/**
 * SQL over libSQL's protocol, whose streams are connections with real transactions.
 *
 * If a transaction ends without the user's COMMIT or ROLLBACK, nothing runs until they have ended it
 * too. Its remaining statements would otherwise commit one by one.
 */
import { hasReason, receivedError } from "../../base/errors/error_reasons.ts";
import { messageOf } from "../../base/errors/errors.ts";
import {
  HranaClient,
  type Outcome,
  PIPELINE_PATH,
  type PipelineResponse,
  withoutErrorPrefix,
} from "../../tools/hrana_client/hrana_client.ts";
import { UNCOUNTED } from "../../base/sql_text/shape.ts";
import type { Statement } from "../sql/statements.ts";
import type { Rows, Value } from "../sql/values.ts";
import { request, streamLines } from "./http.ts";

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

const COMMIT = /^(COMMIT|END)\b/;
const ROLLBACK = /^ROLLBACK( TRANSACTION)?$/;
/** Running one of these twice does no harm. */
const REPEATABLE = /^(SELECT|VALUES|EXPLAIN|BEGIN)\b/;
const FOREIGN_BATON = /^The baton is not valid/;
const RESET =
  "The node now belongs to another cluster, so this did not run, and all pragmas are reset";
const LOST = "The transaction was rolled back, so this did not run. Run ROLLBACK to continue";
const NOT_COMMITTED = "The transaction was rolled back, so nothing was committed";
const UNKNOWN = "If this was a write, check whether it took effect";

/** Runs one of the console's own queries outside any transaction. @throws {Error} */
export async function query(
  sql: string,
  { args = [], signal = null }: {
    readonly args?: readonly Value[];
    readonly signal?: AbortSignal | null;
  } = {},
): Promise<Result> {
  const requests = [{ type: "execute", stmt: { sql: UNCOUNTED + sql, args } }, { type: "close" }];
  const { results: [outcome = {}] } = await post({ baton: null, requests }, { signal });
  return args.length > 0 ? resultOf(outcome) : await wholeResultOf(outcome, sql, signal);
}

/** Runs SQL, followed by its parameters, through a route that refuses to write. @throws {Error} */
export async function readOnlyQuery(
  statement: readonly [string, ...null[]],
  signal: AbortSignal | null = null,
): Promise<Result> {
  const text = await request("/db/query?typed&level=weak", {
    method: "POST",
    json: [statement],
    signal,
  });
  const body: TypedResponse = JSON.parse(text);
  const [result] = body.results;
  const error = body.error ?? result.error;
  if (error !== undefined) throw receivedError("internal", error);
  return resultOf({ response: { result } });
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
    yield result.error ?? resultOf({ response: { result } });
  }
}

/** The connection of the SQL page. */
export class Connection {
  readonly #onChange: (state: TransactionState) => void;
  #state: TransactionState = "none";
  #stream = this.#openStream(null);
  /** The pragmas set in the open or lost transaction. The stream's `idleBaton` lacks them. */
  #pragmas: string[] = [];
  /** Statements take turns, so that each sees the state that the previous one has left. */
  #last: Promise<unknown> = Promise.resolve();

  constructor(onChange: (state: TransactionState) => void) {
    this.#onChange = onChange;
  }

  get isInTransaction(): boolean {
    return this.#state === "open";
  }

  /** @throws {Error} with a message for the user. */
  run(statement: Statement, signal?: AbortSignal): Promise<Result> {
    const run = (): Promise<Result> => this.#run(statement, signal);
    return this.#last = this.#last.then(run, run);
  }

  /** For a page that closes: releases the write lock now, instead of after the idle timeout. */
  async close(): Promise<void> {
    if (this.#state !== "open") return;
    await this.#stream.close();
    this.#lose();
  }

  async #run({ sql, head }: Statement, signal: AbortSignal | undefined): Promise<Result> {
    const isEnd = COMMIT.test(head) || ROLLBACK.test(head);
    if (this.#state === "lost") {
      if (isEnd) this.#setState("none");
      if (ROLLBACK.test(head)) return { columns: [], rows: [], changedRows: 0 };
      throw new Error(isEnd ? NOT_COMMITTED : LOST);
    }
    const wasOpen = this.#state === "open";
    const isOnce = !wasOpen && !REPEATABLE.test(head);
    let outcome: Outcome<WireResult>;
    try {
      if (!wasOpen) await this.#restorePragmas();
      outcome = await this.#stream[isOnce ? "executeOnce" : "execute"](sql, signal);
    } catch (error) {
      if (isEnd) this.#setState("none");
      const message = messageOf(error);
      if (FOREIGN_BATON.test(message)) {
        [this.#stream, this.#pragmas] = [this.#openStream(null), []];
        throw new Error(RESET);
      }
      throw isOnce || COMMIT.test(head) ? new Error(`${message}. ${UNKNOWN}`) : error;
    }
    if (this.#stream.isInTransaction) {
      this.#setState("open");
      if (setsPragma({ sql, head }, outcome)) this.#pragmas.push(sql);
    } else if (outcome.error !== undefined && wasOpen && !isEnd) this.#lose();
    else {
      this.#setState("none");
      this.#pragmas = [];
    }
    return wasOpen ? resultOf(outcome) : await wholeResultOf(outcome, sql, signal);
  }

  /** Sets those of a lost transaction in another, so that each has the effect that it had there. */
  async #restorePragmas(): Promise<void> {
    if (this.#pragmas.length === 0) return;
    const { error } = await this.#stream.sequence(
      ["BEGIN", ...this.#pragmas, "ROLLBACK"].join(";"),
    );
    if (error !== undefined) {
      this.#lose();
      throw new Error(`Cannot restore the connection's pragmas: ${error.message}`);
    }
    this.#pragmas = [];
  }

  #openStream(baton: string | null): HranaClient<WireResult> {
    return new HranaClient({
      post: (json, { isBackground: keepalive, signal = null }) => post(json, { keepalive, signal }),
      errorClass: Error,
      onLost: () => this.#lose(),
      baton,
    });
  }

  #lose(): void {
    this.#stream = this.#openStream(this.#stream.idleBaton);
    if (this.#state === "open") this.#setState("lost");
  }

  #setState(state: TransactionState): void {
    this.#state = state;
    this.#onChange(state);
  }
}

function setsPragma({ sql, head }: Statement, { response }: Outcome<WireResult>): boolean {
  const columnCount = response?.result?.cols.length;
  return /^PRAGMA\b/.test(head) && columnCount !== undefined &&
    (columnCount === 0 || sql.includes("="));
}

async function post(
  json: object,
  init: Pick<RequestInit, "keepalive" | "signal">,
): Promise<PipelineResponse<WireResult>> {
  return JSON.parse(await request(`/${PIPELINE_PATH}`, { ...init, method: "POST", json }));
}

/** A pipeline's response is limited to 16 MiB. /db/query has no limit, and refuses to write. */
async function wholeResultOf(
  outcome: Outcome<WireResult>,
  sql: string,
  signal: AbortSignal | null = null,
): Promise<Result> {
  try {
    if (outcome.error?.code === "TOO_LARGE") return await readOnlyQuery([sql], signal);
  } catch (error) {
    if (!hasReason(error, "write_refused")) throw error;
  }
  return resultOf(outcome);
}

function resultOf({ error, response }: Outcome<WireResult>): Result {
  if (error !== undefined) throw new Error(withoutErrorPrefix(error.message));
  const { cols = [], rows = [], affected_row_count = 0 } = response?.result ?? {};
  return { columns: cols.map(({ name }) => name ?? ""), rows, changedRows: affected_row_count };
}
