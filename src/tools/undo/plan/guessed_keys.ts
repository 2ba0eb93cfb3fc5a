/**
 * The name of a column such as `author_id`, `created_by` or `owner` does not tell its table. Such a column
 * counts as a reference to each table that has its values as keys, and may have reused one or will lose one.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { definitionIn, type LogicalColumn, type LogicalTable } from "../lineage/logical_table.ts";
import { type ForeignKey, hasColumn } from "./foreign_keys.ts";
import type { PlanContext } from "./plan_context.ts";

type Context = Pick<PlanContext, "lineage" | "states">;

/** How much the name of a column looks like a reference. */
export type Likeness = "id" | "role" | "none";

const PEOPLE = /user|account|member|people|person|customer|employee|staff|profile|player|contact/i;

const SAMPLE_ROWS = 1_000;

/** Fewer numbers may all be ids by chance, as those of a quantity or a status. */
const TELLING_NUMBERS_MIN = 10;

/** A column by its names in one state. */
interface Place {
  readonly table: string;
  readonly column: string;
}

/** How the values of a column compare with the keys of a table. */
interface Overlap {
  /** The distinct values in the sample, and those among them that are keys. */
  readonly valueCount: number;
  readonly keyCount: number;
  readonly isText: boolean;
  /** Whether the values reach the upper half of the ids, which low ids of a smaller table do not. */
  readonly isSpread: boolean;
}

export function guessedKeys(
  context: Context,
  { child, column, likeness }: {
    readonly child: LogicalTable;
    readonly column: LogicalColumn;
    readonly likeness: Likeness;
  },
  tables: readonly LogicalTable[],
): readonly ForeignKey[] {
  const { initial = "NULL" } = definitionIn(child.last, column) ?? {};
  if (likeness !== "id" && !/^null$/i.test(initial)) return [];
  const keyed = tables.filter(({ last: { key } }) => key.length === 1 && key[0] !== column);
  const isParent = (parent: LogicalTable): boolean =>
    overlapsOf(context, { child, column, parent }).some((each) =>
      isTelling(each, likeness, parent)
    );
  const parents = keyed.filter((parent) =>
    (child.firstBad ?? parent.firstBad) !== undefined &&
    parent.generations.some(({ keys, hasBadInsert }, at) =>
      keys.isPossible || hasBadInsert || at > 0 && !parent.rebuilds.has(at)
    ) &&
    isParent(parent) &&
    // Most numbers are among a table's own ids, so any other table is the better guess.
    (parent !== child || PEOPLE.test(child.name) ||
      !keyed.some((each) => each !== child && isParent(each)))
  );
  return parents.map(({ name, last: { key: [id] } }) => ({
    child: child.name,
    parent: name,
    parts: [{ from: column.name, to: id?.name ?? "", collation: undefined }],
    isGuessed: true,
  }));
}

function isTelling(
  { valueCount, keyCount, isText, isSpread }: Overlap,
  likeness: Likeness,
  parent: LogicalTable,
): boolean {
  if (keyCount === 0) return false;
  // Without a foreign key, many rows may have outlived their user.
  if (likeness !== "none" && PEOPLE.test(parent.name)) return keyCount >= valueCount / 2;
  const isEnough = likeness !== "none" || keyCount >= TELLING_NUMBERS_MIN;
  return keyCount >= 0.9 * valueCount && (isText || isSpread && isEnough);
}

/** Before the bad writes and today, wherever both columns exist. */
function* overlapsOf(
  { lineage, states: { before, now } }: Context,
  { child, column, parent }: Record<"child" | "parent", LogicalTable> & {
    readonly column: LogicalColumn;
  },
): Generator<Overlap> {
  const from = { table: child.name, column: column.name };
  const to = { table: parent.name, column: parent.last.key[0]?.name ?? "" };
  const earlier = ({ table, column }: Place): Place => (
    { table: lineage.earlierName(table), column: lineage.earlierName(table, column) }
  );
  for (
    const [state, own, other] of [[before, earlier(from), earlier(to)], [now, from, to]] as const
  ) {
    if (hasColumn(state, own.table, own.column) && hasColumn(state, other.table, other.column)) {
      yield overlapIn(state, own, other);
    }
  }
}

function overlapIn(state: Connection, from: Place, to: Place): Overlap {
  const [child, parent] = [from, to].map(({ table }) => `main.${quoteName(table)}`);
  const [value, key] = [from, to].map(({ column }) => quoteName(column));
  const isKey = (own: string): string =>
    `EXISTS(SELECT 1 FROM ${parent} p WHERE p.${key} = +${own})`;
  const [[valueCount, keyCount, isText] = []] = state.query(
    `SELECT count(*), total(${isKey("c.v")}), max(c.v <> CAST(c.v AS NUMERIC))
    FROM (SELECT DISTINCT v FROM (SELECT ${value} AS v FROM ${child} WHERE ${value} NOT NULL LIMIT ${SAMPLE_ROWS})) c`,
  );
  const isSpread = Number(keyCount) > 0 && state.query(
    `SELECT 1 FROM ${child} c WHERE 2 * c.${value} >= (SELECT max(${key}) + 0 FROM ${parent}) AND ${
      isKey(`c.${value}`)
    } LIMIT 1`,
  ).length > 0;
  return {
    valueCount: Number(valueCount),
    keyCount: Number(keyCount),
    isText: isText === 1,
    isSpread,
  };
}
