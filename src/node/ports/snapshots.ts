/** The state machine's port for snapshots. */
import type { LogIndex } from "../../base/names/ids.ts";
import type { AppliedState } from "./apply.ts";
import type { NamedList } from "./named_databases.ts";

/** Estimates of the two ways to bring a database up to date. */
export interface CatchUpCosts {
  /**
   * The time to apply the entries after `index` again. Entries that were applied before this
   * process started count as 0.
   */
  replayMs(index: number): number;
  /** The time to copy and check the database. */
  readonly copyMs: number;
}

/** Manages the database's files: creates, exports and installs snapshots. */
export interface SnapshotPort {
  /** `copyMs` covers only the default database. */
  readonly costs?: CatchUpCosts;
  readonly named?: NamedList;
  readonly applied: AppliedState;
  /**
   * The database survives a power failure up to here without the log (durable applied index, D3).
   */
  readonly durableIndex: LogIndex;
  /**
   * Makes the database durable up to `applied.index` or later. RAM mode copies the file into a new
   * generation; disk mode only syncs it (D3). The caller then writes the snapshot record.
   */
  snapshot(): Promise<SnapshotOutcome>;
  /** Copies the database into a file to send to a peer. @throws {OperatingError} `disk_full`. */
  exportState(): Promise<StateExport>;
  /** Deletes a file that `exportState` made. A missing file is not an error. */
  dropExport(path: string): Promise<void>;
  /**
   * Moves a complete file from a peer into a new generation, which is verified and durable but not
   * yet in use (atomic snapshot install, S2).
   * @throws {FatalError} if the file is not a database of this cluster.
   */
  stageFile(path: string, options: StageOptions): Promise<SnapshotOutcome>;
  /** Switches to a staged generation. Meanwhile nothing is applied, and reads wait. */
  activateGeneration(generation: number): Promise<void>;
  /**
   * Deletes older generations; call it once the snapshot record is durable. Newer ones stay,
   * because one may be being installed.
   */
  releaseGenerations(generation: number): Promise<void>;
  close(): Promise<void>;
}

export interface StageOptions {
  /** Whether this node may keep its own file of a database that the sender lacks. */
  readonly mayKeepFiles: boolean;
}

export interface SnapshotOutcome extends AppliedState {
  readonly generation: number;
  /** Whether a snapshot from a peer has left out named databases that this node has. */
  readonly keepsOwnFiles?: boolean;
}

/** A self-contained, consistent copy of all databases in one file. */
export interface StateExport extends AppliedState {
  readonly path: string;
  readonly sizeBytes: number;
  /** In ascending order; absent without named databases. */
  readonly skipPoints?: readonly SkipPoint[];
}

/**
 * A point at which the transfer of an export can begin. A receiver that has applied `index` needs
 * only the bytes from `offset` on. `checksum` is the CRC-32C of the bytes before `offset`.
 */
export interface SkipPoint {
  readonly index: number;
  readonly offset: number;
  readonly checksum: number;
}
