/**
 * Inspects the data directory of a stopped node as a start would, without modifying it. The log is
 * recovered on a file system that discards writes; the database is read in place or from a copy.
 * The directory lock is held throughout, so a running node is refused and none can start.
 *
 * state_machine/startup/state_inspection.ts checks the database file, and inspection_report.ts
 * formats the report.
 */
import { FatalError } from "../../base/errors/errors.ts";
import { sizeText } from "../../base/messages/size_text.ts";
import { LogDamageError } from "../../log/damage.ts";
import { SegmentedLog } from "../../log/segmented_log.ts";
import { HEALTH_NAMES, HealthFile } from "../../node/upkeep/integrity/health_file.ts";
import { AGE_FILE_NAME } from "../../node/member/read/age_file.ts";
import { matchesLog } from "../../node/upkeep/log/history_check.ts";
import { hasSqlEntry } from "../../node/upkeep/log/sql_entries.ts";
import { DenoFileSystem } from "../../base/os/files/deno_file_system.ts";
import { type FileSystem, joinPath } from "../../base/os/files/file_system.ts";
import { OverlayFileSystem } from "../../base/os/files/overlay_file_system.ts";
import type { Library } from "../../sqlite/library.ts";
import { appliedState } from "../../state_machine/system_tables/state_record.ts";
import {
  findRamState,
  type InspectedPlace,
  inspectState,
  listStates,
  type StateInspection,
} from "../../state_machine/startup/state_inspection.ts";
import { PROGRESS_FILE_NAME } from "../../state_machine/channels/progress_file.ts";
import { generationPath, holdsOnlyMarker } from "../../state_machine/shared/files/state_folders.ts";
import { BUILD_RECORD_NAMES, buildText, readBuildRecord } from "../build_record.ts";
import { earlierAppliedMax } from "../replay_guard.ts";
import { adviceFor } from "./inspection_advice.ts";
import {
  type InspectionReport,
  type PartReport,
  type PartStatus,
  REPORT_FORMAT,
  type ReportedLog,
  type ReportedState,
} from "./inspection_report.ts";
import { membersByLog } from "../members_in_log.ts";
import { type FileState, type InspectedFile, listNamedFiles } from "./named_inspection.ts";
import { hasUnfinishedRecovery, readPeersFile } from "./quorum_recovery.ts";

/** The files in `state/` that a node keeps. */
const PERMANENT_NAMES = [
  ...HEALTH_NAMES,
  ...BUILD_RECORD_NAMES,
  PROGRESS_FILE_NAME,
  AGE_FILE_NAME,
  "databases",
];

export interface InspectionOptions {
  readonly directory: string;
  readonly library: Library;
  /** The directory of in-memory databases. */
  readonly ramDirectory: string;
  /** Called frequently with a short progress message. */
  readonly onProgress: (text: string) => void;
  /** Called before a long step that reports no progress. */
  readonly onLongStep: (text: string) => void;
}

/**
 * A directory cannot be checked: it has no data (66), its node is running or has an unfinished
 * recovery (75), or another user owns it (77).
 */
export class InspectionError extends Error {
  override readonly name = "InspectionError";
  readonly exitStatus: 66 | 75 | 77;
  constructor(exitStatus: 66 | 75 | 77, message: string) {
    super(message);
    this.exitStatus = exitStatus;
  }
}

/**
 * @throws {InspectionError}
 * @throws {FatalError} (74) on an I/O error, or if there is no space for a copy.
 */
export async function inspect(options: InspectionOptions): Promise<InspectionReport> {
  await assertDataDirectory(options.directory);
  using _lock = await holdLock(options.directory);
  await assertNoUnfinishedRecovery(options.directory);
  return await new Inspection(options).run();
}

async function assertDataDirectory(path: string): Promise<void> {
  let names: string[];
  try {
    names = (await Array.fromAsync(Deno.readDir(path))).map(({ name }) => name);
  } catch (error) {
    if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.NotADirectory) {
      throw new InspectionError(66, `Cannot check ${path}: no such directory`);
    }
    throw error;
  }
  if (["log", "state", "BIRTH", "recovery"].some((name) => names.includes(name))) return;
  const what = names.length === 0 ? "it is empty" : "it contains no log and no database";
  throw new InspectionError(66, `Cannot check ${path}: ${what}, so it is not a data directory`);
}

/**
 * Locks LOCK if it exists. If not, no node has run here, and creating it would be a modification.
 */
