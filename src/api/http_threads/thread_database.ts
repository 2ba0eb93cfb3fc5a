/**
 * The database as an HTTP thread sees it. Short reads run on the thread's own connection, and those
 * of one turn share a confirmation from the main thread. Everything else goes there.
 */
import type { Users } from "../auth/users.ts";
import { failureOf } from "../../base/errors/errors.ts";
import { logIndex } from "../../base/names/ids.ts";
import {
  bodyLength,
  type DatabaseResponse,
  type ExecuteRequest,
  type MixedRequest,
  type QueryRequest,
  type RequestClient,
} from "../../command/request.ts";
import { assertTokenHolds } from "../http/access/access_guard.ts";
import type { Counters } from "../http/shared/counters.ts";
import type { RequestId } from "../../command/deduplication.ts";
import type { DataPort, Lookup } from "../../node/ports/clients.ts";
import { FORWARD_TIMEOUT_MS_DEFAULT } from "../../node/limits.ts";
import type { QueryOutcome, ShortReadOutcome } from "../../node/ports/queries.ts";
import { type ConfirmedLevel, isAnswerAt } from "../../node/member/read/read_confirmations.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Library } from "../../sqlite/library.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import { databaseFile } from "../../state_machine/shared/files/catalog_paths.ts";
import type { ConnectionBudget } from "../../state_machine/shared/connections/connection_budget.ts";
import { SHORT_READ_CHARACTERS_MAX } from "../../state_machine/shared/limits.ts";
import { withIndexAtLeast } from "../../state_machine/main/answer_index.ts";
import { ReadGate } from "../../state_machine/shared/connections/read_gate.ts";
import type { SharedFile } from "../../state_machine/main/reads/shared_file.ts";
import { ShortReads } from "../../state_machine/main/reads/short_reads.ts";
import { shareStatementCounters } from "../../base/telemetry/statement_counters.ts";
import type { ReadPermit } from "./read_permit.ts";
import type { ChannelToMain, Results } from "./services.ts";
import { receiveContent } from "./streams.ts";
import type { ThreadCatalog } from "./thread_catalog.ts";
// Loaded now, because there may be no file descriptor for it at the first read.
import "../../state_machine/main/reads/short_connections.ts";

export interface ThreadDatabaseOptions {
  readonly main: ChannelToMain;
  readonly users: Users | undefined;
  readonly catalog: ThreadCatalog;
  readonly budget: ConnectionBudget;
  readonly permit: ReadPermit;
  readonly counters: Counters;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
}

interface Confirmation {
  /** The shortest among its reads. */
  timeoutMs: number;
  /** The strictest among its reads. */
  level: ConfirmedLevel;
  readonly index: Promise<number | undefined>;
}

export class ThreadDatabase implements DataPort {
  readonly #options: ThreadDatabaseOptions;
  #folder = "";
  #library: Library | undefined;
  /** Undefined while the file is not shared. */
  #reads: ShortReads | undefined;
  /** The confirmation that is requested at the end of this turn. */
  #next: Confirmation | undefined;
  /** The last confirmed index, and whether the one before was the same. */
  #confirmed: { readonly index: number | undefined; readonly isQuiet: boolean } | undefined;

  constructor(options: ThreadDatabaseOptions) {
    this.#options = options;
  }

