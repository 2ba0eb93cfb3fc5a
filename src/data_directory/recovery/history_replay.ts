/**
 * Restores a state from a history: opens a base with the production state machine, and replays the
 * segments after it up to the target. The replay then goes on to the next check, where both hash
 * chains (S3) must be those that the cluster computed. They cover every entry and result before it.
 */
import { NotFoundError } from "../../services/backup/storage.ts";
import { assert, AssertionError } from "../../base/errors/assert.ts";
import { FatalError, isCode, OperatingError } from "../../base/errors/errors.ts";
import type { LogIndex } from "../../base/names/ids.ts";
import { APPLY_BATCH_ENTRIES_MAX } from "../../base/limits.ts";
import { type DatabaseSettings, DEFAULT_NAME } from "../../base/names/named_database.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { databaseOf, DEFAULT_DATABASE, isForNamedDatabase } from "../../command/database_id.ts";
import { buildOf, buildText, mayReplay } from "../build_record.ts";
import { installExtensions } from "../extension_files.ts";
import type { ClusterHistory } from "../../services/history/cluster_history.ts";
import type { SegmentFile } from "../../services/history/history_file.ts";
import { DamagedFileError, type HistoryStore } from "../../services/history/history_store.ts";
import {
  planFromOlderBase,
  planRestore,
  type RestorePlan,
  type Target,
  WrongIndexError,
} from "../../services/history/restore_plan.ts";
import { isWrite, type Segment, type TimedEntry } from "../../services/history/segment.ts";
import { AppliedMembers } from "../../node/loop/membership/applied_members.ts";
import type { ApplyEntry, Decision } from "../../node/ports/apply.ts";
import type { WrittenTables } from "../../node/ports/named_databases.ts";
import { abortOf, runOf } from "../../node/loop/apply/decision_rule.ts";
import type { Clock } from "../../base/os/clock.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { joinPath } from "../../base/os/files/file_system.ts";
import { NO_NODE } from "../../raft/types.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import type { EarlierFile } from "../../state_machine/jobs/copy/restored_archive.ts";
import type { Recording } from "../../state_machine/catalog/catalog.ts";
import type { StateMachine } from "../../state_machine/main/state_machine.ts";
import { openStateMachine } from "../../state_machine/startup/open_state.ts";
import { prepareGeneration } from "../../state_machine/shared/files/state_folders.ts";
import { WrittenTableSet } from "../../state_machine/channels/written_tables.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { replayBatch } from "./replay.ts";
import { type Divergence, divergenceText, ReplayedDatabases } from "./replayed_databases.ts";

/** The cluster has finished each of these writes, so none is taken for hung before this. */
const WRITE_MS_MAX = 24 * 3_600_000;

const RESULT = { format: "delete", vacuum: false, compress: false, tables: [] } as const;

export interface HistoryReplayOptions {
  readonly store: HistoryStore;
  readonly plan: RestorePlan;
  /** The name of the one database to restore. Without it, several make an archive. */
  readonly database?: string | undefined;
  /** @see ReplayedDatabasesOptions */
  readonly mayLoseCopies?: boolean;
  /** Call `advance` up to the entry before its first. */
  readonly recording?: Recording;
  /** A directory for the work, which the caller deletes. */
  readonly folder: string;
  readonly sqliteLibrary: string | undefined;
  /** As for `-extensions-path`. */
  readonly extensionPaths: readonly string[];
  /** As for `--cache-size`. */
  readonly cacheBytes?: number;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly onProgress?: (index: number) => void;
}

export interface RestoredState {
  /** An ordinary SQLite file, or an archive. */
  readonly content: ReadableStream<Uint8Array>;
  /** The last entry that it contains, and the time of its last write. */
  readonly index: number;
  readonly timeMs: number;
  /** The first write that it leaves out, if the replay has met one. */
  readonly next: TimedEntry | undefined;
  /** The named database that the entry after `index` writes to, if the replay has met one. */
  readonly nextDatabase?: string | undefined;
  /** The id of the chosen database. */
  readonly database: number;
  /** Of the chosen database, if it is a named one. */
  readonly settings: DatabaseSettings | undefined;
  /** The databases that an archive lacks, or has as they were before a load, because a copy is unusable. */
  readonly lost: readonly string[];
  /** The databases whose files in an archive must not be used. See `replayTrusted`. */
  readonly diverged: readonly Divergence[];
  /** False if the history ends before a check that covers `index`. */
  readonly isChecked: boolean;
}

