/**
 * The part of `dust recover --cut-log` for a node with named databases. Each file has a position of its own
 * (D9), and only the log would bring them to a common one. So a copy of the state first gets the intact
 * entries, which a file passes over if it has them. The files then define a new catalog, at the position of the
 * one that is furthest. Names and settings are only in the log and in the saved catalog.
 */
import { cpSync, existsSync, readdirSync, rmSync } from "node:fs";
import { FatalError } from "../../base/errors/errors.ts";
import { buildText, mayReplay, readBuildRecord } from "../build_record.ts";
import type { LogIdentity } from "../../log/format/record.ts";
import type { LogPrefix } from "../../log/log_prefix.ts";
import { SegmentedLog } from "../../log/segmented_log.ts";
import { assertMatchesLog } from "../../node/upkeep/log/history_check.ts";
import type { SnapshotPoint } from "../../node/ports/log.ts";
import type { Clock } from "../../base/os/clock.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { syncPath } from "../../base/os/files/deno_published_file.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import type { Library } from "../../sqlite/library.ts";
import { databasesFolder } from "../../state_machine/shared/files/catalog_paths.ts";
import { newestCatalogIndex } from "../../state_machine/catalog/saved_catalogs.ts";
import { moveStaged } from "../../state_machine/catalog/staged_catalog.ts";
import { listStates } from "../../state_machine/startup/state_inspection.ts";
import { rescueMemoryState } from "../../state_machine/startup/memory_rescue.ts";
import { openStateMachine } from "../../state_machine/startup/open_state.ts";
import type { StateRecord } from "../../state_machine/system_tables/state_record.ts";
import { Logger } from "../../base/telemetry/logger.ts";
import { rebuildCatalog, type Replayed } from "./rebuilt_catalog.ts";
import { replayLog } from "./replay.ts";

/** The default of `--max-write-time`, for a long write whose decision was lost. */
const WRITE_MS_MAX = 300_000;

export interface NamedRepairOptions {
  readonly directory: string;
  /** The folder that gets the new state. */
  readonly folder: string;
  readonly library: Library;
  readonly sqliteLibrary: string | undefined;
  readonly clock: Clock;
  readonly prefix: LogPrefix;
  readonly identity: LogIdentity;
  readonly generation: number;
  /** The default database in memory, if it replaces that generation. */
  readonly memory: string | undefined;
}

/** The entry up to which nothing is lost. `record` is that of the default database. */
export function completeIndex(directory: string, record: StateRecord, { log }: LogPrefix): number {
  const start = newestCatalogIndex(readdirSync(databasesFolder(directory)), record) ??
    record.appliedIndex;
  return continuesAfter(log, start) ? log.lastIndex : start;
}

/** Builds a durable state in `folder`, and changes nothing else. @throws {FatalError} */
export async function repairNamed(
  options: NamedRepairOptions,
): Promise<{ readonly snapshotPoint: SnapshotPoint; readonly notes: readonly string[] }> {
  const { directory, folder: dataDirectory, library, memory } = options;
  const copy = { dataDirectory, generation: options.generation };
  for (const name of ["state", "extensions"]) {
    const from = joinPath(directory, name);
    if (existsSync(from)) {
      cpSync(from, joinPath(dataDirectory, name), { recursive: true, dereference: true });
    }
  }
  await moveStaged(copy);
  if (memory !== undefined) rescueMemoryState(library, memory, copy);
  const replayed = await replayPrefix(options);
  // A load among those entries makes another generation.
  const generation = listStates(dataDirectory).generations.at(-1) ?? copy.generation;
  const { applied, notes } = await rebuildCatalog(library, { dataDirectory, generation }, replayed);
  syncTree(joinPath(dataDirectory, "state"));
  return { snapshotPoint: { ...applied, generation }, notes };
}

async function replayPrefix(options: NamedRepairOptions): Promise<Replayed> {
  const { folder, prefix, clock } = options;
  const failure = Promise.withResolvers<never>();
  const stateMachine = await openStateMachine({
    ...{ ...options, dataDirectory: folder, mode: "disk", readers: 1, abortIndex: 0 },
    // No such directory exists, so the node's database in memory is left alone.
    ramDirectory: joinPath(folder, "memory"),
    lastIndex: prefix.log?.lastIndex ?? 0,
    logger: new Logger({
      level: "ERROR",
      format: "text",
      component: "recover",
      sink: () => {},
      wallClockMs: () => 0,
    }),
    verifyHistory: () => Promise.resolve(false),
    onDamagedCopy: ({ path, damage }) =>
      Promise.reject(new FatalError(65, `Cannot recover: ${path}: ${damage}`)),
    onFatal: failure.reject,
  });
  try {
    if (continuesAfter(prefix.log, stateMachine.applied.index)) {
      await assertMatchesLog(stateMachine.applied, prefix.log);
      await assertSameBuild(options);
      const [fileSystem, directory] = [new DenoFileSystem(), joinPath(folder, "prefix")];
      await fileSystem.makeDirectory(directory);
      await prefix.copyTo(directory);
      const log = await SegmentedLog.open({ fileSystem, directory });
      await Promise.race([
        replayLog({ log, stateMachine, clock, maxWriteMs: WRITE_MS_MAX }),
        failure.promise,
      ]).finally(() => log.close());
      rmSync(directory, { recursive: true });
    }
  } catch (error) {
    await stateMachine.abandon();
    throw error;
  }
  await stateMachine.close();
  return { applied: stateMachine.applied, databases: stateMachine.named.list() };
}

function continuesAfter(log: SegmentedLog | undefined, index: number): log is SegmentedLog {
  return log !== undefined && log.firstIndex <= index + 1 && index < log.lastIndex;
}

/** Replay by another build (D8). */
async function assertSameBuild({ directory: path, library }: NamedRepairOptions): Promise<void> {
  const record = await readBuildRecord({ fileSystem: new DenoFileSystem(), path });
  if (record === undefined || mayReplay(library, record.build)) return;
  throw new FatalError(
    65,
    `Cannot recover: the log must be replayed with ${
      buildText(record.build)
    }; use the build that the node ran`,
  );
}

function syncTree(folder: string): void {
  for (const { name, isDirectory } of Deno.readDirSync(folder)) {
    (isDirectory ? syncTree : syncPath)(joinPath(folder, name));
  }
  syncPath(folder);
}
