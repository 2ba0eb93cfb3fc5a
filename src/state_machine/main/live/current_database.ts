/**
 * Holds the open database, and switches to another: for a snapshot, a load, a spill to disk or a
 * change of extensions. All other parts of the state machine pass its gate before they use the threads.
 */
import { runInBackground } from "../../../base/async/background.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { parentPath } from "../../../base/os/files/file_system.ts";
import type { NamedDatabases } from "../catalog/named_databases.ts";
import { Gate } from "./gate.ts";
import type { Host, Threads } from "./host.ts";
import { NO_SPACE_RETRY_MS } from "../../shared/limits.ts";
import type { LiveState } from "../storage/live_state.ts";
import { OpenDatabase } from "./open_database.ts";
import type { OutsideReaders } from "../reads/shared_file.ts";
import type { PendingWrite } from "../writes/pending_write.ts";
import { readGenesis } from "./placeholder.ts";
import { emptyRamFolder } from "./ram_folders.ts";
import { Spill } from "../storage/spill.ts";
import { generationPath } from "../../shared/files/state_folders.ts";

export interface CurrentDatabaseOptions {
  readonly host: Host;
  readonly named: NamedDatabases;
  readonly pending: PendingWrite;
  readonly clock: Clock;
  /** Called when the new threads run, before any request reaches them. */
  readonly onSwitched: () => void;
  /** Called when the live file has moved to the disk. */
  readonly onSpilled: () => void;
  readonly onFatal: (error: unknown) => void;
}

export class CurrentDatabase {
  /** Closed during a switch, when the threads of `database` may no longer respond. */
  readonly gate = new Gate();
  readonly spill: Spill;
  database: OpenDatabase;
  isClosed = false;
  readonly #options: CurrentDatabaseOptions;
  #outsideReaders: OutsideReaders | undefined;
  /** Since when a change of extensions has been waiting for disk space; undefined if none is. */
  #stalledSinceMs: number | undefined;

  constructor(options: CurrentDatabaseOptions, live: LiveState, threads: Threads) {
    this.#options = options;
    this.spill = new Spill(options.clock);
    this.database = new OpenDatabase({ ...options, live, threads });
  }

  get live(): LiveState {
    return this.database.live;
  }

  get threads(): Threads {
    return this.database.threads;
  }

  /** Starts `work` once no switch is in progress. */
  async use<Result>(work: (database: OpenDatabase) => Promise<Result>): Promise<Result> {
    if (this.gate.isClosed) await this.gate.wait();
    return await work(this.database);
  }

  shareReads(readers: OutsideReaders): void {
    this.#outsideReaders = readers;
    this.threads.shareReads(readers);
  }

  /** A change of extensions lacks the disk space to rebuild indexes. */
  onStalled(): void {
    this.#stalledSinceMs ??= this.#options.clock.monotonicMs();
  }

  /** Starts a due spill, or retries a stalled change of extensions, unless a batch is in flight. */
  maybeRestartWriter(batchesInFlight: number): void {
    const { clock, onFatal } = this.#options;
    if (this.gate.isClosed || this.isClosed) return;
    const copy = this.spill.maybeCopyEarly(this.live, this.threads.readGate);
    if (copy) runInBackground(this.database.keepFileFor(copy), onFatal);
    if (batchesInFlight > 0) return;
    const stalledMs = clock.monotonicMs() - (this.#stalledSinceMs ?? Infinity);
    if (this.spill.isDue || stalledMs >= NO_SPACE_RETRY_MS) {
      runInBackground(this.gate.closeFor(() => this.#restartWriter()), onFatal);
    }
  }

  async #restartWriter(): Promise<void> {
    const { path, hold } = this.live;
    this.#stalledSinceMs = undefined;
    const place = this.spill.isDue ? await this.spill.copy(this.live) : undefined;
    if (place !== undefined || this.threads.extensions.isStalled) await this.reopen(place);
    if (this.live.path !== path) {
      this.#options.onSpilled();
      await emptyRamFolder(parentPath(path));
      hold?.release();
    }
    this.#options.pending.notify(this.threads.writer);
    this.spill.end();
  }

  /** Switches to the same content, so queries in flight may finish first. The gate must be closed. */
  async reopen(place: Partial<LiveState> = {}): Promise<void> {
    await this.database.finishReads();
    await this.#switch(() => this.spill.settle(this.live, place));
  }

  /** Switches to a staged generation. The gate must be closed. */
  activate(generation: number): Promise<void> {
    const { reseed, dataDirectory } = this.live;
    const path = generationPath({ dataDirectory, generation });
    this.#options.pending.clear();
    return this.#switch(async () => {
      await this.spill.settle(this.live, {});
      const catalog = await this.#options.named.activate({ dataDirectory, generation });
      const place = await reseed?.(generation) ?? { path };
      const { isPlaceholder, library } = this.live;
      const genesis = isPlaceholder ? readGenesis(library, path) : this.live.genesis;
      return { ...place, generation, catalog, isPlaceholder: false, ...genesis && { genesis } };
    });
  }

  /** `change` runs while no file is open. */
  async #switch(change: () => Promise<Partial<LiveState>>): Promise<void> {
    const { host, pending, named, onSwitched } = this.#options;
    await this.database.finishWork();
    const catalog = await this.database.close({ isClean: true });
    const live = { ...this.live, catalog, record: undefined, ...await change() };
    const threads = await host.startThreads(live, pending, named.onDamage);
    this.database = new OpenDatabase({ ...this.#options, live, threads });
    onSwitched();
    threads.shareReads(this.#outsideReaders);
  }
}
