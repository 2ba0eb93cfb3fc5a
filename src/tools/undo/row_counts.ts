/** `dust history --rows`: replays writes to count the rows that each has changed. */
import { existsSync } from "node:fs";
import type { ClusterHistory } from "../../services/history/cluster_history.ts";
import type { ListedWrite } from "../../services/history/listed_write.ts";
import { planRestore } from "../../services/history/restore_plan.ts";
import {
  type HistoryReplayOptions,
  withReplay,
} from "../../data_directory/recovery/history_replay.ts";
import { type WriteListing, writesOf } from "../../data_directory/recovery/write_listing.ts";
import { RECORD_KIND } from "../../sqlite/hooks/change_file.ts";
import { type ChangeRecord, readRecords } from "../../sqlite/hooks/change_records.ts";
import { prepareLibrary } from "../../sqlite/loader.ts";
import {
  namesWithRows,
  type SchemaNote,
} from "../../state_machine/shared/schema/schema_objects.ts";

type Kind = "inserted" | "changed" | "deleted";

/** By table. */
export type RowCounts = Readonly<Record<string, Readonly<Record<Kind, number>>>>;

const KINDS: ReadonlyMap<number, Kind> = new Map([
  [RECORD_KIND.insert, "inserted"],
  [RECORD_KIND.update, "changed"],
  [RECORD_KIND.dropColumn, "changed"],
  [RECORD_KIND.delete, "deleted"],
  [RECORD_KIND.drop, "deleted"],
]);

export interface CountedWrites extends Disposable {
  /** Call it in the order of the log. @returns null if the write was not replayed. */
  readonly of: (write: ListedWrite) => RowCounts | null;
}

/** Replays from the first to the last of the listed writes, wherever the history has no gap. @throws {Error} */
export async function countRows(
  history: ClusterHistory,
  listing: WriteListing,
  options: Pick<HistoryReplayOptions, "folder" | "extensionPaths" | "clock" | "logger">,
): Promise<CountedWrites> {
  const [{ store, database }, path] = [listing, `${options.folder}/changes`];
  let [first, last] = [Infinity, 0];
  for await (const writes of writesOf(history, listing)) {
    for (const { index } of writes) [first, last] = [Math.min(first, index), index];
  }
  await prepareLibrary({ path: undefined, signal: new AbortController().signal });
  for (const range of history.ranges) {
    const fromIndex = Math.max(first, range.first + 1);
    if (fromIndex > Math.min(last, range.last)) continue;
    const plan = planRestore([history], {
      target: { kind: "before", index: fromIndex },
      cluster: "",
    });
    const [folder, recording] = [await Deno.makeTempDir({ dir: options.folder }), {
      path,
      fromIndex,
      hasValues: false,
    }];
    await withReplay({
      ...options,
      store,
      database,
      plan,
      folder,
      recording,
      sqliteLibrary: undefined,
    }, async (replay) => {
      await replay.advance(fromIndex - 1);
      await replay.advance(last);
    });
    await Deno.remove(folder, { recursive: true });
  }
  const counts = countsIn(existsSync(path) ? readRecords(path) : []);
  let next = counts.next().value;
  return {
    of: ({ index, isLoad, isOfCatalog }) => {
      while (next !== undefined && next.index < index) next = counts.next().value;
      return isOfCatalog ? {} : !isLoad && next?.index === index ? next.rows : null;
    },
    [Symbol.dispose]: () => void counts.return(undefined),
  };
}

export function totalRows(rows: RowCounts): number {
  return Object.values(rows).reduce(
    (total, { inserted, changed, deleted }) => total + inserted + changed + deleted,
    0,
  );
}

function* countsIn(
  records: Iterable<ChangeRecord>,
): Generator<{ readonly index: number; readonly rows: RowCounts }, undefined> {
  const tables = new Map<string, string>();
  const counts = new Map<string, Record<Kind, number>>();
  // With foreign keys on, DROP TABLE also reports each row as deleted.
  let dropping: string | undefined;
  let index = 0;
  for (const { kind, text } of records) {
    const [counted, table] = [KINDS.get(kind), tables.get(text)];
    if (counted === undefined) dropping = undefined;
    else if (table !== undefined && (kind === RECORD_KIND.drop || table !== dropping)) {
      if (kind === RECORD_KIND.drop) dropping = table;
      counts.getOrInsertComputed(table, () => ({ inserted: 0, changed: 0, deleted: 0 }))[counted]++;
    }
    if (kind === RECORD_KIND.write) {
      yield { index, rows: Object.fromEntries(counts) };
      counts.clear();
      index = Number(text);
    } else if (kind === RECORD_KIND.start || kind === RECORD_KIND.schema) {
      const { added }: SchemaNote = JSON.parse(text);
      for (const object of added.filter(({ shape }) => shape !== undefined)) {
        for (const name of namesWithRows(object)) tables.set(name, object.name);
      }
    }
  }
  yield { index, rows: Object.fromEntries(counts) };
}
