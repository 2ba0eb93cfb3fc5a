/** Plans an undo on a thread, so that the command shows its progress and Ctrl-C ends it. */
import { messageOf, OperatingError } from "../../../base/errors/errors.ts";
import { serveJob } from "../../../base/os/deno_worker_thread.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { planUndo, type UndoJob, type UndoPlan } from "./undo_plan.ts";

export function plan(
  { library, job }: { readonly library: LibraryLocation; readonly job: UndoJob },
): UndoPlan {
  return planUndo(openLibrary(library), job);
}

serveJob(
  plan,
  (error) =>
    error instanceof SqliteError
      ? new OperatingError("conflict", `its dry run failed: ${messageOf(error)}`)
      : error,
);
