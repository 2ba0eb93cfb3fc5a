/**
 * The files of loads (S6), and the threads that work on them.
 *
 *   DATA_DIR/state/incoming/load-ID/db.sqlite   an upload, alone in its folder
 *   DATA_DIR/state/loads/TERM-ID/db.sqlite      a staged file
 *
 * Invariant: a folder in `loads` has a complete, durable file, because it gets there by a rename. The
 * folder is empty once the file has become a named database.
 */
import { existsSync, readdirSync, renameSync, rmSync, statSync } from "node:fs";
import { assertDefined } from "../../../base/errors/assert.ts";
import { isCode, OperatingError } from "../../../base/errors/errors.ts";
import { parseStagedName } from "../../../command/load_name.ts";
import type {
  Installed,
  LoadControl,
  LoadPort,
  ScriptOptions,
  ScriptOutcome,
  Upload,
} from "../../../node/ports/load_port.ts";
import type { ApplyEntry } from "../../../node/ports/apply.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { ReusedThread } from "../../../base/os/deno_reused_thread.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { DenoFileSystem } from "../../../base/os/files/deno_file_system.ts";
import { joinPath } from "../../../base/os/files/file_system.ts";
import { pulledStream } from "../../../base/async/pulled_stream.ts";
import { SharedThread } from "../../../base/os/deno_shared_thread.ts";
import { databaseStream } from "../../shared/files/database_stream.ts";
import type { LiveState } from "../storage/live_state.ts";
import {
  loadsFolder,
  makeFolder,
  makeIncomingFolder,
  removeUnused,
  syncPathAsync,
} from "../../shared/files/state_folders.ts";
import { EarlySync } from "./early_sync.ts";
import type { install, InstallJob } from "../../jobs/load/install_worker.ts";
import { INSTALL_WORKER, logWrongIndexes, PREPARE_WORKER } from "./load_threads.ts";
import {
  JobControl,
  type PrepareJob,
  type PrepareReply,
  rewrittenPath,
} from "../../channels/prepare_messages.ts";
import type { Logger } from "../../../base/telemetry/logger.ts";
import type { PrepareService } from "../../jobs/load/prepare_worker.ts";
import { assertLoadSpace, writeUpload } from "./upload_file.ts";

const FILE_NAME = "db.sqlite";

/** How often a thread's progress is read. */
const PROGRESS_POLL_MS = 200;

export interface LoadFilesOptions {
  readonly clock: Clock;
  readonly logger?: Logger | undefined;
  readonly live: () => LiveState;
  /** @see OpenDatabase.whileCopying */
  readonly whileCopying: <Result extends { readonly index: number }>(
    database: number | undefined,
    work: (path: string) => Promise<Result>,
  ) => Promise<Result>;
  /** @see OpenDatabase.explain */
  readonly explain: (database: number | undefined, error: unknown) => Promise<unknown>;
  /** Runs `work` with the number of a new generation for `entry`, while the live file stays in place. */
  readonly withGeneration: (
    entry: ApplyEntry,
    work: (generation: number, live: LiveState) => Promise<Installed>,
  ) => Promise<Installed>;
}

/** One per state machine. */
export class LoadFiles implements LoadPort {
  readonly #options: LoadFilesOptions;
  readonly #dataDirectory: string;
  readonly #threads: ReusedThread<PrepareService>;
  readonly #installs: SharedThread<typeof install>;
  readonly #staged: Set<string>;
  /** Staged files that `install` has begun to change. */
  readonly #changed = new Set<string>();
  /** The paths of the uploads that are prepared. Any other may be SQL. */
  readonly #prepared = new Set<string>();
  /** The uploads that are being staged or discarded. */
  readonly #busy = new Map<string, Promise<void>>();
  /** Ends each stream from `read`, with the name of its file. */
  readonly #readers = new Map<() => Promise<void>, string>();

