/**
 * Finds the entries whose effect depends on the build of SQLite (replay by another build, D8). The
 * others, such as a new leader's empty entry, only change Dust's own records.
 */
import { FatalError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../../base/limits.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import type { LogEntry, LogPort } from "../../ports/log.ts";

/**
 * Whether an entry in `(after, upTo]` runs a client's SQL or rebuilds indexes. An entry that cannot
 * be read counts as one.
 */
export async function hasSqlEntry(
  log: Pick<LogPort, "read" | "lastIndex" | "snapshotPoint">,
  { after, upTo }: { readonly after: number; readonly upTo: number },
): Promise<boolean> {
  const to = logIndex(Math.min(upTo, log.lastIndex) + 1);
  // Entries that a snapshot covers are never applied again.
  let from = logIndex(Math.max(after, log.snapshotPoint.index) + 1);
  try {
    while (from < to) {
      const entries = await log.read({ from, to, sizeBytesMax: APPLY_BATCH_BYTES_MAX });
      if (entries.length === 0 || entries.some(runsSql)) return true;
      from = logIndex(from + entries.length);
    }
    return false;
  } catch (error) {
    if (error instanceof FatalError) return true;
    throw error;
  }
}

function runsSql({ kind, payload }: LogEntry): boolean {
  const command = kind === "normal" ? kindByteOf(payload) : undefined;
  return command === KIND.execute || command === KIND.useExtensions;
}