async function holdLock(path: string): Promise<Disposable> {
  let file: Deno.FsFile;
  try {
    file = await Deno.open(joinPath(path, "LOCK"), { read: true });
  } catch (error) {
    if (error instanceof Deno.errors.NotFound) return { [Symbol.dispose]: () => {} };
    throw error;
  }
  const exclusive = true;
  if (file.tryLockSync(exclusive)) return file;
  file.close();
  throw new InspectionError(
    75,
    `Cannot check ${path}: it is in use by a running node; stop the node first`,
  );
}

/** During a recovery, old and new data exist side by side and would be reported as damage. */
async function assertNoUnfinishedRecovery(path: string): Promise<void> {
  if (!(await hasUnfinishedRecovery(new DenoFileSystem(), path))) return;
  throw new InspectionError(
    75,
    `Cannot check ${path}: a recovery was interrupted; start the node to finish it`,
  );
}

class Inspection {
  readonly #options: InspectionOptions;
  readonly #fileSystem: FileSystem;
  readonly #parts: PartReport[] = [];
  #isAmnesic = false;
  #isLegible = false;

  constructor(options: InspectionOptions) {
    this.#options = options;
    let bytes = 0;
    this.#fileSystem = new OverlayFileSystem(new DenoFileSystem(), (count) => {
      bytes += count;
      options.onProgress(`log: ${sizeText(bytes)} read`);
    });
  }

  async run(): Promise<InspectionReport> {
    const { directory } = this.#options;
    const log = await this.#openLog();
    try {
      const state = await this.#inspectDatabase(log);
      if (log !== undefined && state !== null) await this.#inspectBuild(log, state);
      this.#inspectMemory();
      await this.#inspectOtherFiles(log);
      const isDamaged = this.#parts.some(({ status }) => status === "damaged");
      // Checked after `isDamaged` is computed: a typo in peers.json must not lead the operator to
      // discard what may be the last copy of the data.
      await this.#inspectPeersFile();
      const report: Omit<InspectionReport, "advice"> = {
        format: REPORT_FORMAT,
        directory,
        verdict: this.#isAmnesic ? "amnesic" : isDamaged ? "damaged" : "whole",
        isRemoved: await this.#exists("REMOVED"),
        isQuarantined: await this.#inspectQuarantine(),
        isLegible: this.#isLegible,
        log: log === undefined ? null : reportedLog(log),
        state,
        parts: this.#parts,
      };
      return { ...report, advice: adviceFor(report) };
    } finally {
      await log?.close();
    }
  }

  async #openLog(): Promise<SegmentedLog | undefined> {
    const directory = joinPath(this.#options.directory, "log");
    const isThere = await this.#exists("log") &&
      await SegmentedLog.exists({ fileSystem: this.#fileSystem, directory });
    if (!isThere) {
      if (await this.#exists("BIRTH")) {
        this.#add("note", "log", "initialization was interrupted; the next start repeats it");
      } else {
        this.#isAmnesic = true;
        this.#add("damaged", "log", "no log segments found", { file: directory, offset: null });
      }
      return undefined;
    }
    try {
      const log = await SegmentedLog.openReadOnly({ fileSystem: this.#fileSystem, directory });
      this.#add("ok", "log", logText(log));
      for (const finding of log.findings) {
        if (finding.kind !== "torn_tail_cleared") continue;
        const { file, offset, bytes } = finding;
        const text =
          `${file} has a torn tail of ${bytes} bytes at offset ${offset}, which is normal after ` +
          "a crash; the next start truncates it and keeps a copy";
        this.#add("note", "log", text);
      }
      return log;
    } catch (error) {
      if (!(error instanceof LogDamageError)) throw error;
      this.#isAmnesic = error.kind === "missing";
      const reason = error.message.slice(error.message.lastIndexOf(": ") + 2);
      this.#add("damaged", "log", reason, error.place);
      return undefined;
    }
  }

  async #inspectDatabase(log: SegmentedLog | undefined): Promise<ReportedState | null> {
    const { directory: dataDirectory, onLongStep, onProgress } = this.#options;
    const { generations, others } = listStates(dataDirectory);
    const generation = log?.snapshotPoint.generation ?? generations.at(-1);
    if (generation === undefined) return null;
    const place = { dataDirectory, generation, onLongStep, onProgress };
    const { problem, ...found } = await this.#inspectFile(place, {
      path: generationPath(place),
      problemWithHistory: (state) => log && this.#problemWithHistory(state, log),
    });
    this.#isLegible = log !== undefined && problem === undefined && found.isLegible;
    const leftovers = [
      ...generations.filter((each) => each !== generation),
      ...others.filter((name) =>
        !PERMANENT_NAMES.includes(name) && !holdsOnlyMarker(dataDirectory, name)
      ),
    ];
    for (const name of leftovers) {
      this.#add(
        "note",
        "leftover",
        leftoverText(joinPath(joinPath(dataDirectory, "state"), `${name}`)),
      );
    }
    if (found.state === undefined) return null;
    await this.#inspectNamed(place, found.state, log);
    const { identity, record: { appliedIndex } } = found.state;
    // If the log does not match the database, its membership changes cannot be applied to it.
    const known = problem === undefined ? log : undefined;
    const members = await membersByLog(known, { identity, appliedIndex });
    return { cluster: identity.clusterId.toHex(), appliedIndex, ...members };
  }

  async #inspectNamed(
    place: InspectedPlace,
    state: FileState,
    log: SegmentedLog | undefined,
  ): Promise<void> {
    const files = await listNamedFiles(place, { state, log });
    if (files === undefined) return;
    if ("reason" in files) {
      this.#isLegible = false;
      return this.#add("damaged", "state", files.reason, { file: files.file, offset: null });
    }
    let isIntact = true;
    for (const file of files) {
      const found = await this.#inspectFile(place, file);
      isIntact &&= found.damages.length === 0;
      this.#isAmnesic ||= (found.state?.record.appliedIndex ?? 0) > (log?.lastIndex ?? Infinity);
    }
    if (isIntact) {
      this.#add(
        "ok",
        "state",
        `the catalog and ${files.length} files of named databases are intact`,
      );
    }
  }

  /** Checks the file of any database, and reports the findings. */
  async #inspectFile(
    place: InspectedPlace,
    { path, database, problemWithHistory }: InspectedFile,
  ): Promise<StateInspection & { readonly problem: string | undefined }> {
    const found = inspectState(this.#options.library, place, path);
    const problem = found.state && await problemWithHistory(found.state);
    const damages = [...found.damages];
    if (problem !== undefined) damages.push({ file: path, offset: undefined, reason: problem });
    const label = database === undefined ? "" : `database ${database}: `;
    for (const { file, offset = null, reason, isIndexOnly } of damages) {
      const where = {
        file,
        offset,
        ...database !== undefined && { database },
        ...isIndexOnly && { isIndexOnly },
      };
      this.#parts.push({ part: "state", status: "damaged", text: label + reason, ...where });
    }
    if (damages.length === 0 && database === undefined) {
      this.#add("ok", "state", stateText(found, place.generation));
    }
    for (const note of found.notes) this.#add("note", "state", label + note);
    return { ...found, damages, problem };
  }

  /** Applies the startup check (D4), atomic snapshot install (S2) and hash chain (S3) rules. */
  async #problemWithHistory(
    { record, identity }: FileState,
    log: SegmentedLog,
  ): Promise<string | undefined> {
    if (identity.clusterId.toHex() !== log.identity.clusterId.toHex()) {
      return "the database and the log belong to different clusters";
    }
    if (record.appliedIndex < log.snapshotPoint.index) {
      return `the database has applied entry ${record.appliedIndex}, but the log's snapshot record is at ${log.snapshotPoint.index}`;
    }
    try {
      if (await matchesLog(appliedState({ record, identity }), log)) return undefined;
      return `entry ${record.appliedIndex} differs from the one in the log: the database and the log have different histories`;
    } catch (error) {
      if (error instanceof LogDamageError || !(error instanceof FatalError)) throw error;
      this.#isAmnesic = true;
      return `the database has applied entry ${record.appliedIndex}, but the log ends at ${log.lastIndex}`;
    }
  }

  /** Shows which SQLite wrote the database, and whether replay by another build (D8) matters. */
  async #inspectBuild(log: SegmentedLog, { appliedIndex }: ReportedState): Promise<void> {
    const { directory: path } = this.#options;
    const record = await readBuildRecord({ fileSystem: this.#fileSystem, path });
    const upTo = earlierAppliedMax(record, { path, log });
    const writer = record === undefined
      ? "the build that wrote the database is not recorded"
      : `written by ${buildText(record.build)}`;
    if (await hasSqlEntry(log, { after: appliedIndex, upTo })) {
      const text = `${writer}; a start may replay writes after entry ${appliedIndex}, which ` +
        "needs the same build or a successor";
      this.#add("note", "sqlite", text);
    } else this.#add("ok", "sqlite", `${writer}; no writes to replay`);
  }

  async #inspectQuarantine(): Promise<boolean> {
    const directory = joinPath(this.#options.directory, "state");
    const { record: mark } = await HealthFile.open({ fileSystem: this.#fileSystem, directory });
    const isQuarantined = mark.quarantine !== undefined;
    if (isQuarantined) {
      this.#add(
        "note",
        "state",
        "the database is in quarantine; the next start re-seeds it from the leader",
      );
    }
    return isQuarantined;
  }

  #inspectMemory(): void {
    const { directory: dataDirectory, ramDirectory } = this.#options;
    const found = findRamState({ ramDirectory, dataDirectory });
    if (found === undefined) return;
    const { path, sizeBytes } = found;
    const text = `${path} (${
      sizeText(sizeBytes)
    }) remains from the last run and is reused if it matches the log`;
    this.#add("note", "memory", text);
  }

  async #inspectOtherFiles(log: SegmentedLog | undefined): Promise<void> {
    const { directory } = this.#options;
    const isRemoved = await this.#exists("REMOVED");
    if (isRemoved) {
      this.#add(
        "note",
        "member",
        "the node was removed from its cluster; use -join to rejoin",
      );
    }
    if (log !== undefined && await this.#exists("recovery")) {
      this.#add("note", "leftover", leftoverText(joinPath(directory, "recovery")));
    }
    for await (const { name } of Deno.readDir(directory)) {
      if (!/^(?:removed|recovered)-\d+$/.test(name)) continue;
      const advice = log === undefined || isRemoved
        ? "; keep it until this node is a member again, because it may be the last copy"
        : ", which can be deleted";
      this.#add("note", "leftover", `${joinPath(directory, name)} is archived data${advice}`);
    }
    if (await this.#exists("log")) {
      for (const name of await this.#fileSystem.listFiles(joinPath(directory, "log"))) {
        if (!name.endsWith(".broken")) continue;
        const text = `${joinPath(joinPath(directory, "log"), name)} is a copy of a torn tail`;
        this.#add("note", "leftover", text);
      }
    }
  }

  async #inspectPeersFile(): Promise<void> {
    const { directory } = this.#options;
    try {
      const peers = await readPeersFile(new DenoFileSystem(), directory);
      if (peers === undefined) return;
      const names = peers.map(({ id }) => id).join(", ");
      this.#add("note", "recovery", `raft/peers.json takes effect at the next start: ${names}`);
    } catch (error) {
      if (!(error instanceof FatalError) || error.exitStatus !== 1) throw error;
      const file = joinPath(joinPath(directory, "raft"), "peers.json");
      const reason = "not a list of nodes, which prevents the node from starting; fix or remove it";
      this.#add("damaged", "recovery", reason, { file, offset: null });
    }
  }

  #exists(name: string): Promise<boolean> {
    return this.#fileSystem.exists(joinPath(this.#options.directory, name));
  }

  #add(
    status: PartStatus,
    part: string,
    text: string,
    place: Pick<PartReport, "file" | "offset"> = { file: null, offset: null },
  ): void {
    this.#parts.push({ part, status, text, file: place.file, offset: place.offset });
  }
}

