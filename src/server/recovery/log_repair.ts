/**
 * `dust recover --cut-log DATA_DIR`: a node by itself whose log is damaged goes on with what it has before the damage.
 * The state, or what memory still has of it, may have more: then it goes on with that, and an empty log.
 * What there was is set aside as a whole, in one step that a start goes on with after a crash (quorum_recovery.ts). That start
 * begins a new cluster: others may have joined behind the damage, and must not take the node for who it was (rule D5).
 *
 *   applied by the state      kept of the log              lost
 *   no more than the prefix   the prefix                   what is behind the prefix
 *   more than the prefix      nothing: it begins anew      what is behind the state
 */
import { FatalError } from "../../base/errors.ts";
import { logIndex, nodeId } from "../../base/ids.ts";
import { type LogPrefix, readLogPrefix } from "../../log/log_prefix.ts";
import type { LogIdentity } from "../../log/format/record.ts";
import { SegmentedLog } from "../../log/segmented_log.ts";
import type { LogMarker } from "../../node/ports.ts";
import { isOwnHistory } from "../../node/log/history_check.ts";
import type { Clock } from "../../os/clock.ts";
import { DenoFileSystem } from "../../os/files/deno_file_system.ts";
import { joinPath } from "../../os/files/file_system.ts";
import { replaceSmallFile } from "../../os/files/small_file.ts";
import type { Library } from "../../sqlite/library.ts";
import { loadListed } from "../../state_machine/extensions/extensions.ts";
import { findMemoryState, rescueMemoryState } from "../../state_machine/storage/memory_rescue.ts";
import {
  inspectState,
  listStates,
  type StateInspection,
  syncState,
} from "../../state_machine/integrity/state_inspection.ts";
import { appliedState } from "../../state_machine/system_tables/state_record.ts";
import { saveLostFrames } from "../data_directory/wal_rewrite.ts";
import { membersByLog } from "./members_in_log.ts";
import {
  finishRefounding,
  isHalfRefounded,
  type ListedPeer,
  PEERS_NAME,
  READY,
  removeFolder,
} from "./quorum_recovery.ts";

/** What a repair needs. */
export interface LogRepairOptions {
  readonly directory: string;
  readonly library: Library;
  /** Where live files in memory lie. */
  readonly ramDirectory: string;
  readonly clock: Clock;
  /** The operator's words that accept the loss; empty when there were none. */
  readonly accepted: string;
  /** Hears of what takes long. */
  readonly onLong: (text: string) => void;
}

/** What came of it, in words. */
export interface LogRepairOutcome {
  readonly kind: "repaired" | "refused";
  readonly text: string;
}

/** Of a state that comes from memory: it takes the place of all others. */
const RESCUED_GENERATION = 1;

const UNFINISHED =
  "an earlier recovery of it did not come to its end: start the node, which finishes it";
const UNBORN = "it was never born to the end: start the node, which begins anew";
const WHOLE = "its log is whole, so there is nothing to cut";
const WITH_OTHERS =
  "it is not alone in its cluster: the others have everything, so start it empty, with -join";

/** See the file's header. @throws {FatalError} @throws {OperatingError} `disk_full`: nothing has changed. */
export async function repairLog(options: LogRepairOptions): Promise<LogRepairOutcome> {
  const { directory, accepted } = options;
  const fileSystem = new DenoFileSystem();
  const lock = await fileSystem.lockDirectory(directory);
  try {
    // What that has made may be the only copy by now of what memory held.
    if (await isHalfRefounded(fileSystem, directory)) return { kind: "refused", text: UNFINISHED };
    const prefix = await readLogPrefix({ fileSystem, directory: joinPath(directory, "log") });
    try {
      if (prefix.damage === undefined) return { kind: "refused", text: WHOLE };
      const isUnborn = prefix.log === undefined &&
        await fileSystem.exists(joinPath(directory, "BIRTH"));
      if (isUnborn) return { kind: "refused", text: UNBORN };
      const found = await lookAtState(options, prefix);
      if (found === undefined) return { kind: "refused", text: WITH_OTHERS };
      const words = `lose what was written behind entry ${found.keptIndex}`;
      if (words !== accepted) {
        const text = `${prefix.damage.message}; what is behind it cannot be read. To go on ` +
          `without: --accept-data-loss="${words}"`;
        return { kind: "refused", text };
      }
      await replaceLog(options, { prefix, found });
      const text =
        `The log ends at entry ${found.keptIndex}. What there was is set aside in recovered-*.`;
      return { kind: "repaired", text };
    } finally {
      await prefix.log?.close();
    }
  } finally {
    lock.release();
  }
}

