/**
 * Worker thread that makes an untrusted database file (fault S32) fit to become the replicated
 * database. It handles one job and exits.
 */
import { OperatingError } from "../../base/errors.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import { removeSystemTables } from "../backup/user_copy.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { failedReply } from "../thread_call.ts";
import type { PrepareJob, PrepareReply } from "./prepare_messages.ts";

function runJob({ library: location, path, script }: PrepareJob): PrepareReply {
  if (script !== undefined) throw new OperatingError("too_large", "Cannot load: too much SQL");
  const library = openLibrary(location);
  removeSystemTables(library, path);
  checkDatabase(library, { path, origin: "foreign" });
  return { kind: "prepared", results: "[]", lastWriteIndex: 0 };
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
