/** `dust history --replay`: rebuilds the latest state of all databases as `--auto-restore` does, and discards it. */
import { databasesText } from "../../base/names/named_database.ts";
import {
  type HistoryReplayOptions,
  replayHistory,
} from "../../data_directory/recovery/history_replay.ts";
import { divergenceText } from "../../data_directory/recovery/replayed_databases.ts";
import { prepareLibrary } from "../../sqlite/loader.ts";
import { withFile } from "../../tools/client/client_error.ts";
import { ScratchFolder } from "../client/scratch_file.ts";
import { print } from "../print.ts";
import { CHECKED, TOOLS, UNCHECKED } from "./history_access.ts";

/** Reports each database whose latest state cannot be restored. @throws {Error} as `replayHistory`. */
export async function checkReplay(
  options: Pick<HistoryReplayOptions, "store" | "plan" | "extensionPaths">,
  report: (error: Error) => void,
): Promise<void> {
  await prepareLibrary({ path: undefined, signal: new AbortController().signal });
  using folder = withFile("TMPDIR", () => new ScratchFolder());
  const { content, index, isChecked, lost, diverged } = await replayHistory({
    ...TOOLS,
    ...options,
    folder: folder.path,
    sqliteLibrary: undefined,
  });
  await content.cancel();
  const failures = diverged.map(divergenceText);
  if (lost.length > 0) failures.push(`it has no usable copy of ${databasesText(lost)}`);
  for (const text of failures) report(new Error(text));
  const which = failures.length === 0 ? "all" : "the other";
  const proof = isChecked ? CHECKED : UNCHECKED;
  print(Deno.stderr, `Replayed ${which} databases up to index ${index}. ${proof}\n`);
}
