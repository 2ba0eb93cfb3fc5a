/**
 * Worker thread that makes an untrusted database file (fault S32) fit to become the replicated
 * database, after running a script on it if the job has one. It handles one job and exits.
 */
import { SqliteError } from "../../sqlite/errors.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import { RandomSource } from "../determinism/random_source.ts";
import { failedReply } from "../thread_call.ts";
import { prepareFile } from "./prepare_file.ts";
import { JobControl, type PrepareJob, type PrepareReply } from "./prepare_messages.ts";
import { runScript } from "./script_runner.ts";
import { WorkFile } from "./work_file.ts";

function runJob({ library, path, script, control }: PrepareJob): PrepareReply {
  const file = new WorkFile({
    library: openLibrary(library),
    path,
    control: new JobControl(control),
    nowMs: () => performance.now(),
  });
  const { isFailed, ...outcome } = script === undefined
    ? { isFailed: false, results: "[]", lastWriteIndex: 0 }
    : runScript(file, { ...script, random: newRandomSource() });
  if (!isFailed) prepareFile(file);
  return { kind: isFailed ? "script_failed" : "prepared", ...outcome };
}

function newRandomSource(): RandomSource {
  const random = new RandomSource();
  const [low = 0, high = 0] = crypto.getRandomValues(new Int32Array(2));
  random.seed(low, high);
  return random;
}

/** An invalid file is reported to the client and is never fatal to the node. */
function failure(error: unknown): PrepareReply {
  const failed = failedReply(error);
  if (!(error instanceof SqliteError) || failed.code === "disk_full") return failed;
  return { kind: "failed", code: "bad_request", message: `Cannot load: ${error.message}` };
}

self.onmessage = ({ data }: MessageEvent<PrepareJob>) => {
  let reply: PrepareReply;
  try {
    reply = runJob(data);
  } catch (error) {
    reply = failure(error);
  }
  self.postMessage(reply);
  self.close();
};
