/** Follows the rows of the changed tables and of their parents and children, and stages those that an undo concerns. */
import type { ChangeRecord } from "../../../sqlite/hooks/change_records.ts";
import type { LogicalTable } from "../lineage/logical_table.ts";
import { EXISTS } from "../rows/cell_history.ts";
import { EventStore } from "../rows/event_store.ts";
import { trackedRows, type ValueWatch } from "../rows/row_history.ts";
import { reverseRow, type RowReversal } from "../rows/row_reversal.ts";
import { RowTracker } from "../rows/row_tracker.ts";
import { refusal } from "../undone_writes.ts";
import { FilledRows, filledTables } from "./filled_tables.ts";
import type { PlanContext } from "./plan_context.ts";
import { RetypedColumns } from "./rebuilds.ts";
import { type References, referencesOf } from "./references.ts";
import { matchRows, settleKeys } from "./row_matching.ts";
import { RowStager } from "./row_stager.ts";
import { stageName, type TableChange } from "./table_change.ts";
import { isFilledByTriggers } from "./virtual_tables.ts";

export interface StagedTable {
  readonly table: LogicalTable;
  /** Undefined if no row is staged or skipped. */
  change: TableChange | undefined;
  /** Whether it has rows to undo, but is not chosen. */
  isLeftOut: boolean;
  /** The rows that a bad write has changed, and that are as before again. */
  undoneCount: number;
  /** @see RowReversal */
  mergeableCount: number;
  /** By name, the number of rows in which a good write has changed a bad value. */
  readonly contested: Map<string, number>;
  /** The numbers of the columns that good writes have updated. */
  readonly changing: Set<number>;
}

export interface StagedRows {
  readonly tables: readonly StagedTable[];
  readonly references: readonly References[];
  readonly filled: FilledRows;
}

/** @param storePath for a temporary file. @throws {OperatingError} */
export function stageRows(
  context: PlanContext,
  records: Iterable<ChangeRecord>,
  storePath: string,
): StagedRows {
  const { lineage, states: { now } } = context;
  const references = referencesOf(context);
  const tables = lineage.tables.filter((table) =>
    table.last.version.object.shape !== undefined &&
    (table.firstBad !== undefined || references.some((each) => each.sidesOf(table).length > 0))
  );
  using store = new EventStore(now.library, storePath);
  const fills = filledTables(context, references);
  const movable = fills.filter(({ rowids }) => rowids !== "id").map(({ table }) => table);
  const derived = tables.filter(({ last }) => isFilledByTriggers(now, last.version.object));
  const tracker = new RowTracker(store, lineage, { tables, movable, derived });
  tracker.run(records);
  const staged = tables.map((table) => stageTable(context, table, { store, tracker, references }));
  for (const each of references) each.finish();
  const changes = staged.flatMap(({ change }) => change ?? []);
  const filled = new FilledRows(now, fills, changes);
  settleKeys(now, changes, { references, filled });
  return { tables: staged, references, filled };
}

function stageTable(
  context: PlanContext,
  table: LogicalTable,
  { store, tracker, references }: Pick<StagedRows, "references"> & {
    readonly store: EventStore;
    readonly tracker: RowTracker;
  },
): StagedTable {
  const { lineage, keepsLater } = context;
  const staged: StagedTable = {
    table,
    change: undefined,
    isLeftOut: false,
    undoneCount: 0,
    mergeableCount: 0,
    contested: new Map(),
    changing: new Set(),
  };
  const sides = references.flatMap((each) => each.sidesOf(table));
  const rules = { keepsLater, keys: [table.last.key, ...sides.map(({ columns }) => columns)] };
  const onValues: ValueWatch = (event, row, changed) => {
    for (const side of sides) side.onValues(event, row, changed);
    if (!lineage.writes.bad.has(event.write)) {
      changed?.forEach((number) => staged.changing.add(number));
    }
  };
  const isChosen = context.isChosen(table);
  const newStager = (): RowStager =>
    new RowStager(context, table, { hasNullKey: tracker.withNullKeys.has(table) });
  let stager = context.appliedStages.includes(stageName(table.id)) ? newStager() : undefined;
  using retyped = new RetypedColumns(context.states.now, table);
  let isRewritten = false;
  for (const row of trackedRows(store.eventsOf(table), lineage.writes, onValues)) {
    for (const side of sides) side.add(row);
    isRewritten ||= !row.isPresent && row.existence.conflict?.after === EXISTS;
    const reversal = reverseRow(row, rules);
    if (!isChosen) staged.isLeftOut ||= reversal !== undefined;
    else if (reversal === undefined) {
      staged.undoneCount += Number(row.hasBad && row.lastGood >= (table.firstBad ?? 0));
    } else {
      const obstacle = stager ? undefined : lineage.obstacle(table);
      if (obstacle !== undefined) throw refusal(obstacle);
      retyped.assertHold(reversal);
      stager ??= newStager();
      stager.add(row, reversal);
      addToCounts(staged, reversal);
    }
  }
  if (stager === undefined) return staged;
  stager.finish(rules.keys);
  if (isRewritten && stager.change.has("insert")) reportRewrite(context, table);
  if (tracker.withUnknownUndo.has(table)) {
    stager.change.skip(
      "an earlier undo may have restored the row, which has no key",
      "action = 'insert'",
    );
  }
  matchRows(context.states.now, stager.change);
  return { ...staged, change: stager.change };
}

/**
 * A bad write has deleted rows and inserted others, of which a good write has deleted some. If both have
 * rewritten the same rows under new keys, as the triggers of a full-text table do, the old ones are outdated.
 * @throws {OperatingError} a refusal.
 */
function reportRewrite({ notes, states }: PlanContext, { name, last }: LogicalTable): void {
  if (isFilledByTriggers(states.now, last.version.object)) {
    throw refusal(
      `it replaced rows of the virtual table ${name}, and later writes have replaced some again; ` +
        "undo the other tables with --table, and then fill that one again",
    );
  }
  notes.add(
    `Warning: the write replaced rows of ${name}, and later writes have deleted some of the new ones. ` +
      "The old rows return all the same, so check for duplicates.",
  );
}

function addToCounts(
  staged: StagedTable,
  { reason, isMergeable, contested }: RowReversal,
): void {
  if (reason !== undefined) staged.mergeableCount += Number(isMergeable);
  for (const number of contested) {
    const name = staged.table.columns[number]?.name ?? "";
    staged.contested.set(name, (staged.contested.get(name) ?? 0) + 1);
  }
}