interface ReplayOptions extends HistoryReplayOptions {
  /** The entries up to here are before the target, whatever their time. */
  readonly includedIndex: number;
}

interface OpenReplay extends ReplayOptions {
  readonly machine: StateMachine;
  readonly library: Library;
  readonly named: ReplayedDatabases;
}

export class AbsentDatabaseError extends WrongIndexError {}

/** Another base may still lead to the target. */
class UnusableBaseError extends Error {}

/** The result is readable until `folder` is deleted. @throws {Error} as `withReplay`. */
export async function replayHistory(options: HistoryReplayOptions): Promise<RestoredState> {
  try {
    return await withReplay(options, (replay) => replay.restore());
  } catch (error) {
    const isArchive = options.database === undefined &&
      options.plan.history.databases.catalogs.length > 0;
    if (!(error instanceof UnusableBaseError) || !isArchive) throw error;
    // No base has all databases.
    return await withReplay({ ...options, mayLoseCopies: true }, (replay) => replay.restore());
  }
}

/** Rebuilds a diverged database's last state that matches the cluster's hashes, as a file in `folder`. */
export function replayTrusted(
  options: HistoryReplayOptions,
  { id, name, fileIndex, trustedIndex }: Divergence,
): Promise<EarlierFile> {
  const target = { kind: "before", index: trustedIndex + 1 } as const;
  const plan = planRestore([options.plan.history], { target, cluster: "" });
  return withReplay({ ...options, plan, database: name }, async (replay) => {
    await replay.advance(trustedIndex);
    return { id, fileIndex, lastIndex: replay.lastIndex, path: await replay.exportFile() };
  });
}

/**
 * Opens the plan's base for `use`. A damaged base is replaced by an older one, with a warning.
 * @throws {Error} that names the cause, such as a damaged file or a missing extension.
 */
export async function withReplay<Result>(
  options: HistoryReplayOptions,
  use: (replay: HistoryReplay) => Promise<Result>,
): Promise<Result> {
  const includedIndex = await findIncludedIndex(options);
  let failedResultCount = 0;
  for (let { plan } = options;;) {
    const folder = await Deno.makeTempDir({ dir: options.folder });
    try {
      return await replayFromBase({ ...options, plan, folder, includedIndex }, use);
    } catch (error) {
      if (!(error instanceof UnusableBaseError)) throw error;
      await Deno.remove(folder, { recursive: true });
      const older = planFromOlderBase(plan);
      // If the results from two bases are damaged, the bases are not the cause.
      if (isCode(error.cause, "bad_request")) failedResultCount += 1;
      if (older === undefined || failedResultCount > 1) throw error;
      options.logger.warn("Cannot use a base copy; replaying from an older base", {
        reason: error.message,
        older: older.base.name,
      });
      plan = older;
    }
  }
}

/** If the time was set back (T1), writes with a later time than the target may precede it. */
async function findIncludedIndex(
  { store, plan: { target, base, segments } }: HistoryReplayOptions,
): Promise<number> {
  if (target.kind !== "at") return base.index;
  const setBack = segments.filter((file, at) => file.timeMs < (segments[at - 1]?.timeMs ?? 0));
  for (const file of setBack.reverse()) {
    const included = (await store.readSegment(file)).entries.findLast((each) =>
      !isPast(target, each)
    );
    if (included !== undefined) return included.index;
  }
  return base.index;
}

