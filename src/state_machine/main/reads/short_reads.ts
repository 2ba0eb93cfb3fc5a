/**
 * Serves short reads on the thread that received them, because a round trip to a reader thread costs
 * more than a point read. Reads that arrive in one turn of the event loop run together at its end,
 * in one read transaction for each database. Running each on arrival, between requests, takes twice as
 * long. The caller restarts a read that turns out to be long on a reader thread.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { NO_EXTENSIONS } from "../../../command/extension_list.ts";
import { bodyLength, type QueryRequest } from "../../../command/request.ts";
import type { ShortReadOutcome } from "../../../node/ports/queries.ts";
import type { Library } from "../../../sqlite/library.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import { SHORT_READ_CHARACTERS_MAX, SHORT_READS_MS_MAX } from "../../shared/limits.ts";
import type { ShortConnections, ShortConnectionsOptions } from "./short_connections.ts";
import type { ShortRead } from "./short_reader.ts";

interface Waiting extends ShortRead {
  readonly file: DatabaseFile | undefined;
  readonly resolve: (outcome: ShortReadOutcome) => void;
}

export interface ShortReadsOptions extends ShortConnectionsOptions {
  /** If false, no read is short. */
  readonly isPossible: boolean;
}

/** Short reads must be interruptible. */
export function allowsShortReads(library: Pick<Library, "isPinned">, extensions: string): boolean {
  return library.isPinned && extensions === NO_EXTENSIONS;
}

/** One instance per live file and thread. */
export class ShortReads {
  readonly #options: ShortReadsOptions;
  #waiting: Waiting[] = [];
  #connections: ShortConnections | undefined;
  #isScheduled = false;
  #isClosed = false;

  constructor(options: ShortReadsOptions) {
    this.#options = options;
  }

  /** Number of reads that have not run yet. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /**
   * The `index` of a result is the applied index of its database's file.
   * @see ReadersPort.queryShort
   */
  query(
    request: QueryRequest,
    options: { readonly unified: boolean },
    file?: DatabaseFile,
  ): Promise<ShortReadOutcome> | undefined {
    if (!this.#options.isPossible || bodyLength(request.body) > SHORT_READ_CHARACTERS_MAX) {
      return undefined;
    }
    return new Promise((resolve) => {
      this.#waiting.push({ request, isUnified: options.unified, file, resolve });
      this.#schedule();
    });
  }

  /** Cancels a read that has not run yet. The reader pool does not know about it at this point. */
  cancel(id: number): void {
    const place = this.#waiting.findIndex(({ request }) => request.id === id);
    const [canceled] = place < 0 ? [] : this.#waiting.splice(place, 1);
    canceled?.resolve(new OperatingError("canceled", "context canceled"));
  }

  /** Waits until every queued read has been tried. */
  async finish(): Promise<void> {
    while (this.#waiting.length > 0) await this.#options.clock.sleep(0);
  }

  /**
   * Call when a named database's file was replaced or deleted. Its queued reads go to a reader
   * thread.
   */
  forget(id: number): void {
    for (const { file, resolve } of this.#waiting) if (file?.id === id) resolve(undefined);
    this.#waiting = this.#waiting.filter(({ file }) => file?.id !== id);
    this.#connections?.forget(id);
  }

  /** Closes the connections. Reads that are still queued count as long. */
  async close(): Promise<void> {
    const connections = this.#connections;
    this.#isClosed = true;
    this.#connections = undefined;
    this.#runAll();
    await connections?.close();
  }

  readonly #schedule = (): void => {
    if (this.#isScheduled || this.#waiting.length === 0) return;
    this.#isScheduled = true;
    if (this.#connections !== undefined) {
      this.#options.clock.atEndOfTurn(() => this.#runAll());
      return;
    }
    // Imported on the first read: the module takes several megabytes and more than one turn to
    // load.
    const loading = import("./short_connections.ts").then(({ ShortConnections }) => {
      if (!this.#isClosed) {
        this.#connections ??= new ShortConnections(this.#options, this.#schedule);
      }
      this.#runAll();
    });
    runInBackground(loading, this.#options.onFatal);
  };

  #runAll(): void {
    const { clock, onFatal } = this.#options;
    const waiting = this.#waiting;
    this.#waiting = [];
    this.#isScheduled = false;
    try {
      if (waiting.every(({ file }) => file === undefined)) return this.#run(waiting);
      const untilMs = clock.monotonicMs() + SHORT_READS_MS_MAX;
      for (const reads of Map.groupBy(waiting, ({ file }) => file?.id).values()) {
        if (clock.monotonicMs() < untilMs) this.#run(reads);
        else {
          this.#waiting.push(...reads);
          this.#schedule();
        }
      }
    } catch (error) {
      onFatal(error);
    }
  }

  /** @param reads must all be for the same database. */
  #run(reads: readonly Waiting[]): void {
    const reader = reads[0] && this.#connections?.use(reads[0].file);
    if (reader === "opening") return void this.#waiting.push(...reads);
    const outcomes = reader?.runAll(reads) ?? [];
    reads.forEach(({ resolve }, place) => resolve(outcomes[place]));
  }
}