function leftoverText(path: string): string {
  return /\/(poison|stuck|heavy)$/.test(path)
    ? `${path} lists entries that crashed or hung this node`
    : `${path} is unfinished or no longer used; the next start removes it`;
}

function logText(log: SegmentedLog): string {
  const { firstIndex, lastIndex, hardState } = log;
  const entries = lastIndex < firstIndex ? "no entries" : `entries ${firstIndex} to ${lastIndex}`;
  return `${entries}, committed ${hardState.commit}, term ${hardState.term}, ` +
    `vote ${hardState.vote === 0 ? "none" : hardState.vote}, ${sizeText(log.sizeBytes)}`;
}

function stateText({ state, hasWal, sizeBytes }: StateInspection, generation: number): string {
  const mode = hasWal ? "live file" : "single file";
  return `generation ${generation} (${mode}, ${sizeText(sizeBytes)}): applied ` +
    `${state?.record.appliedIndex ?? 0}; pages, schema and deduplication tables are intact`;
}

function reportedLog(log: SegmentedLog): ReportedLog {
  const { identity, hardState } = log;
  return {
    cluster: identity.clusterId.toHex(),
    incarnation: identity.incarnation.toHex(),
    nodeId: identity.nodeId,
    term: hardState.term,
    lastTerm: log.term(log.lastIndex) ?? 0,
    lastIndex: log.lastIndex,
    firstIndex: log.firstIndex,
    commitIndex: hardState.commit,
    generation: log.snapshotPoint.generation,
  };
}
