/**
 * The connections for short reads. The thread that runs the reads must not wait for a disk (E7), so
 * background threads open and close the connections.
 */
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { Timer } from "../../../base/os/clock.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import type { ConnectionBudget } from "../../shared/connections/connection_budget.ts";
import { CACHE_TICK_MS, ConnectionCache } from "../../shared/connections/connection_cache.ts";
import { connectInBackground, readerBytes } from "../../readers/reader.ts";
import { ShortReader, type ShortReaderOptions } from "./short_reader.ts";

/**
 * The most background threads that open or close connections at once. The same thread pool writes
 * the log, and a stalled disk must not block all of it.
 */
const THREADS_MAX = 2;
const OPENING_MAX = 256;

/** How long reads wait for a connection. They then go to a reader thread. */
export const OPEN_WAIT_MS_MAX = 100;

export interface ShortConnectionsOptions extends ShortReaderOptions {
  readonly budget: ConnectionBudget;
  readonly onFatal: (error: unknown) => void;
}

interface Opening {
  /** A failed attempt is remembered until the next tick, so that not every read retries it. */
  state: "awaited" | "late" | "failed";
}

export class ShortConnections {
  readonly #options: ShortConnectionsOptions;
  readonly #onChange: () => void;
  #default: ShortReader | undefined;
  readonly #named: ConnectionCache<ShortReader>;
  readonly #opening = new Map<number, Opening>();
  /** For each background thread, the promise of its last queued task. */
  readonly #queues: Promise<void>[] = Array(THREADS_MAX).fill(Promise.resolve());
  #timer: Timer | undefined;
  /** False if the file system of the named databases cannot tell what is cached. */
  #servesNamed = true;

  /** @param onChange is called when `use` may no longer return `opening`. */
  constructor(options: ShortConnectionsOptions, onChange: () => void) {
    this.#options = options;
    this.#onChange = onChange;
    this.#named = new ConnectionCache({
      budget: options.budget,
      sizeOf: ({ connection }) => readerBytes(connection),
      close: (reader) => this.#close(reader),
    });
  }

  /**
   * Returns the database's reader, and starts to open it if necessary.
   * @param file undefined for the default database.
   * @returns undefined if the database's reads must go to a reader thread.
   */
  use(file: DatabaseFile | undefined): ShortReader | "opening" | undefined {
    if (file !== undefined && !this.#servesNamed) return undefined;
    const reader = file === undefined ? this.#default : this.#named.use(file.id);
    if (file !== undefined && reader?.isUnsupported) this.#servesNamed = false;
    if (reader !== undefined) return reader;
    const wanted = file ?? { id: DEFAULT_DATABASE, path: this.#options.live.path };
    const opening = this.#opening.get(wanted.id) ?? this.#beginOpening(wanted);
    return opening?.state === "awaited" ? "opening" : undefined;
  }

  /** Closes the connection to a named database whose file was replaced or deleted. */
  forget(id: number): void {
    this.#opening.delete(id);
    this.#named.close(id);
  }

  async close(): Promise<void> {
    this.#timer?.cancel();
    this.#opening.clear();
    this.#named.closeAll();
    if (this.#default !== undefined) this.#close(this.#default);
    this.#default = undefined;
    await Promise.all(this.#queues);
  }

  #beginOpening(file: DatabaseFile): Opening | undefined {
    if (this.#opening.size >= OPENING_MAX) return undefined;
    const opening: Opening = { state: "awaited" };
    const isWanted = (): boolean => this.#opening.get(file.id) === opening;
    const endWait = (state: Opening["state"]): void => {
      opening.state = state;
      this.#onChange();
    };
    const deadline = this.#options.clock.startTimer(OPEN_WAIT_MS_MAX, () => endWait("late"));
    this.#opening.set(file.id, opening);
    this.#keepTicking();
    this.#enqueue(async () => {
      try {
        if (isWanted()) await this.#open(file, isWanted);
      } catch (error) {
        // A reader thread will get the same error, and report it.
        if (!(error instanceof SqliteError)) throw error;
      } finally {
        deadline.cancel();
      }
      endWait("failed");
    });
    return opening;
  }

  async #open({ id, path }: DatabaseFile, isWanted: () => boolean): Promise<void> {
    const { live: { library }, gate } = this.#options;
    const isCachedOnly = id !== DEFAULT_DATABASE || this.#options.isCachedOnly === true;
    const connection = await connectInBackground(library, { path, gate, isCachedOnly });
    if (!isWanted()) return await connection.closeInBackground();
    const reader = new ShortReader(connection, id, { ...this.#options, isCachedOnly });
    if (id === DEFAULT_DATABASE) this.#default = reader;
    else this.#named.add(id, () => reader);
    this.#opening.delete(id);
  }

  #close({ connection }: ShortReader): void {
    this.#enqueue(() => connection.closeInBackground());
  }

  #enqueue(work: () => Promise<void>): void {
    const done = Promise.resolve(this.#queues.shift()).then(work).catch(this.#options.onFatal);
    this.#queues.push(done);
  }

  #keepTicking(): void {
    this.#timer ??= this.#options.clock.startTimer(CACHE_TICK_MS, () => {
      this.#timer = undefined;
      this.#named.tick();
      while (this.#named.closeSurplus());
      for (const [id, { state }] of this.#opening) if (state === "failed") this.#opening.delete(id);
      if (this.#named.size + this.#opening.size > 0) this.#keepTicking();
    });
  }
}
