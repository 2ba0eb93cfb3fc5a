/**
 * Worker thread that turns a staged file into a generation (loads, S6): it gives the file this
 * replica's system tables, and applies the load's entry to it.
 *
 * The staged file keeps its name until the log refers to the generation, so after a crash the job runs again.
 */
import { assert } from "../../../base/errors/assert.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { ApplyEntry, EntryResult } from "../../../node/ports/apply.ts";
import { serveJob } from "../../../base/os/deno_worker_thread.ts";
import { linkOrCopy } from "../../../base/os/files/deno_published_file.ts";
import { Connection } from "../../../sqlite/connection.ts";
import type { Library } from "../../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { damageIn, requireDamage } from "../../shared/files/file_damage.ts";
import { assertIntact } from "../files/database_check.ts";
import { type CopiedState, copiedState } from "../copy/copied_state.ts";
import { writeCopyChecksum } from "../files/copy_checksum.ts";
import {
  type GenerationPlace,
  prepareGeneration,
  removeGeneration,
  syncGeneration,
} from "../../shared/files/state_folders.ts";
import { readState } from "../../system_tables/state_record.ts";
import { asFatal, asRefusal } from "../../shared/files/thread_errors.ts";
import { ApplyBatch, packBatch } from "../../shared/apply_batch.ts";
import { applyLoadEntry, copySystemTables } from "../../writer/databases/staged_file.ts";

export interface InstallJob extends GenerationPlace {
  readonly library: LibraryLocation;
  /** The staged file, and its name in the entry. */
  readonly path: string;
  readonly name: string;
  /** The database as of the entry before `entry`. Nothing may change it meanwhile. */
  readonly statePath: string;
  readonly entry: ApplyEntry;
  /** True if the generation will be the durable copy in RAM mode, false if the live file. */
  readonly isCopy: boolean;
}

export interface InstallReply {
  readonly state: CopiedState;
  readonly result: EntryResult | undefined;
}

/** @throws {OperatingError} `conflict` if the staged file is damaged. */
export function install(job: InstallJob): InstallReply {
  try {
    return makeGeneration(job);
  } catch (error) {
    removeGeneration(job);
    throw damageIn(error) === undefined ? asRefusal(error) : damagedFileOf(job, error);
  }
}

function damagedFileOf({ library, path }: InstallJob, cause: unknown): unknown {
  try {
    assertIntact(openLibrary(library), { path, skipsIndexes: true });
    return asFatal(cause);
  } catch (error) {
    return new OperatingError(
      "conflict",
      `The file of the load is damaged: ${requireDamage(error)}`,
    );
  }
}

function makeGeneration(job: InstallJob): InstallReply {
  const library = openLibrary(job.library);
  copySystemTables(library, job);
  const result = applyLoadEntry(library, job, {
    batch: new ApplyBatch(packBatch([job.entry])),
    answers: [],
  });
  const state = leaveWalMode(library, job.path);
  linkOrCopy(job.path, prepareGeneration(job));
  if (job.isCopy) writeCopyChecksum(job);
  syncGeneration(job);
  return { state, result };
}

/** Makes the file self-contained. @returns its position in the log. */
function leaveWalMode(library: Library, path: string): CopiedState {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  connection.exec("PRAGMA synchronous=FULL");
  const [[mode] = []] = connection.query("PRAGMA journal_mode=DELETE");
  assert(mode === "delete", "install_worker: the file is not in rollback mode");
  return copiedState(readState(connection));
}

serveJob(install);
