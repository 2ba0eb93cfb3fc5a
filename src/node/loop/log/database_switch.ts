/**
 * The one way to replace the database (S2): with a snapshot from the leader, a copy that ends a
 * quarantine, or a loaded file. The new file is first staged as a durable generation beside the old
 * one. One snapshot record in the log then makes it the database, so a crash leaves one or the other.
 * A restore stages its file as a load does, and begins a new log with that record.
 */
import { logIndex } from "../../../base/names/ids.ts";
import type { HardState } from "../../../raft/types.ts";
import type { LogPort, SnapshotPoint } from "../../ports/log.ts";
import type { SnapshotPort } from "../../ports/snapshots.ts";

export type SwitchPort = Pick<SnapshotPort, "activateGeneration" | "releaseGenerations">;

/** Nothing else may write the log or apply entries meanwhile. */
export async function switchDatabase(
  { log, stateMachine }: { readonly log: LogPort; readonly stateMachine: SwitchPort },
  staged: SnapshotPoint,
  { hardState, onRecorded }: {
    readonly hardState?: HardState;
    /** Runs once the snapshot record is durable, and before the new database is opened. */
    readonly onRecorded?: () => Promise<void>;
  } = {},
): Promise<void> {
  await recordSnapshot(log, staged, hardState);
  await onRecorded?.();
  await stateMachine.activateGeneration(staged.generation);
  await stateMachine.releaseGenerations(staged.generation);
}

/**
 * Durably writes the snapshot record that selects a generation as the database.
 * @param hardState defaults to the log's own, because the node's commit index may cover entries
 * that are not written yet. The entries in a snapshot are always committed.
 */
export function recordSnapshot(
  log: Pick<LogPort, "hardState" | "saveSnapshotRecord">,
  { index, term, entryChain, configuration, generation }: SnapshotPoint,
  hardState: HardState = log.hardState,
): Promise<void> {
  return log.saveSnapshotRecord({
    snapshotPoint: { index, term, entryChain, configuration, generation },
    hardState: { ...hardState, commit: logIndex(Math.max(hardState.commit, index)) },
  });
}
