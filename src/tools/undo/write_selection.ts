/** Finds the writes to undo in a history, and the entry from which their changes must be recorded. */
import { databaseOf } from "../../command/database_id.ts";
import type { ClusterHistory } from "../../services/history/cluster_history.ts";
import type { HistoryStore } from "../../services/history/history_store.ts";
import {
  type ListedWrite,
  listedWrite,
  statementTexts,
} from "../../services/history/listed_write.ts";
import {
  planRestore,
  type RestorePlan,
  WrongIndexError,
} from "../../services/history/restore_plan.ts";
import { isWrite, type TimedEntry } from "../../services/history/segment.ts";
import { futureText } from "../../services/history/write_times.ts";
import {
  type WriteFilter,
  type WriteListing,
  writesOf,
} from "../../data_directory/recovery/write_listing.ts";
import { firstKeyword } from "../../base/sql_text/statements.ts";
import { DML_KEYWORDS } from "../../state_machine/sql/sql_keyword.ts";

/** The separate writes of one migration follow each other within this time. */
const MIGRATION_MS_MAX = 3_600_000;

/** Indexes, or a filter. */
export type WriteSelection = readonly number[] | WriteFilter;

export interface SelectedWrites {
  /** In ascending order, and at least one. */
  readonly indexes: readonly number[];
  /** For the state before the first. */
  readonly plan: RestorePlan;
  readonly warnings: readonly string[];
}

interface Source extends Pick<WriteListing, "store" | "database"> {
  readonly histories: readonly ClusterHistory[];
  readonly cluster: string;
}

/** A filter selects no earlier undo, so that the same command can run again. @throws {Error} */
export async function selectWrites(
  selection: WriteSelection,
  source: Source,
): Promise<SelectedWrites> {
  const planFor = ([index = 0]: readonly number[], cluster: string): RestorePlan =>
    planRestore(source.histories, { target: { kind: "before", index }, cluster });
  if (!("wanted" in selection)) {
    const indexes = [...new Set(selection)].sort((a, b) => a - b);
    return { indexes, plan: planFor(indexes, source.cluster), warnings: [] };
  }
  const { history } = planRestore(source.histories, {
    target: { kind: "latest" },
    cluster: source.cluster,
  });
  const indexes: number[] = [];
  let mixedCount = 0;
  const onDamage = (error: unknown): never => {
    throw error;
  };
  const listing = { ...source, ...selection, onDamage, onUnknownTime: refuseUnknownTime };
  for await (const writes of writesOf(history, listing)) {
    for (const write of writes.filter(isSelectable)) {
      indexes.push(write.index);
      const statements = write.statements.filter(({ sql }) => DML_KEYWORDS.has(firstKeyword(sql)));
      mixedCount += Number(
        statementTexts({ ...write, statements }, selection.wanted).length < statements.length,
      );
    }
  }
  if (indexes.length === 0) throw new WrongIndexError("no write of this database matches");
  const mixed =
    `in ${mixedCount} of the writes, statements that do not match --grep are undone too`;
  return {
    indexes,
    plan: planFor(indexes, history.clusterId),
    warnings: mixedCount > 0 ? [mixed] : [],
  };
}

function isSelectable({ isOfCatalog, undone }: ListedWrite): boolean {
  return !isOfCatalog && undone === undefined;
}

function refuseUnknownTime(write: ListedWrite): void {
  if (!isSelectable(write)) return;
  throw new WrongIndexError(
    `${futureText(write)}, so it may be outside the chosen period; undo by index instead`,
  );
}

/** Some tools send a rebuild as several writes. To undo its DROP TABLE, the copy before it must be known. */
export async function firstRecordedIndex(
  { indexes: [index = 0], plan }: SelectedWrites,
  store: HistoryStore,
): Promise<number> {
  const matches = (entry: TimedEntry, pattern: RegExp): boolean =>
    listedWrite(entry, undefined).statements.some(({ sql }) => pattern.test(sql));
  const loads = [...plan.history.databases.byLoad().values()];
  let drop: TimedEntry | undefined;
  let first = index;
  for (const file of plan.segments.filter((each) => each.first <= index).reverse()) {
    for (const entry of (await store.readSegment(file)).entries.filter(isWrite).reverse()) {
      if (entry.index > index) continue;
      if (entry.index === index && matches(entry, /\bDROP\s+TABLE\b/i)) drop = entry;
      if (
        drop === undefined || entry.index <= plan.base.index ||
        entry.timeMs < drop.timeMs - MIGRATION_MS_MAX
      ) return first;
      const id = databaseOf(drop.payload);
      if (databaseOf(entry.payload) !== id || !matches(entry, /\b(?:CREATE|ALTER)\s+TABLE\b/i)) {
        continue;
      }
      if (
        loads.some((copy) => copy.id === id && copy.index < index && copy.index >= entry.index)
      ) return first;
      first = entry.index;
    }
  }
  return first;
}
