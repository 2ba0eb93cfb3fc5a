/** Finds the loads and forks that follow a saved catalog (D9). A replay cannot recreate their files. */
import { logIndex } from "../base/ids.ts";
import { APPLY_BATCH_BYTES_MAX } from "../base/limits.ts";
import { DATABASES_MAX } from "../base/named_database.ts";
import type { CatalogCommand } from "../command/command.ts";
import { decodeCommand } from "../command/command_decoder.ts";
import { changesCatalog, kindByteOf } from "../command/command_format.ts";
import { CommandReader } from "../command/command_reader.ts";
import { databaseOf } from "../command/database_id.ts";
import type { LogEntry, LogPort } from "../node/ports.ts";
import {
  Catalog,
  type CatalogDatabase,
  type CatalogRecord,
  loadedAt,
} from "../state_machine/catalog/catalog.ts";

export interface LaterLoad {
  /** The database after the load or fork. */
  readonly database: CatalogDatabase;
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
  const catalog = new Catalog(saved);
  const loads = new Map<number, LaterLoad>();
  while (catalog.position.appliedIndex < upTo) {
    const range = { from: logIndex(catalog.position.appliedIndex + 1), to: logIndex(upTo + 1) };
    for (const entry of await log.read({ ...range, sizeBytesMax: APPLY_BATCH_BYTES_MAX })) {
      const load = entry.kind === "normal" ? follow(catalog, entry) : undefined;
      if (load !== undefined) loads.set(load.database.id, load);
      catalog.position.appliedIndex = entry.index;
    }
  }
  return [...loads.values()].filter(({ database }) => catalog.get(database.id) !== undefined);
}

function follow(catalog: Catalog, entry: LogEntry): LaterLoad | undefined {
  if (changesCatalog(kindByteOf(entry.payload))) return followChange(catalog, entry);
  const database = catalog.get(databaseOf(entry.payload));
  if (database === undefined) return undefined;
  const command = decodeCommand(entry.payload);
  if (command.kind !== "execute" || command.options.loadedFile === undefined) return undefined;
  return {
    database: loadedAt(database, entry.index),
    stagedName: command.options.loadedFile,
    isConditional: command.retry !== undefined || command.options.lastWriteIndexMax !== undefined,
  };
}

/** Assigns ids and names by the rules of `CatalogEditor`, without touching a file. */
function followChange(catalog: Catalog, { index, payload }: LogEntry): LaterLoad | undefined {
  const command = decodeCommand(payload) as CatalogCommand;
  const id = "id" in command ? command.id : command.replaces;
  const old = id === undefined ? undefined : catalog.get(id);
  if ("id" in command && old === undefined) return undefined;
  if (command.request !== undefined) {
    const reader = new CommandReader();
    reader.open(payload);
    const stamp = { index, timeMs: reader.nowMs };
    if (catalog.requests.find(command.request, stamp) !== undefined) return undefined;
    catalog.requests.remember(command.request, stamp, "[]");
  }
  if (command.kind === "drop_database" && old !== undefined) catalog.remove(old);
  if (command.kind !== "create_database") return undefined;
  const isNew = id === undefined && !catalog.named(command.name) && catalog.size < DATABASES_MAX;
  const database = isNew ? catalog.plan(command) : old && loadedAt(old, index);
  if (database === undefined) return undefined;
  catalog.add(database);
  const { loadedFile: stagedName } = command;
  return stagedName === undefined ? undefined : { database, stagedName, isConditional: false };
}
