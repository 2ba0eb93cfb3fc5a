/**
 * Many schemas declare no foreign keys. A column such as `user_id`, `idUser` or `last_user_fk` beside a
 * table such as `users` or `app_user` is taken for one, but only to keep it off another row with that id.
 * It needs no parent, unless a later write has given it one. If the table has no column for its ids, the reference means its rowid.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { foldName } from "../../../base/names/same_name.ts";
import type { LogicalTable } from "../lineage/logical_table.ts";
import { type ForeignKey, hasColumn } from "./foreign_keys.ts";
import { guessedKeys, type Likeness } from "./guessed_keys.ts";
import type { PlanContext } from "./plan_context.ts";
import { hasRows } from "./states.ts";

type Context = Pick<PlanContext, "lineage" | "states">;

/** What surrounds the noun in the name of a reference, as words that each end with a space. */
const MARKS = /^(?:id|fk) |(?:(?:(?:row|uu|gu) ?)?id|(?<= )(?:fk|pk|ref|key|no|nr|num)) $/g;

/** The last word of a name such as `owner`, `author`, `assignee`, `recipient` or `created_by`. */
const ROLE = /(?:\w{3}(?:er|or|ee|ent|ant)|(?:^| )(?:by|to|from|admin|who)) $/;

/** The endings of a noun and of its plural, besides an added "s" or "es". */
const PLURALS: readonly (readonly [RegExp, string])[] = [
  [/y$/, "ies"],
  [/fe?$/, "ves"],
  [/is$/, "es"],
  [/[ei]x$/, "ices"],
  [/(?:um|on)$/, "a"],
  [/z$/, "zzes"],
  [/man$/, "men"],
  [/person$/, "people"],
  [/child$/, "children"],
];

export function impliedKeys(
  context: Context,
  declared: readonly ForeignKey[],
): readonly ForeignKey[] {
  const { lineage } = context;
  const tables = lineage.tables.filter((table) => lineage.table(table.name) === table);
  const parents = new ParentNames(tables);
  const known = new Set(
    declared.flatMap(({ child, parts }) =>
      parts.map(({ from }) => lineage.table(child)?.column(from))
    ),
  );
  return tables.flatMap((child) =>
    [...child.last.columns, ...child.lostColumns].flatMap((column) => {
      if (known.has(column)) return [];
      const parent = parents.find(child, column.name);
      if (parent === undefined) {
        const isOwnId = child.last.key.length === 1 && child.last.key[0] === column &&
          isIdName(column.name, child);
        const likeness = likenessOf(column.name);
        return isOwnId ? [] : guessedKeys(context, { child, column, likeness }, tables);
      }
      if ((child.firstBad ?? parent.firstBad) === undefined) return [];
      const to = idOf(context, { child, from: column.name, parent });
      if (to === undefined || parent.column(to) === column) return [];
      const parts = [{ from: column.name, to, collation: undefined }];
      return [{ child: child.name, parent: parent.name, parts }];
    })
  );
}

class ParentNames {
  readonly #byName: ReadonlyMap<string, LogicalTable>;
  /** By the last words of their names. */
  readonly #byEnding = new Map<string, LogicalTable[]>();
  /** By the name of their INTEGER PRIMARY KEY. */
  readonly #byId: ReadonlyMap<string, readonly LogicalTable[]>;

  constructor(tables: readonly LogicalTable[]) {
    this.#byName = new Map(tables.map((table) => [letters(table.name), table]));
    this.#byId = Map.groupBy(tables, (table) => letters(integerKeyOf(table) ?? ""));
    for (const table of tables) {
      for (const ending of endingsOf(spaced(table.name)).slice(1)) {
        this.#byEnding.getOrInsert(ending, []).push(table);
      }
    }
  }

