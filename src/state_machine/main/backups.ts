/**
 * Main-thread coordinator for client backups.
 *
 * A backup starts with a point-in-time copy of the live file, made like a snapshot for another
 * node. A worker thread converts the copy to the requested format, and the result is streamed to
 * the client. Each job has its own folder in the data directory until the result has been sent or
 * the client has disconnected. Folders left by a crash are removed at the next startup.
 *
 * The history makes its copies here too. It limits their number itself, so they take none of the slots.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import type { Backup, BackupRequest } from "../../command/request.ts";
import type { NamedDatabase } from "../../node/ports/named_databases.ts";
import type { Clock } from "../../base/os/clock.ts";
import { SharedThread } from "../../base/os/deno_shared_thread.ts";
import { fileBytes } from "../../base/os/files/deno_disk_space.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { fileNameOf } from "../shared/files/catalog_paths.ts";
import {
  type CutChoice,
  type CutTarget,
  DEFAULT_FILE,
  type ExportedCut,
} from "../catalog/cut_target.ts";
import { SHARED_BYTES_MAX } from "./storage/copy_thread.ts";
import type { CopyTarget } from "../jobs/copy/copy_worker.ts";
import { BackupDownloads } from "./backup_downloads.ts";
import { assertBackupSpace } from "../shared/files/backup_space.ts";
import type { makeBackup } from "../jobs/backup/backup_worker.ts";
import type { CopiedState } from "../jobs/copy/copied_state.ts";
import { databaseStream, isDatabaseBackup } from "../shared/files/database_stream.ts";
import { fileStream } from "../shared/files/file_stream.ts";
import { BACKUPS_AT_ONCE_MAX } from "../shared/limits.ts";
import { liveFileBytes, makeBackupFolder, removeUnused } from "../shared/files/state_folders.ts";
import type { LiveState } from "./storage/live_state.ts";

/** A conversion step has two files on disk at once: its input and its output. */
const FILES_AT_ONCE = 2;

const FILE_NAME = "db.sqlite";

const BACKUP_WORKER = new URL("../jobs/backup/backup_worker.ts", import.meta.url);

/** Counted for the process, because a download may outlast its state machine in a rejoin (M4). */
let lastFolderNumber = 0;

/** Gzipped copies. `content` is the default database, whose end deletes the others too. */
export interface BaseBackup extends Pick<Backup, "content">, Omit<ExportedCut, "skipPoints"> {
  open(database: NamedDatabase): Backup["content"];
}

export interface CopyListener {
  /** Called once later writes can no longer get into the copy. */
  readonly onBegun?: (() => void) | undefined;
  /** Called once the live file is no longer read. */
  readonly onCopied?: (state: CopiedState) => void;
}

/** One instance per state machine. */
export class Backups {
  readonly #copy: (target: CopyTarget, database?: number) => Promise<CopiedState>;
  readonly #cut: (target: CutTarget) => Promise<ExportedCut>;
  readonly #downloads: BackupDownloads;
  /** The history's small copies take turns. */
  readonly #shared: SharedThread<typeof makeBackup>;
  /** The backups whose files are still being written. */
  readonly #making = new Set<Promise<unknown>>();
  #inFlight = 0;
  #isStopped = false;

  constructor(options: {
    readonly clock: Clock;
    /** Copies the current state of a database. */
    readonly copy: (target: CopyTarget, database?: number) => Promise<CopiedState>;
    readonly cut: (target: CutTarget) => Promise<ExportedCut>;
  }) {
    this.#cut = options.cut;
    this.#copy = options.copy;
    this.#downloads = new BackupDownloads(options.clock);
    this.#shared = new SharedThread(BACKUP_WORKER, options.clock);
  }