  constructor(options: LoadFilesOptions) {
    this.#options = options;
    this.#threads = new ReusedThread(PREPARE_WORKER, options.clock);
    this.#installs = new SharedThread(INSTALL_WORKER, options.clock);
    this.#dataDirectory = options.live().dataDirectory;
    const folder = loadsFolder(this.#dataDirectory);
    this.#staged = new Set(existsSync(folder) ? readdirSync(folder) : []);
    for (const name of this.#staged) {
      const links = statSync(this.#stagedPath(name), { throwIfNoEntry: false })?.nlink ?? 0;
      if (links > 1 || readdirSync(joinPath(folder, name)).length > 1) this.#changed.add(name);
      if (links > 0) continue;
      rmSync(joinPath(folder, name), { recursive: true });
      this.#staged.delete(name);
    }
  }

  get stagedNames(): readonly string[] {
    return [...this.#staged];
  }

  readableBytes(name: string): number {
    return this.#changed.has(name) ? 0 : fileBytes(this.#stagedPath(name));
  }

  async receive(
    id: string,
    content: AsyncIterable<Uint8Array>,
    options: LoadControl & { readonly expectedBytes: number },
  ): Promise<Upload> {
    try {
      const path = this.#newUpload(id);
      return { id, sizeBytes: await writeUpload(path, content, options) };
    } catch (error) {
      if (content instanceof ReadableStream && !content.locked) await cancelQuietly(content);
      await this.discard(id);
      throw error;
    }
  }

  async prepare({ id }: Upload, control: LoadControl): Promise<Upload> {
    const path = this.#uploadPath(id);
    const { freeBytes } = await this.#prepare({ path, script: undefined }, control);
    return { id, sizeBytes: fileBytes(path), freeBytes };
  }

  async runScript(
    upload: Upload,
    options: ScriptOptions,
  ): Promise<ScriptOutcome> {
    const path = this.#newUpload(options.resultId);
    await this.#copyTo(path, options.database);
    const script = { path: this.#uploadPath(upload.id), format: options.format };
    const reply = await this.#prepareCopy({ path, script }, options);
    const { results, lastWriteIndex, freeBytes } = reply;
    if (reply.kind === "script_failed") {
      // Damage is not the result of a statement.
      const failure = new OperatingError("bad_request", results);
      const explained = await this.#options.explain(options.database, failure);
      if (explained !== failure) throw explained;
      return { kind: "failed", results };
    }
    return { kind: "ran", results, lastWriteIndex, freeBytes, sizeBytes: fileBytes(path) };
  }

  async copyDatabase(
    id: string,
    options: LoadControl & { readonly database: number | undefined },
  ): ReturnType<LoadPort["copyDatabase"]> {
    const path = this.#newUpload(id);
    const { foreignKeys } = await this.#copyTo(path, options.database);
    await this.#prepareCopy({ path, script: undefined, isFork: true }, options);
    return { id, sizeBytes: fileBytes(path), foreignKeys };
  }

  #copyTo(to: string, database: number | undefined): Promise<{ readonly foreignKeys: boolean }> {
    const { live, whileCopying } = this.#options;
    return whileCopying(database, (from) => {
      assertLoadSpace(this.#dataDirectory, fileBytes(from));
      return this.#threads.use((thread) =>
        thread.call("copy", { library: live().location, from, to })
      );
    });
  }

  #prepareCopy(
    job: Pick<PrepareJob, "path" | "script" | "isFork">,
    options: LoadControl & Pick<ScriptOptions, "database">,
  ): Promise<PrepareReply> {
    return this.#prepare(job, options).catch(async (error) => {
      throw await this.#options.explain(options.database, error);
    });
  }

