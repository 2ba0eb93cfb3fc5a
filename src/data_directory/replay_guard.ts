/**
 * Replay by another build (D8): keeps a build of SQLite from applying writes that this node has
 * already applied with a different one, because acknowledged data could change silently.
 *
 * Invariant: every write after the log's snapshot record that this node has applied, and that its
 * durable database may lack, was applied by the recorded build (build_record.ts) or a predecessor.
 */
import { FatalError, isCode } from "../base/errors/errors.ts";
import { recordSnapshot } from "../node/loop/log/database_switch.ts";
import { hasSqlEntry } from "../node/upkeep/log/sql_entries.ts";
import type { LogPort } from "../node/ports/log.ts";
import type { SnapshotPort } from "../node/ports/snapshots.ts";
import { findAppliedMax } from "../state_machine/main/writes/crash_records.ts";
import type { Logger } from "../base/telemetry/logger.ts";
import {
  buildOf,
  type BuildRecord,
  buildText,
  type LibraryIdentity,
  mayReplay,
  readBuildRecord,
  type RecordPlace,
  removeBuildRecord,
  writeBuildRecord,
} from "./build_record.ts";

export interface ReplayGuardOptions extends RecordPlace {
  readonly library: LibraryIdentity;
  /** Whether the operator accepts a replay by any build (`--allow-cross-build-replay`). */
  readonly allowsCrossBuildReplay: boolean;
  readonly logger: Logger;
}

type State = Pick<SnapshotPort, "applied" | "snapshot" | "releaseGenerations">;

/**
 * An upper bound of the entries that earlier processes have applied. After a power failure it is
 * the end of the log, because an entry is applied before the log stores that it is committed.
 */
export function earlierAppliedMax(
  record: BuildRecord | undefined,
  { path, log }: { readonly path: string; readonly log: Pick<LogPort, "lastIndex"> },
): number {
  return Math.min(record?.appliedMax ?? findAppliedMax(path) ?? Infinity, log.lastIndex);
}

/** One per open data directory. */
export class ReplayGuard {
  readonly #options: ReplayGuardOptions;
  readonly #record: BuildRecord | undefined;
  #earlierAppliedMax = 0;

  /** Use `ReplayGuard.open`. */
  constructor(options: ReplayGuardOptions, record: BuildRecord | undefined) {
    this.#options = options;
    this.#record = record;
  }

  /** Only reads. */
  static async open(options: ReplayGuardOptions): Promise<ReplayGuard> {
    return new ReplayGuard(options, await readBuildRecord(options));
  }

  /** Whether the recorded build is neither this one nor one of its predecessors. */
  get isOtherBuild(): boolean {
    return this.#record !== undefined && !mayReplay(this.#options.library, this.#record.build);
  }

  /** Set by `onStarted`. @see earlierAppliedMax */
  get earlierAppliedMax(): number {
    return this.#earlierAppliedMax;
  }

  get isBuildUnknown(): boolean {
    return this.#record !== undefined && this.#record.build === undefined;
  }

  /**
   * Checks a start with another build without changing anything. `findStateIndex` gives the applied
   * index of the database that the start would use.
   * @throws {FatalError} (65) if the start would replay a write.
   */
  async assertNoReplay(log: LogPort, findStateIndex: () => number): Promise<void> {
    const upTo = earlierAppliedMax(this.#record, { ...this.#options, log });
    if (!(await hasSqlEntry(log, { after: 0, upTo }))) return;
    if (await hasSqlEntry(log, { after: findStateIndex(), upTo })) throw this.#refusal();
  }

  /**
   * Records this build. Call once the database is open, before any entry is applied. A quarantined
   * database (V2) is about to be replaced, so a replay cannot harm it.
   * @throws {FatalError} (65) if the node must not start.
   */
  async onStarted(
    { log, state, isQuarantined }: {
      readonly log: LogPort;
      readonly state: State;
      readonly isQuarantined: boolean;
    },
  ): Promise<void> {
    const { library, logger } = this.#options;
    const record = this.#record;
    const upTo = this.#earlierAppliedMax = earlierAppliedMax(record, { ...this.#options, log });
    const build = buildOf(library);
    const isReplaying = (): Promise<boolean> =>
      hasSqlEntry(log, { after: state.applied.index, upTo });
    if (record === undefined && await isReplaying()) {
      logger.warn("Replaying writes without a record of the SQLite build that first applied them", {
        build: buildText(build),
      });
    }
    if (this.isOtherBuild && !isQuarantined) {
      if (await isReplaying() || !(await makeDurable(log, state))) this.#requireConsent();
    }
    if (await writeBuildRecord(this.#options, { build, appliedMax: null })) return;
    // A node starts on a full disk, to serve reads. The old record may stay only if it is true.
    if (record?.appliedMax === null && buildText(record.build) === buildText(build)) return;
    await removeBuildRecord(this.#options);
    logger.warn("Cannot record the SQLite build: the disk is full");
  }

  /**
   * Records how far this node has applied. Call at shutdown, once apply has stopped.
   * @returns whether a later start may have to replay a write.
   */
  async onStopped(log: LogPort, appliedIndex: number): Promise<boolean> {
    // A node that is stopped during a replay has not reached what earlier processes applied.
    const appliedMax = Math.max(appliedIndex, this.#earlierAppliedMax);
    // On a full disk the record stays as after a crash, which errs on the safe side.
    await writeBuildRecord(this.#options, { build: buildOf(this.#options.library), appliedMax });
    return await hasSqlEntry(log, { after: 0, upTo: appliedMax });
  }

  #requireConsent(): void {
    const { allowsCrossBuildReplay, library, logger } = this.#options;
    if (!allowsCrossBuildReplay) throw this.#refusal();
    logger.warn("Replaying writes with another build of SQLite; acknowledged data may change", {
      earlier: buildText(this.#record?.build),
      build: buildText(buildOf(library)),
    });
  }

  #refusal(): FatalError {
    const { path, library } = this.#options;
    return new FatalError(
      65,
      `Cannot start on ${path}: writes that were applied with ${buildText(this.#record?.build)} ` +
        `would be replayed with ${buildText(buildOf(library))}, which can change acknowledged ` +
        "data. Start the node with the earlier build, wait until it is ready, and stop it with " +
        "SIGTERM; or accept the risk with --allow-cross-build-replay",
    );
  }
}

/**
 * Takes a snapshot of a database that the earlier build left behind, for example in memory.
 * Otherwise its loss would make this build replay the earlier build's writes.
 * @returns false if the disk is full.
 */
async function makeDurable(log: LogPort, state: State): Promise<boolean> {
  if (!(await hasSqlEntry(log, { after: 0, upTo: state.applied.index }))) return true;
  try {
    const snapshotPoint = await state.snapshot();
    await recordSnapshot(log, snapshotPoint);
    await state.releaseGenerations(snapshotPoint.generation);
    return true;
  } catch (error) {
    if (isCode(error, "disk_full")) return false;
    throw error;
  }
}