async function replayFromBase<Result>(
  options: ReplayOptions,
  use: (replay: HistoryReplay) => Promise<Result>,
): Promise<Result> {
  const { store, plan: { base }, folder: dataDirectory, extensionPaths, sqliteLibrary } = options;
  const { library } = findLibrary({ path: sqliteLibrary });
  const path = prepareGeneration({ dataDirectory, generation: 1 });
  const named = new ReplayedDatabases(options);
  await named.fetchBase().then(() =>
    store.readBase(base, (database) => Deno.writeFile(path, database))
  ).catch((cause) => {
    const isUnusable = cause instanceof DamagedFileError || cause instanceof NotFoundError;
    throw isUnusable ? new UnusableBaseError(cause.message, { cause }) : cause;
  });
  if (extensionPaths.length > 0) {
    const fileSystem = new DenoFileSystem();
    await installExtensions(extensionPaths, { dataDirectory, fileSystem, library });
  }
  const failure = Promise.withResolvers<never>();
  const machine = await openStateMachine({
    ...{ ...options, dataDirectory, mode: "disk", readers: 1, generation: 1, abortIndex: 0 },
    // No such directory exists, so the folders of this machine's nodes are left alone.
    ramDirectory: joinPath(dataDirectory, "memory"),
    identity: { clusterId: Uint8Array.fromHex(base.clusterId), incarnation: new Uint8Array(0) },
    lastIndex: base.index,
    replay: { database: options.database, recording: options.recording },
    verifyHistory: () => Promise.resolve(false),
    onDamagedCopy: () => Promise.resolve(),
    onFatal: failure.reject,
  }).catch((error) => {
    const isUnusable = error instanceof FatalError &&
      (error.exitStatus === 65 || error.cause instanceof SqliteError);
    if (!isUnusable) throw error;
    // The user knows the base by its name, and not by the path of its temporary copy.
    throw new UnusableBaseError(error.message.replace(path, base.name), { cause: error });
  });
  try {
    if (machine.applied.index !== base.index) {
      throw new UnusableBaseError(
        `${base.name} holds index ${machine.applied.index}, not the one in its name`,
      );
    }
    const replay = new HistoryReplay({ ...options, machine, library, named });
    const result = await Promise.race([use(replay), failure.promise]);
    await machine.close();
    return result;
  } catch (error) {
    // Only a writer that was closed lets this process open another, for an older base or a retry.
    const isStuck = error instanceof FatalError || error instanceof AssertionError ||
      isCode(error, "disk_full");
    await (isStuck ? machine.abandon() : Promise.race([failure.promise, machine.close()]));
    const { cause } = machine.named.defaultDamage;
    if (cause !== undefined) throw new UnusableBaseError(cause.replace(path, base.name));
    if (!isCode(error, "bad_request")) throw error;
    // The result has failed its integrity check.
    throw new UnusableBaseError(`${base.name}: ${error.message}`, { cause: error });
  }
}

export class HistoryReplay {
  readonly #options: OpenReplay;
  #copy: Omit<RestoredState, "isChecked"> | undefined;
  /** Whether a write before the target has been applied since the last check. */
  #isUnchecked = false;
  /** The one that `advance` has stopped in. */
  #segment: Segment | undefined;
  /** What `advance` reads. */
  #segments: readonly SegmentFile[];
  /** Of the named database. */
  readonly #written = new WrittenTableSet();

  constructor(options: OpenReplay) {
    const { machine, named } = this.#options = options;
    this.#segments = options.plan.segments;
    machine.named.watch((write) => {
      const database = machine.named.find(write.id);
      // Once the copy is taken, only a check can vouch for the writes in it.
      if (this.#copy === undefined && (database?.fileIndex ?? Infinity) >= write.index) {
        named.forget(write.id);
      } else named.onWritten(write);
      if (database?.name !== options.database) return;
      if (write.tables === "schema") this.#written.addSchema();
      else this.#written.add(write.tables);
    });
  }

  /** Whether a hash of the cluster covers all writes so far. */
  get isChecked(): boolean {
    return !this.#isUnchecked && this.#options.named.isChecked;
  }

  /** The id of the chosen database. @throws {Error} if its current state is not known. */
  get databaseId(): number {
    const { machine: { named, applied: { index } }, database: name = DEFAULT_NAME } = this.#options;
    if (name === DEFAULT_NAME) return DEFAULT_DATABASE;
    const database = named.find(name);
    if (database === undefined) {
      throw new AbsentDatabaseError(`the database ${name} did not exist at index ${index}`);
    }
    if (database.lost === undefined) return database.id;
    throw new Error(`it lacks the file that entry ${database.lost.index} loaded into ${name}`);
  }

  /** The last entry that the chosen database has. */
  get lastIndex(): number {
    const { named, applied } = this.#options.machine;
    return named.find(this.databaseId)?.lastIndex ?? applied.index;
  }

  /** The path of the chosen database's live file. */
  get livePath(): string {
    return this.#options.machine.named.fileOf(this.databaseId).path;
  }

  /** @returns the path of a copy of the chosen database. */
  async exportFile(): Promise<string> {
    const { path, index } = await this.#options.machine.exportDatabase(this.databaseId);
    this.#assertReached(index);
    return path;
  }

  /** Its tables that may have been written since the last call. */
  takeWritten(): WrittenTables {
    return this.databaseId === DEFAULT_DATABASE
      ? this.#options.machine.takeWritten()
      : this.#written.take();
  }

  /** The last entry that was applied. */
  get index(): number {
    return this.#options.machine.applied.index;
  }

  /** Lets `advance` go on with a newer listing of the same history. */
  extend(history: ClusterHistory): void {
    this.#segments = history.segmentsAfter(this.index);
    this.#segment = undefined;
  }

