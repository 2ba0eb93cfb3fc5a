/** Finds the loads and forks that follow a saved catalog (D9). A replay cannot recreate their files. */
import { logIndex } from "../../base/names/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../../base/limits.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { changesCatalog, kindByteOf } from "../../command/command_format.ts";
import { databaseOf } from "../../command/database_id.ts";
import type { LogEntry, LogPort } from "../../node/ports/log.ts";
import type { CatalogDatabase, CatalogRecord } from "../../state_machine/catalog/catalog.ts";
import { DatabaseNames } from "./database_names.ts";

export interface LaterLoad {
  /** The database after the load or fork. */
  readonly database: Pick<CatalogDatabase, "id" | "name" | "fileIndex">;
  readonly stagedName: string;
  /** A precondition or an idempotency key may have stopped the load, which the log does not show. */
  readonly isConditional: boolean;
}

/** Returns the last load or fork of each database that exists after entry `upTo`. */
export async function laterLoads(
  saved: CatalogRecord,
  log: LogPort,
  upTo: number,
): Promise<readonly LaterLoad[]> {
  const names = new DatabaseNames(saved);
  const loads = new Map<number, LaterLoad>();
  for (let index = saved.position.appliedIndex; index < upTo;) {
    const range = { from: logIndex(index + 1), to: logIndex(upTo + 1) };
    for (const entry of await log.read({ ...range, sizeBytesMax: APPLY_BATCH_BYTES_MAX })) {
      const load = entry.kind === "normal" ? follow(names, entry) : undefined;
      if (load !== undefined) loads.set(load.database.id, load);
      index = entry.index;
    }
  }
  return [...loads.values()].filter(({ database }) => names.get(database.id) !== undefined);
}

function follow(names: DatabaseNames, entry: LogEntry): LaterLoad | undefined {
  const { index: fileIndex, payload } = entry;
  if (changesCatalog(kindByteOf(payload))) {
    const change = names.follow(entry);
    if (change?.loadedFile === undefined) return undefined;
    return {
      database: { ...change, fileIndex },
      stagedName: change.loadedFile,
      isConditional: false,
    };
  }
  const id = databaseOf(payload);
  const name = names.get(id);
  if (name === undefined) return undefined;
  const command = decodeCommand(payload);
  if (command.kind !== "execute" || command.options.loadedFile === undefined) return undefined;
  return {
    database: { id, name, fileIndex },
    stagedName: command.options.loadedFile,
    isConditional: command.retry !== undefined || command.options.lastWriteIndexMax !== undefined,
  };
}