  /** The table to which a column with this name refers, if any. */
  find(child: LogicalTable, column: string): LogicalTable | undefined {
    const noun = spaced(column).replace(MARKS, "");
    if (letters(noun) === "") return undefined;
    const isMarked = noun !== spaced(column);
    const names = (isMarked ? endingsOf(noun) : [letters(noun)]).flatMap(tableNamesOf);
    const [named] = names.flatMap((name) => this.#byName.get(name) ?? []);
    // A bare noun is no id where its table has other keys, as with `country` and `countries(code)`.
    if (named && (isMarked || named !== child && (integerKeyOf(named) || !named.last.key[0]))) {
      return named;
    }
    if (isMarked && letters(noun) === "parent") return child;
    const others = (tables: readonly LogicalTable[] = []): readonly LogicalTable[] =>
      tables.filter((table) => table !== child);
    const prefixed = others(
      isMarked ? names.map((name) => this.#byEnding.get(name)).find(Boolean) : [],
    );
    const related = prefixed.filter(({ name }) => firstWord(name) === firstWord(child.name));
    const isOwnKey = child.last.key.length === 1 && child.last.key[0] === child.column(column);
    const sameKey = others(isOwnKey ? [] : this.#byId.get(letters(column)));
    return [sameKey, prefixed, related].find(({ length }) => length === 1)?.[0];
  }
}

function likenessOf(column: string): Likeness {
  const words = spaced(column);
  return words.replace(MARKS, "") !== words ? "id" : ROLE.test(words) ? "role" : "none";
}

/** The column of the parent that a reference means, or the name of its rowid. */
function idOf(
  context: Context,
  { child, from, parent }: Record<"child" | "parent", LogicalTable> & { readonly from: string },
): string | undefined {
  const { columns, key: [first, second], version: { object: { shape } } } = parent.last;
  const key = second === undefined ? first : undefined;
  const ids = columns.filter(({ name }) => isIdName(name, parent));
  // A table may have numbers of its own beside its key, such as `order_no`.
  const namesake = /id$/i.test(from) ? undefined : ids.find((each) => each === parent.column(from));
  if (namesake !== undefined) return namesake.name;
  if (shape?.rowid === undefined) return key?.name;
  if (letters(from).endsWith("rowid")) return shape.rowid;
  if (key !== undefined && ids.includes(key)) return key.name;
  if (key === undefined) return ids[0]?.name ?? shape.rowid;
  const isKey = hasIntegers(context, parent, key.name) || !hasIntegers(context, child, from);
  return isKey ? key.name : ids[0]?.name ?? shape.rowid;
}

/** Whether it is a name such as `id`, or `song_no` in `songs`. */
function isIdName(column: string, table: LogicalTable): boolean {
  const noun = spaced(column).replace(MARKS, "");
  if (noun === spaced(column)) return false;
  const endings = endingsOf(spaced(table.name));
  return letters(noun) === ""
    ? /id$/i.test(column)
    : tableNamesOf(letters(noun)).some((name) => endings.includes(name));
}

/** Whether the column has a whole number, even as text, before the bad writes or today. */
function hasIntegers({ states, lineage }: Context, table: LogicalTable, column: string): boolean {
  const places = [
    [states.now, table.name, column],
    [states.before, lineage.earlierName(table.name), lineage.earlierName(table.name, column)],
  ] as const;
  return places.some(([state, name, own]) =>
    hasColumn(state, name, own) &&
    hasRows(
      state,
      `SELECT 1 FROM main.${quoteName(name)} WHERE ${quoteName(own)} = CAST(${
        quoteName(own)
      } AS INTEGER)`,
    )
  );
}

/** The name of its key, if SQLite chooses and reuses the values. */
function integerKeyOf(
  { last: { key: [first, second], version } }: LogicalTable,
): string | undefined {
  const { shape } = version.object;
  const type = shape?.columns.find(({ name }) => name === first?.name)?.type ?? "";
  return second === undefined && /^integer$/i.test(type) ? first?.name : undefined;
}

function tableNamesOf(noun: string): readonly string[] {
  const irregular = PLURALS.map(([ending, plural]) => noun.replace(ending, plural));
  return [...new Set([noun, `${noun}s`, `${noun}es`, ...irregular])];
}

/** The words of a name in lower case, each followed by a space. */
function spaced(name: string): string {
  const parted = name.replace(/(?<=[a-z\d])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])/g, " ");
  return `${foldName(parted)} `.replace(/[ _-]+/g, " ").trimStart();
}

/** The letters of all words, then of all but the first, and so on. */
function endingsOf(words: string): readonly string[] {
  return words.trim().split(" ").map((_, at, all) => all.slice(at).join(""));
}

function firstWord(name: string): string | undefined {
  return spaced(name).split(" ")[0];
}

function letters(name: string): string {
  return foldName(name).replace(/[ _-]/g, "");
}
