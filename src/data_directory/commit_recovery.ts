/**
 * The log stores the commit index late, so after a crash a database may have entries beyond it. With a
 * catalog the node starts before those entries (D9), and can make no cut (D10) until it has passed them.
 * That must not wait for a majority, which may need a snapshot from this node first.
 */
import { logIndex } from "../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../base/limits.ts";
import { databaseOf } from "../command/database_id.ts";
import { recordSnapshot } from "../node/loop/log/database_switch.ts";
import { assertMatchesLog } from "../node/upkeep/log/history_check.ts";
import type { LogPort } from "../node/ports/log.ts";
import { namesIn } from "../base/os/files/deno_plain_file.ts";
import { joinPath } from "../base/os/files/file_system.ts";
import type { Library } from "../sqlite/library.ts";
import { databasesFolder } from "../state_machine/shared/files/catalog_paths.ts";
import { tryPeek } from "../state_machine/startup/open_state.ts";

/** Raises the log's commit index to the newest entry in any database. @throws {FatalError} as `assertMatchesLog`. */
export async function recoverCommitIndex(
  log: LogPort,
  { library, dataDirectory, defaultPath }: {
    readonly library: Library;
    readonly dataDirectory: string;
    readonly defaultPath: string;
  },
): Promise<void> {
  const written = new Set<number>();
  for (let from = log.hardState.commit + 1; from <= log.lastIndex;) {
    const range = { from: logIndex(from), to: logIndex(log.lastIndex + 1) };
    const entries = await log.read({ ...range, sizeBytesMax: APPLY_BATCH_BYTES_MAX });
    for (const { kind, payload } of entries) {
      if (kind === "normal") written.add(databaseOf(payload));
    }
    from += entries.length;
  }
  const folder = databasesFolder(dataDirectory);
  const names = written.size === 0 ? [] : namesIn(folder)
    .filter((name) => name.endsWith(".sqlite") && written.has(parseInt(name))).sort();
  let { commit } = log.hardState;
  for (const path of [defaultPath, ...names.map((name) => joinPath(folder, name))]) {
    // Apply reports a file that cannot be read.
    const state = tryPeek(library, path);
    if (state === undefined || state.index <= commit) continue;
    await assertMatchesLog(state, log);
    commit = state.index;
  }
  // This record may use the log's reserve, so the node starts on a full disk too.
  if (commit > log.hardState.commit) {
    await recordSnapshot(log, log.snapshotPoint, { ...log.hardState, commit });
  }
}