  /**
   * Makes a backup.
   * @throws {OperatingError} `overloaded`, `disk_full` or `bad_request`; no files are left behind.
   */
  make(
    live: LiveState,
    request: BackupRequest,
    { onBegun, onCopied }: CopyListener = {},
  ): Promise<Backup> {
    const takesSlot = request.isReplica !== true;
    return this.#inFolder(live, { takesSlot }, async (folder, end) => {
      const copyBytes = liveFileBytes(live.path);
      const isPlain = request.format !== "sql" && request.format !== "tar" && !request.vacuum &&
        !request.compress;
      assertBackupSpace(folder, copyBytes * (isPlain ? 1 : FILES_AT_ONCE));
      const path = joinPath(folder, FILE_NAME);
      const begun = new Int32Array(new SharedArrayBuffer(4));
      const [, state] = await Promise.all([
        onBegun && Promise.resolve(Atomics.waitAsync(begun, 0, 0).value).then(onBegun),
        this.#copy({ to: "file", path, begun }, request.database).finally(() =>
          Atomics.notify(begun, 0)
        ),
      ]);
      onCopied?.(state);
      const result = await this.#convert(live, path, request);
      const isDatabase = isDatabaseBackup(request) && !request.compress;
      const content = databaseStream(result, end, isDatabase ? live.library : undefined);
      return {
        sizeBytes: fileBytes(result),
        content: takesSlot ? this.#downloads.watch(content) : content,
        stateIndex: state.index,
      };
    });
  }

  /** All databases in one tar file. @throws as `make`. */
  makeArchive(live: LiveState, request: BackupRequest): Promise<Backup> {
    const { compress, vacuum } = request;
    return this.#inFolder(live, { takesSlot: true }, async (folder, end) => {
      const path = joinPath(folder, "archive");
      const { catalog, unavailable } = await this.#cut({
        purpose: "backup",
        compress: compress && !vacuum,
        path,
        folder,
      });
      if (vacuum) await this.#convert(live, path, request);
      return {
        ...this.#download(compress ? `${path}.gz` : path, end),
        stateIndex: catalog.position.appliedIndex,
        names: catalog.databases.map(({ name }) => name),
        unavailable: unavailable.map(({ name }) => name),
      };
    });
  }

  /** For the history of a cluster with named databases. @throws as `make`. */
  makeBase(live: LiveState, choice: CutChoice): Promise<BaseBackup> {
    return this.#inFolder(live, { takesSlot: false }, async (folder, end) => {
      const { catalog, databases, unavailable } = await this.#cut({
        ...choice,
        purpose: "base",
        path: "",
        folder,
      });
      const pathOf = (name: string): string => joinPath(folder, `${name}.gz`);
      const open = (database: NamedDatabase): Backup["content"] =>
        fileStream(pathOf(fileNameOf(database)), () => Promise.resolve());
      return {
        catalog,
        databases,
        unavailable,
        open,
        content: fileStream(pathOf(DEFAULT_FILE), end),
      };
    });
  }

  /** Refuses new backups, and waits until none writes to the data directory. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.allSettled(this.#making);
  }

  /** Ends the thread that waits for more work. */
  close(): void {
    this.#shared.endAll();
  }

  /** @returns the path of the result. */
  #convert(live: LiveState, path: string, request: BackupRequest): Promise<string> {
    const job = { library: live.location, path, request };
    return request.isReplica === true && fileBytes(path) <= SHARED_BYTES_MAX
      ? this.#shared.run(job)
      : this.#shared.runAlone(job);
  }

  #download(path: string, end: () => Promise<void>): Omit<Backup, "stateIndex"> {
    return { sizeBytes: fileBytes(path), content: this.#downloads.watch(fileStream(path, end)) };
  }

  /** If `work` succeeds, its result must call `end`. */
  async #inFolder<Result>(
    live: LiveState,
    { takesSlot }: { readonly takesSlot: boolean },
    work: (folder: string, end: () => Promise<void>) => Promise<Result>,
  ): Promise<Result> {
    const slotCount = Number(takesSlot);
    if (this.#inFlight + slotCount > BACKUPS_AT_ONCE_MAX) await this.#downloads.cancelStalled();
    const { folder, end } = this.#begin(live, slotCount);
    const making = work(folder, end).catch(async (error) => {
      await end();
      throw error;
    });
    this.#making.add(making);
    return await making.finally(() => this.#making.delete(making));
  }

  #begin(
    { dataDirectory }: LiveState,
    slotCount: number,
  ): { readonly folder: string; readonly end: () => Promise<void> } {
    if (this.#isStopped) throw new OperatingError("not_ready", "store not open");
    if (this.#inFlight + slotCount > BACKUPS_AT_ONCE_MAX) {
      const message = `Cannot back up: ${this.#inFlight} others are in progress`;
      throw new OperatingError("overloaded", message);
    }
    const folder = makeBackupFolder(dataDirectory, ++lastFolderNumber);
    this.#inFlight += slotCount;
    const end = async (): Promise<void> => {
      this.#inFlight -= slotCount;
      await removeUnused(folder);
    };
    return { folder, end };
  }
}