/** What the node goes on with. */
interface Kept {
  /** In the data directory. */
  readonly state: StateInspection;
  /** The file in memory, where that has more than log and state together. */
  readonly memory: string | undefined;
  readonly marker: LogMarker;
  readonly identity: LogIdentity;
  readonly self: ListedPeer;
  /** Whether the state follows from the log's prefix. */
  readonly isInLog: boolean;
  readonly keptIndex: number;
}

/** Undefined when there are other members. @throws {FatalError} when the state cannot be read. */
async function lookAtState(
  { directory: dataDirectory, library, ramDirectory, onLong }: LogRepairOptions,
  { log }: LogPrefix,
): Promise<Kept | undefined> {
  const generation = listStates(dataDirectory).generations.at(-1) ?? 0;
  const onProgress = (): void => undefined;
  const state = inspectState(library, { dataDirectory, generation, onLong, onProgress });
  if (state.state === undefined || state.damages.length > 0) {
    const reason = state.damages[0]?.reason ?? "it says nothing";
    throw new FatalError(
      65,
      `Cannot recover: the state ${state.path} is damaged, too: ${reason}; put back a backup`,
    );
  }
  const { record, identity } = state.state;
  const applied = appliedState(state.state);
  const isInLog = log !== undefined && applied.index <= log.lastIndex &&
    await isOwnHistory(applied, log);
  const place = { identity, appliedIndex: record.appliedIndex };
  const { members } = await membersByLog(isInLog ? log : undefined, place);
  const row = identity.members.members.find((each) => each.nodeId === members[0]?.nodeId);
  if (members.length !== 1 || row === undefined) return undefined;
  const { clusterId } = identity;
  const { incarnation } = row;
  const self = { id: row.name, address: row.raftAddress };
  const owner = { clusterId, nodeId: nodeId(row.nodeId), incarnation };
  const keptIndex = isInLog ? log.lastIndex : applied.index;
  const memory = findMemoryState(library, { ramDirectory, dataDirectory, clusterId, incarnation });
  if (memory !== undefined && memory.record.appliedIndex > keptIndex) {
    // Its indexes were made with these: without them it would pass for damaged.
    loadListed(library, { dataDirectory, list: memory.record.extensions });
    const marker = { ...appliedState(memory), generation: RESCUED_GENERATION };
    const more = { marker, isInLog: false, keptIndex: marker.index };
    return { state, memory: memory.path, identity: owner, self, ...more };
  }
  const marker = { ...applied, generation };
  return { state, memory: undefined, marker, identity: owner, self, isInLog, keptIndex };
}

/** Makes the new log beside the old one, then has them change places. */
async function replaceLog(
  { directory: path, clock, library }: LogRepairOptions,
  { prefix, found }: { readonly prefix: LogPrefix; readonly found: Kept },
): Promise<void> {
  const fileSystem = new DenoFileSystem();
  const { marker, identity, isInLog, state, memory } = found;
  // Nothing but the state may have its entries from now on.
  await saveLostFrames(fileSystem, state.path);
  if (state.hasWal) syncState(library, state.path);
  const folder = joinPath(path, "recovery");
  await removeFolder(folder);
  const directory = joinPath(folder, "log");
  await fileSystem.makeDirectory(directory);
  if (memory !== undefined) {
    rescueMemoryState(library, memory, { dataDirectory: folder, generation: marker.generation });
  }
  if (isInLog) {
    await prefix.copyTo(directory);
    const log = await SegmentedLog.open({ fileSystem, directory });
    // That of a later snapshot was behind the damage.
    if (log.marker.generation !== marker.generation) {
      const { hardState } = log;
      const commit = logIndex(Math.max(hardState.commit, marker.index));
      await log.saveMarker({ marker, hardState: { ...hardState, commit } });
    }
    await log.close();
  } else {
    const log = await SegmentedLog.create({ fileSystem, directory, identity, marker });
    await log.close();
  }
  const list = { path: joinPath(folder, PEERS_NAME), text: JSON.stringify([found.self]) };
  await replaceSmallFile(fileSystem, list);
  fileSystem.createSync(joinPath(folder, READY)).close();
  await fileSystem.syncDirectory(folder);
  await finishRefounding({ path, fileSystem, clock });
}