  /** Applies the entries up to `last`, whatever the plan's target. */
  async advance(last: number, onWrite: (entry: TimedEntry) => void = () => {}): Promise<void> {
    const { store, machine } = this.#options;
    for (const file of this.#segments) {
      const end = Math.min(file.last, last);
      if (machine.applied.index >= end) continue;
      this.#segment ??= await store.readSegment(file);
      const applyBatch = this.#batchesOf(this.#segment, last + 1);
      while (machine.applied.index < end) {
        (await applyBatch()).filter(this.#isOwnWrite).forEach(onWrite);
      }
      if (end < file.last) break;
      this.#segment = undefined;
      this.#assertEntries(file.entryChain);
    }
    this.#assertNotDiverged();
  }

  /** Copies the state at the plan's target. */
  async restore(): Promise<RestoredState> {
    const { store, plan: { base, segments, target }, machine } = this.#options;
    const isAtBase = target.kind === "before" && target.index === base.index + 1;
    for (const file of isAtBase ? [] : segments) {
      if (file.last > machine.applied.index) await this.#replay(await store.readSegment(file));
      // The name covers the entries even if the segment has no check.
      if (machine.applied.index === file.last) this.#assertEntries(file.entryChain);
      if (this.#copy !== undefined && this.isChecked) break;
    }
    return { ...this.#copy ?? await this.#takeCopy(undefined), isChecked: this.isChecked };
  }

  async #replay(segment: Segment): Promise<void> {
    const { machine, plan: { target }, includedIndex } = this.#options;
    const { entries, first } = segment;
    const included = entries.findLastIndex((entry) =>
      entry.index <= includedIndex || !isPast(target, entry)
    );
    const excluded = entries[included + 1]?.index;
    const applyBatch = this.#batchesOf(segment, excluded);
    while (machine.applied.index < segment.last) {
      const at = machine.applied.index + 1 - first;
      if (this.#copy === undefined && excluded !== undefined && first + at >= excluded) {
        const entry = entries[at];
        const id = entry && writtenDatabase(entry);
        const copy = await this.#takeCopy(entries.slice(at).find(this.#isOwnWrite));
        this.#copy = { ...copy, nextDatabase: machine.named.find(id)?.name };
      }
      if (this.#copy !== undefined && this.isChecked) return;
      await applyBatch();
    }
  }

  /** @returns a function that applies the segment's next entries, and stops before `excluded`. */
  #batchesOf(segment: Segment, excluded: number | undefined): () => Promise<readonly TimedEntry[]> {
    const { machine, named, onProgress } = this.#options;
    const { entries, first } = segment;
    const checks = new Map(segment.checks.map((check) => [check.index, check]));
    const aborts = new Map(segment.aborts.map(({ index, reason }) => [index, reason]));
    return async () => {
      const at = machine.applied.index + 1 - first;
      this.#assertBuild(segment);
      const batch = entries.slice(at, at + APPLY_BATCH_ENTRIES_MAX);
      // The state is needed after a check and before the target, and an abort concerns a first entry.
      const end = batch.findIndex(({ index, kind }) =>
        checks.has(index) || index + 1 === excluded || aborts.has(index + 1) || kind !== "normal" ||
        named.needsFile(index + 1)
      );
      const reason = aborts.get(first + at);
      if (reason !== undefined) machine.decision(abortOf(first + at, reason));
      if (batch[0] !== undefined) await named.fetchFor(batch[0], machine.named);
      const applied = await this.#apply(end < 0 ? batch : batch.slice(0, end + 1));
      this.#isUnchecked ||= named.isWanted(DEFAULT_NAME) &&
        applied.some((entry) => isWrite(entry) && !isForNamedDatabase(entry.payload));
      this.#check(checks.get(machine.applied.index));
      onProgress?.(machine.applied.index);
      return applied;
    };
  }

  /** @returns the prefix of `entries` that was applied. Only the last may change the members. */
  async #apply(entries: readonly TimedEntry[]): Promise<readonly TimedEntry[]> {
    const { machine: stateMachine, clock } = this.#options;
    // The members matter for results: the forwarded writes of a removed one are rejected (X1).
    const batch = entries.map(({ index, term, kind, payload }): ApplyEntry => ({
      ...{ index, term, kind, payload, format: undefined, configuration: undefined },
      ...kind === "normal" ? {} : new AppliedMembers(NO_NODE, stateMachine.applied).after(payload),
    }));
    const findDecision = (index: LogIndex): Promise<Decision> => Promise.resolve(runOf(index));
    const options = { stateMachine, clock, maxWriteMs: WRITE_MS_MAX, findDecision };
    const { appliedIndex, awaitedFile, awaitedDatabase, diskFull } = await replayBatch(
      batch,
      options,
    );
    if (diskFull) throw new OperatingError("disk_full", `${this.#options.folder} is full`);
    const damaged = stateMachine.named.find(awaitedDatabase)?.name;
    if (damaged !== undefined) {
      throw new OperatingError("bad_request", `the copy of ${damaged} is damaged`);
    }
    assert(awaitedFile === undefined, "HistoryReplay: a load within a segment");
    return entries.filter(({ index }) => index <= appliedIndex);
  }

  #check(check: Segment["checks"][number] | undefined): void {
    if (check === undefined) return;
    const { index, resultChain } = this.#options.machine.applied;
    this.#assertEntries(check.entryChain);
    const { named, machine } = this.#options;
    if (named.isWanted(DEFAULT_NAME) && resultChain !== check.resultChain) {
      throw new Error(`the replay up to entry ${index} gives other results than the cluster had`);
    }
    const [divergence] = named.check(check, machine.named);
    // Until the copy is taken, a load or a drop may still end the divergence.
    if (divergence && this.#copy !== undefined) throw new Error(divergenceText(divergence));
    this.#isUnchecked = false;
  }

  #assertNotDiverged(): void {
    const { machine, named, database: name } = this.#options;
    const database = machine.named.find(name);
    const divergence = database && named.divergenceOf(database);
    if (divergence !== undefined) throw new Error(divergenceText(divergence));
  }