  async #prepare(
    job: Pick<PrepareJob, "path" | "script" | "isFork">,
    { signal, onProgress }: LoadControl,
  ): Promise<PrepareReply> {
    const { clock, live, logger } = this.#options;
    signal.throwIfAborted();
    const control = new JobControl();
    const rewrite = new EarlySync(rewrittenPath(job.path));
    const poll = (): void => {
      rewrite.poll();
      if (signal.aborted) control.stop();
      onProgress(control.doneBytes);
      timer = clock.startTimer(PROGRESS_POLL_MS, poll);
    };
    let timer = clock.startTimer(PROGRESS_POLL_MS, poll);
    try {
      const whole = {
        ...job,
        library: live().location,
        control: control.memory,
      };
      const reply = await this.#threads.use((thread) => thread.call("run", whole));
      await rewrite.end();
      this.#prepared.add(job.path);
      logWrongIndexes(logger, reply);
      return reply;
    } catch (error) {
      signal.throwIfAborted();
      throw error;
    } finally {
      timer.cancel();
    }
  }

  discard(id: string): Promise<void> {
    return this.#inTurn(id, () => {
      this.#prepared.delete(this.#uploadPath(id));
      return removeUnused(this.#uploadFolder(id));
    });
  }

  read(name: string): ReadableStream<Uint8Array> {
    const path = existsSync(this.#stagedPath(name))
      ? this.#stagedPath(name)
      : this.#uploadPath(uploadIdOf(name));
    if (!existsSync(path) || this.#changed.has(name)) throw noSuchFile();
    const { library } = this.#options.live();
    const isDatabase = this.#staged.has(name) || this.#prepared.has(path);
    const reader = databaseStream(path, () => Promise.resolve(), isDatabase ? library : undefined)
      .getReader();
    const end = (): Promise<void> => {
      this.#readers.delete(end);
      return cancelQuietly(reader);
    };
    this.#readers.set(end, name);
    return pulledStream(async () => {
      const { done, value } = await reader.read();
      if (!this.#readers.has(end)) throw noSuchFile();
      if (done) this.#readers.delete(end);
      return value;
    }, end);
  }

  stage(name: string): Promise<void> {
    return this.#inTurn(uploadIdOf(name), () => this.#stage(name));
  }

  /** The client's node may give up on an upload just as the leader has it staged. */
  async #inTurn(id: string, work: () => Promise<void>): Promise<void> {
    while (this.#busy.has(id)) await Promise.allSettled([this.#busy.get(id)]);
    const done = work().finally(() => this.#busy.delete(id));
    this.#busy.set(id, done);
    await done;
  }

  async #stage(name: string): Promise<void> {
    const id = uploadIdOf(name);
    const [from, folder] = [this.#uploadFolder(id), loadsFolder(this.#dataDirectory)];
    if (!existsSync(joinPath(from, FILE_NAME))) throw noSuchFile();
    const { reseed, isRam } = this.#options.live();
    // Without memory for it, the live file is a second copy in the data directory.
    if (reseed !== undefined && !isRam) assertLoadSpace(from, fileBytes(joinPath(from, FILE_NAME)));
    const file = new DenoFileSystem().openSync(joinPath(from, FILE_NAME), "write");
    try {
      await file.sync();
    } finally {
      file.close();
    }
    await syncPathAsync(from);
    makeFolder(folder);
    renameSync(from, joinPath(folder, name));
    try {
      await syncPathAsync(folder);
      await syncPathAsync(joinPath(folder, ".."));
    } catch (error) {
      renameSync(joinPath(folder, name), from);
      throw error;
    }
    // Only now may the load's entry rely on it.
    this.#staged.add(name);
    this.#prepared.delete(joinPath(from, FILE_NAME));
  }

  async remove(name: string): Promise<void> {
    if (!this.#staged.delete(name)) return;
    this.#changed.delete(name);
    // Renaming first keeps the invariant if the process ends in between.
    const unused = joinPath(makeIncomingFolder(this.#dataDirectory), `unused-${name}`);
    renameSync(joinPath(loadsFolder(this.#dataDirectory), name), unused);
    await removeUnused(unused);
  }

  /** Ends all reads of a staged file, which only SQLite may have open while it changes (S1). @returns its path. */
  async claim(name: string): Promise<string> {
    this.#changed.add(name);
    await Promise.all([...this.#readers].map(([end, each]) => each === name ? end() : undefined));
    return this.#stagedPath(name);
  }

  close(): void {
    this.#threads.endAll();
    this.#installs.endAll();
  }

  async install(entry: ApplyEntry, name: string): Promise<Installed> {
    const path = await this.claim(name);
    return await this.#options.withGeneration(entry, async (generation, live) => {
      const { location: library, dataDirectory, path: statePath } = live;
      const job: InstallJob = {
        ...{ library, dataDirectory, generation, statePath, name },
        path,
        entry: { ...entry, payload: entry.payload.slice() },
        isCopy: live.reseed !== undefined,
      };
      const { state, result } = await this.#installs.run(job).catch(async (error) => {
        if (!isCode(error, "conflict")) throw error;
        // Healing (V3) then finds another member's file.
        await this.remove(name);
        throw new OperatingError("not_ready", error.message);
      });
      return { snapshot: { ...state, generation }, result };
    });
  }

  #newUpload(id: string): string {
    makeFolder(this.#uploadFolder(id));
    return this.#uploadPath(id);
  }

  #uploadFolder(id: string): string {
    return joinPath(makeIncomingFolder(this.#dataDirectory), `load-${uploadIdOf(`0-${id}`)}`);
  }

  #uploadPath(id: string): string {
    return joinPath(this.#uploadFolder(id), FILE_NAME);
  }

  #stagedPath(name: string): string {
    return joinPath(joinPath(loadsFolder(this.#dataDirectory), name), FILE_NAME);
  }
}

function uploadIdOf(name: string): string {
  return assertDefined(parseStagedName(name), "LoadFiles: invalid name").uploadId;
}

function noSuchFile(): OperatingError {
  return new OperatingError("conflict", "The file of the load is no longer on this node");
}

/** A stream that has already failed cannot be canceled, and does not need to be. */
async function cancelQuietly(stream: { cancel(): Promise<void> }): Promise<void> {
  await Promise.allSettled([stream.cancel()]);
}
