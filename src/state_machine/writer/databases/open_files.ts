/** Opens the default database for the writer thread, and sets up how it opens the named ones. */
import { DEFAULT_NAME } from "../../../base/names/named_database.ts";
import { setDatabaseBytes } from "../../../base/os/deno_memory_budget.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { joinPath, parentPath } from "../../../base/os/files/file_system.ts";
import { type DatabaseFile, databasesFolder } from "../../shared/files/catalog_paths.ts";
import type { ConnectionBudget } from "../../shared/connections/connection_budget.ts";
import {
  BALLAST_BYTES,
  LOOKASIDE_FILES_MAX,
  NAMED_WAL_PAGES,
  WAL_CHECKPOINT_PAGES,
} from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { cacheBudgetBytes, cacheBytesFor } from "../../shared/connections/cache_size.ts";
import { FreeSpaceGuard, ramStateBytesMax } from "../../shared/files/free_space_guard.ts";
import type { WriterRequest } from "../../channels/writer_messages.ts";
import type { FileWriterOptions } from "../file_writer.ts";
import { DatabaseSet } from "./database_set.ts";
import { FileCache } from "./file_cache.ts";
import { OpenFile } from "./open_file.ts";

type Place = Pick<
  WriterRequest & { readonly kind: "open" },
  "path" | "dataDirectory" | "catalog" | "replay" | "synchronous" | "isRam" | "cacheBytes" | "gate"
>;

/** What the thread gives to all its writers. */
interface ThreadParts extends Omit<FileWriterOptions, "path" | "synchronous"> {
  readonly onBlockedByReaders: (database: number) => void;
  readonly budget: ConnectionBudget;
}

export function openFiles(
  place: Place,
  parts: ThreadParts,
): { readonly databases: DatabaseSet; readonly defaultFile: OpenFile } {
  const folder = databasesFolder(place.dataDirectory);
  const defaultFile = openDefault(place, parts);
  const spaceGuard = new FreeSpaceGuard({
    directory: folder,
    isRam: false,
    nowMs: parts.nowMs,
    walBytes: () => 0,
    stateBytes: () => 0,
    stateBytesMax: Infinity,
  });
  const databases = new DatabaseSet({
    defaultFile,
    files: namedFiles(place, parts, spaceGuard),
    spaceGuard,
    folder,
    catalog: place.catalog,
    replay: place.replay,
    nowMs: parts.nowMs,
    cpuMs: () => parts.supervisor?.cpuMs() ?? 0,
    untilDurable: parts.untilDurable,
  });
  return { databases, defaultFile };
}

function openDefault(place: Place, parts: ThreadParts): OpenFile {
  const { path, dataDirectory, synchronous, isRam, cacheBytes: limitBytes } = place;
  const walBytes = (): number => fileBytes(`${path}-wal`);
  const temporaryFolder = { path: joinPath(dataDirectory, "state"), isBesideDatabase: !isRam };
  const recording = place.replay?.database === DEFAULT_NAME ? place.replay.recording : undefined;
  const reports = { reportsDamage: true, reportsFailures: true };
  const options = { ...parts, ...reports, path, synchronous, temporaryFolder, recording };
  const file = new OpenFile(options, {
    spaceGuard: new FreeSpaceGuard({
      directory: parentPath(path),
      isRam,
      nowMs: parts.nowMs,
      walBytes,
      stateBytes: () => {
        const bytes = fileBytes(path) + walBytes();
        setDatabaseBytes(isRam ? bytes + BALLAST_BYTES : 0);
        return bytes;
      },
      stateBytesMax: isRam ? ramStateBytesMax() : Infinity,
    }),
    gate: new ReadGate(place.gate),
    cacheBytesFor: (sizes) => cacheBytesFor({ ...sizes, limitBytes }),
    onBlockedByReaders: () => parts.onBlockedByReaders(DEFAULT_DATABASE),
  });
  if (synchronous !== "off") file.checkpointer.checkpointAtStartup();
  return file;
}

function namedFiles(
  { dataDirectory, gate, replay, cacheBytes: limitBytes }: Place,
  parts: ThreadParts,
  spaceGuard: FreeSpaceGuard,
): FileCache {
  const temporaryFolder = { path: joinPath(dataDirectory, "state"), isBesideDatabase: true };
  const recording = replay?.recording;
  const open = ({ id, path }: DatabaseFile): OpenFile =>
    new OpenFile({
      ...parts,
      path,
      database: id,
      synchronous: "normal",
      temporaryFolder,
      recording,
      reportsFailures: true,
      hasLookaside: files.size < LOOKASIDE_FILES_MAX,
    }, {
      spaceGuard,
      gate: new ReadGate(gate, id),
      cacheBytesFor: (sizes) =>
        Math.min(
          cacheBytesFor({ ...sizes, limitBytes }),
          cacheBudgetBytes(limitBytes) / files.shareCount,
        ),
      checkpointPagesMin: () =>
        Math.max(
          NAMED_WAL_PAGES.min,
          Math.min(WAL_CHECKPOINT_PAGES, NAMED_WAL_PAGES.all / files.shareCount),
        ),
      onBlockedByReaders: () => parts.onBlockedByReaders(id),
    });
  const files = new FileCache(open, parts.budget);
  return files;
}