  readonly #isOwnWrite = (entry: TimedEntry): boolean => {
    const { machine, database: name = DEFAULT_NAME } = this.#options;
    const id = name === DEFAULT_NAME ? DEFAULT_DATABASE : machine.named.find(name)?.id;
    return id !== undefined && writtenDatabase(entry) === id;
  };

  /** The copy that follows a load may have later writes too. */
  #assertReached(fileIndex: number): void {
    const { machine, database } = this.#options;
    if (fileIndex <= machine.applied.index) return;
    throw new Error(
      `${database} had just been loaded; the nearest that works is --before ${fileIndex + 1}`,
    );
  }

  #assertEntries(expectedChain: string): void {
    const { index, entryChain } = this.#options.machine.applied;
    if (entryChain === expectedChain) return;
    throw new Error(
      `a segment was altered: the entries up to ${index} are not those that the cluster applied`,
    );
  }

  /** Replay by another build (D8). */
  #assertBuild({ build, first }: Segment): void {
    const { library } = this.#options;
    if (mayReplay(library, build)) return;
    throw new FatalError(
      65,
      `the cluster applied entry ${first} with ${buildText(build)}, and this program has ${
        buildText(buildOf(library))
      }; use the cluster's release of Dust, or a later one`,
    );
  }

  async #takeCopy(next: TimedEntry | undefined): Promise<Omit<RestoredState, "isChecked">> {
    this.#assertNotDiverged();
    const { machine, named, plan } = this.#options;
    const { index, timeMs } = machine.applied;
    const [database, isWhole] = [this.databaseId, this.#options.database === undefined];
    const lost = machine.named.list().filter((each) => isWhole && each.lost !== undefined).map((
      { name },
    ) => name);
    const diverged = machine.named.list().flatMap((each) => named.divergenceOf(each) ?? []);
    const settings = machine.named.find(database)?.settings;
    const { content, stateIndex } = await machine.backup({
      ...RESULT,
      isChecked: true,
      database,
      isWhole,
    });
    if (stateIndex > index) await content.cancel();
    this.#assertReached(stateIndex);
    return {
      content,
      index,
      timeMs: timeMs || plan.base.timeMs,
      next,
      database,
      settings,
      lost,
      diverged,
    };
  }
}

/** The id of the database that an entry writes to or loads. A create that replaces a file is a load. */
function writtenDatabase(entry: TimedEntry): number | undefined {
  if (isWrite(entry)) return databaseOf(entry.payload);
  if (entry.kind !== "normal" || !isForNamedDatabase(entry.payload)) return undefined;
  const command = decodeCommand(entry.payload);
  return command.kind === "create_database" ? command.replaces : undefined;
}

function isPast(target: Target, { index, timeMs }: TimedEntry): boolean {
  if (target.kind === "latest") return false;
  return target.kind === "before" ? index >= target.index : timeMs > target.timeMs;
}
