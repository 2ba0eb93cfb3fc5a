/**
 * The database as an HTTP thread sees it. Short reads that need no confirmation run on the thread's
 * own connection. Everything else goes to the main thread.
 */
import type {
  DatabaseResponse,
  ExecuteRequest,
  MixedRequest,
  QueryRequest,
} from "../../command/request.ts";
import type { Counters } from "../../http/counters.ts";
import type { DataPort } from "../../http/database_port.ts";
import type { Clock } from "../../os/clock.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import type { Library } from "../../sqlite/library.ts";
import { ReadGate } from "../../state_machine/reader/read_gate.ts";
import type { SharedFile } from "../../state_machine/reader/shared_file.ts";
// Loaded now, because there may be no file descriptor for it at the first read.
import "../../state_machine/reader/short_reader.ts";
import { ShortReads } from "../../state_machine/reader/short_reads.ts";
import type { ReadPermit } from "./read_permit.ts";
import type { ChannelToMain, Results } from "./services.ts";
import { receiveContent } from "./streams.ts";
import { shareStatementCounters } from "../../telemetry/statement_counters.ts";

export interface ThreadDatabaseOptions {
  readonly main: ChannelToMain;
  readonly permit: ReadPermit;
  readonly counters: Counters;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
}

export class ThreadDatabase implements DataPort {
  readonly #options: ThreadDatabaseOptions;
  #library: Library | undefined;
  /** Undefined while the file is not shared. Yields undefined for a read that is not short. */
  #reads: ShortReads<undefined> | undefined;

  constructor(options: ThreadDatabaseOptions) {
    this.#options = options;
  }

  openFile({ location, path, gate, counters }: SharedFile): void {
    shareStatementCounters(counters);
    const { clock, onFatal } = this.#options;
    this.#reads = new ShortReads({
      ...{ clock, onFatal, isPossible: true, gate: new ReadGate(gate) },
      live: { library: this.#library ??= openLibrary(location), path },
      pool: { query: () => Promise.resolve(undefined) },
    });
  }

  closeFile(): void {
    this.#reads?.close();
    this.#reads = undefined;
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

  cancel(id: number): void {
    this.#reads?.cancel(id);
    this.#options.main.notify("cancel", id);
  }

  async #read(kind: "query" | "request", request: MixedRequest): Promise<DatabaseResponse> {
    const { main, permit } = this.#options;
    const reads = this.#reads;
    if (reads !== undefined && request.idempotencyKey === undefined && permit.permits(request)) {
      const outcome = await reads.query(request, { unified: kind === "request" });
      const isAnswer = outcome?.kind === "answer" &&
        outcome.index >= (request.minIndex?.index ?? 0);
      if (isAnswer && permit.permits(request)) {
        this.#options.counters.add("thread_reads");
        return { results: outcome.results, raftIndex: 0, stateIndex: outcome.index };
      }
    }
    return this.#receive(await main.call(kind, request));
  }

  readonly #receive = ([content, raftIndex, stateIndex]: Results): DatabaseResponse => {
    const results = receiveContent(this.#options.main, content);
    return stateIndex === undefined ? { results, raftIndex } : { results, raftIndex, stateIndex };
  };
}