  openFile({ location, path, gate, counters, folder }: SharedFile): void {
    this.#folder = folder;
    shareStatementCounters(counters);
    const { clock, onFatal, budget } = this.#options;
    this.#reads = new ShortReads({
      ...{ clock, onFatal, budget, isPossible: true, gate: new ReadGate(gate) },
      live: { library: this.#library ??= openLibrary(location), path },
    });
  }

  async closeFile(): Promise<void> {
    const reads = this.#reads;
    this.#reads = undefined;
    await reads?.close();
  }

  forget(id: number): void {
    this.#options.catalog.forget(id);
    this.#reads?.forget(id);
  }

  execute(request: ExecuteRequest): Promise<DatabaseResponse> {
    return this.#options.main.call("execute", request).then(this.#receive);
  }

  query(request: QueryRequest): Promise<DatabaseResponse> {
    return this.#read("query", request);
  }

  request(request: MixedRequest): Promise<DatabaseResponse> {
    return this.#read("request", request);
  }

  lookUp(id: RequestId, client: RequestClient): Promise<Lookup> {
    return this.#options.main.call("lookUp", { id, client });
  }

  cancel(id: number): void {
    this.#reads?.cancel(id);
    this.#options.main.notify("cancel", id);
  }

  async #read(kind: "query" | "request", request: MixedRequest): Promise<DatabaseResponse> {
    const { main, permit, clock } = this.#options;
    const options = { unified: kind === "request" };
    const isSmall = bodyLength(request.body) <= SHORT_READ_CHARACTERS_MAX;
    const mayRun = this.#reads !== undefined && request.idempotencyKey === undefined && isSmall;
    if (mayRun && permit.permits(request)) {
      const outcome = await this.#runHere(request, options);
      const isAnswer = isAnswerAt(outcome, request.minIndex?.index ?? 0);
      if (isAnswer && permit.permits(request)) return this.#answer(outcome);
    } else if (mayRun && permit.permitsConfirmed(request)) {
      const startedMs = clock.monotonicMs();
      const confirmed = this.#confirm(request);
      const early = this.#confirmed?.isQuiet ? this.#runHere(request, options) : undefined;
      const index = await confirmed;
      let outcome = await early;
      if (index !== undefined && !isAnswerAt(outcome, index)) {
        outcome = await this.#runHere(request, options);
      }
      if (isAnswerAt(outcome, index) && permit.permitsConfirmed(request)) {
        return this.#answer(outcome);
      }
      if (index === undefined) request = withTimeSpent(request, clock.monotonicMs() - startedMs);
    }
    return this.#receive(await main.call(kind, request));
  }

  async #runHere(
    request: QueryRequest,
    options: { readonly unified: boolean },
  ): Promise<ShortReadOutcome> {
    const { appliedIndex } = this.#options.catalog.stamps;
    const outcome =
      await (request.database
        ? this.#runNamed(request, options)
        : this.#reads?.query(request, options));
    return isAnswerAt(outcome, 0) ? withIndexAtLeast(outcome, logIndex(appliedIndex)) : outcome;
  }

  /**
   * The result counts only if the file was at the last entry that the main thread knows. An earlier one
   * may be outdated, and a later one may follow the end of the client's access (http/access/access_guard.ts).
   */
  async #runNamed(
    request: QueryRequest,
    options: { readonly unified: boolean },
  ): Promise<ShortReadOutcome> {
    const { catalog, users } = this.#options;
    const database = catalog.find(request.database ?? 0);
    if (database === undefined) return undefined;
    const outcome = await this.#reads?.query(
      request,
      options,
      databaseFile(this.#folder, database),
    );
    // In this order, the stamp is at least as new as the index.
    const isKnown = isAnswerAt(outcome, 0) &&
      outcome.index === catalog.stamps.lastIndexOf(database.id) &&
      catalog.isCurrent(database);
    if (!isKnown) return undefined;
    return await failureOf(assertTokenHolds(users, request.credentials, database)) ?? outcome;
  }

  #answer({ results, index }: QueryOutcome & { readonly kind: "answer" }): DatabaseResponse {
    this.#options.counters.add("thread_reads");
    return { results, raftIndex: 0, stateIndex: index };
  }

  /** @see ReadRequests.confirmReads */
  #confirm(request: QueryRequest): Promise<number | undefined> {
    const { main, clock } = this.#options;
    const timeoutMs = confirmationTimeoutMs(request);
    const next: Confirmation = this.#next ??= {
      timeoutMs,
      level: "weak",
      index: new Promise<void>((resolve) => clock.atEndOfTurn(resolve)).then(async () => {
        this.#next = undefined;
        const index = await main.call("confirmReads", {
          timeoutMs: next.timeoutMs,
          level: next.level,
        });
        this.#confirmed = { index, isQuiet: index === this.#confirmed?.index };
        return index;
      }),
    };
    next.timeoutMs = Math.min(next.timeoutMs, timeoutMs);
    if (request.level === "linearizable") next.level = "linearizable";
    return next.index;
  }

  readonly #receive = ([content, raftIndex, stateIndex]: Results): DatabaseResponse => {
    const results = receiveContent(this.#options.main, content);
    return stateIndex === undefined ? { results, raftIndex } : { results, raftIndex, stateIndex };
  };
}

function confirmationTimeoutMs(request: QueryRequest): number {
  if (request.level === "linearizable") return request.linearizableTimeoutMs;
  return request.leaderTimeoutMs ?? FORWARD_TIMEOUT_MS_DEFAULT;
}

/** The same read, with the time left that a failed confirmation has not used. */
function withTimeSpent(request: MixedRequest, spentMs: number): MixedRequest {
  const leftMs = Math.max(1, confirmationTimeoutMs(request) - spentMs);
  return request.level === "linearizable"
    ? { ...request, linearizableTimeoutMs: leftMs }
    : { ...request, leaderTimeoutMs: leftMs };
}
