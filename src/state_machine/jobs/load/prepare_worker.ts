/**
 * Worker thread that makes an untrusted database file (fault S32) fit to become the replicated
 * database, after running a script on it if the job has one.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { serveThread } from "../../../base/os/deno_worker_thread.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { setMemoryLimit } from "../../../sqlite/memory_limit.ts";
import { RandomSource } from "../../shared/determinism/random_source.ts";
import { isDiskFull } from "../../shared/files/disk_full.ts";
import { DamagedFile } from "../../shared/files/file_damage.ts";
import { copyState } from "../files/state_file.ts";
import { asRefusal } from "../../shared/files/thread_errors.ts";
import { prepareFile } from "./prepare_file.ts";
import { JobControl, type PrepareJob, type PrepareReply } from "../../channels/prepare_messages.ts";
import { runScript } from "./script_runner.ts";
import { WorkFile } from "./work_file.ts";

export function prepare(
  { library, path, script, control, isFork }: PrepareJob,
): PrepareReply {
  const file = new WorkFile({
    library: openLibrary(library),
    path,
    control: new JobControl(control),
    nowMs: () => performance.now(),
  });
  const { isFailed, ...outcome } = script === undefined
    ? { isFailed: false, results: "[]", lastWriteIndex: 0 }
    : runScript(file, { ...script, random: newRandomSource() });
  if (isFailed) return { kind: "script_failed", ...outcome, freeBytes: 0, notes: [] };
  const notes = prepareFile(file, { origin: isFork ? "fork" : script ? "script" : "upload" });
  using connection = file.open();
  const numberOf = (pragma: string): number => Number(connection.query(`PRAGMA ${pragma}`)[0]?.[0]);
  return {
    kind: "prepared",
    ...outcome,
    notes,
    freeBytes: numberOf("freelist_count") * numberOf("page_size"),
  };
}

function newRandomSource(): RandomSource {
  const random = new RandomSource();
  const [low = 0, high = 0] = crypto.getRandomValues(new Int32Array(2));
  random.seed(low, high);
  return random;
}

/** An invalid file is reported to the client and is never fatal to the node. */
function failure(error: unknown): Error {
  if (error instanceof DamagedFile) return error;
  if (!(error instanceof SqliteError) || isDiskFull(error)) return asRefusal(error);
  return new OperatingError("bad_request", `Cannot load: ${error.message}`);
}

/** Copies a replicated database, for a script or a fork. */
function copy(
  job: { readonly library: LibraryLocation; readonly from: string; readonly to: string },
): { readonly foreignKeys: boolean; readonly index: number } {
  const library = openLibrary(job.library);
  // An earlier job may have left a limit.
  setMemoryLimit(library, Infinity);
  const { foreignKeys, appliedIndex: index } =
    copyState(library, { ...job, isDurable: false }).record;
  return { foreignKeys, index };
}

export type PrepareService = { readonly run: typeof prepare; readonly copy: typeof copy };
export const PREPARE_SERVICE: PrepareService = { run: prepare, copy };

serveThread({ service: PREPARE_SERVICE, explain: failure });
