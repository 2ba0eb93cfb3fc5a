/** The threads and the disk of a state machine: the system's (system_host.ts), or the simulator's. */
import type { LoadPort } from "../../../node/ports/load_port.ts";
import type { CatalogRecord } from "../../catalog/catalog.ts";
import type { LoadedExtensions } from "../writes/extensions.ts";
import type { FileDamage } from "../../shared/files/file_damage.ts";
import type { Comparisons } from "../integrity/comparisons.ts";
import type { StateScans } from "../integrity/state_scans.ts";
import type { LiveState } from "../storage/live_state.ts";
import type { LoadFiles, LoadFilesOptions } from "../load/load_files.ts";
import type { ReadGate } from "../../shared/connections/read_gate.ts";
import type { ReadSnapshots } from "../reads/read_snapshots.ts";
import type { ReaderPool } from "../reads/reader_pool.ts";
import type { OutsideReaders } from "../reads/shared_file.ts";
import type { ShortReads } from "../reads/short_reads.ts";
import type { PendingWrite } from "../writes/pending_write.ts";
import type { CopiedState } from "../../jobs/copy/copied_state.ts";
import type { CopyRequest } from "../../jobs/copy/copy_worker.ts";
import type { GenerationPlace } from "../../shared/files/state_folders.ts";
import type { WriterState } from "../../channels/writer_messages.ts";
import type { WriterPort } from "../writes/writer_thread.ts";
import type { CatalogChange } from "../../catalog/catalog.ts";

/** The functions on files are those of shared/files/state_folders.ts. */
export interface Host {
  /** Waits only for the writer. */
  startThreads(
    live: LiveState,
    pending: PendingWrite,
    onDamage: (damage: FileDamage) => void,
  ): Promise<Threads>;
  copyOnThread(request: CopyRequest): Promise<CopiedState>;
  openLoads(options: LoadFilesOptions): LoadPort & Pick<LoadFiles, "claim" | "close">;
  liveFileBytes(path: string): number;
  requireFile(path: string): number;
  outgoingPath(dataDirectory: string, index: number): string;
  adoptFile(from: string, place: GenerationPlace): Promise<string>;
  removeUnused(path: string): Promise<void>;
  removeOlderGenerations(place: GenerationPlace): Promise<void>;
}

/** The threads that have one live file open, and serve the named databases too. */
export interface Threads {
  /** What the writer has found in the file. */
  readonly opened: WriterState;
  readonly extensions: LoadedExtensions;
  readonly writer: WriterPort;
  readonly pool:
    & Pick<ReaderPool, "query" | "changes" | "encode">
    & Pick<ReaderPool, "readers" | "inFlight" | "cancel" | "failAll" | "finish">;
  /** Runs on the main thread, in front of the pool. */
  readonly shortReads: Pick<ShortReads, "query" | "waiting" | "cancel" | "finish">;
  readonly snapshots: Pick<ReadSnapshots, "open">;
  /** Every read of the file must pass this gate first. */
  readonly readGate: ReadGate;
  /** Undefined if the SQLite library has no row digest, and in a replay. */
  readonly comparisons: Pick<Comparisons, "begin" | "digest"> | undefined;
  readonly scans: Pick<StateScans, "scan" | "cancel">;
  /** Lets other threads read the file until it is closed. */
  shareReads(readers: OutsideReaders | undefined): void;
  /** Ends the reads of a database that was dropped, loaded or lost. */
  forget(change: CatalogChange): void;
  /**
   * Aborts all reads and ends the threads. A writer that may have failed is not asked to close.
   * @returns the writer's catalog, for the next one.
   */
  close(options: { readonly isClean: boolean }): Promise<CatalogRecord | undefined>;
}
