/**
 * The part of the script that deals with the writes between its plan and its run. It sees only values, so
 * applied_review.ts checks its outcome afterward. What it misses fails the script's checks.
 */
import { quoteName } from "../../../base/names/quote_name.ts";
import { tokensOf } from "../../../base/sql_text/tokenizer.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { uniqueKeys } from "../../../state_machine/shared/schema/table_shape.ts";
import type { References } from "./references.ts";
import { check } from "./reversal.ts";
import type { StagedRows } from "./staged_tables.ts";
import { hasRows } from "./states.ts";
import {
  allOf,
  collate,
  type Field,
  findChange,
  isSame,
  isUnchanged,
  type TableChange,
} from "./table_change.ts";

/** Deeper children of a skipped row fail the script, and get a new plan. */
const GENERATIONS_MAX = 3;

const WITNESSES_MAX = 20;

export const LATE_CONFLICT = "a write during the undo conflicts with it";

/** The staged rows that must be left out. */
interface SkipRule {
  readonly change: TableChange;
  readonly condition: string;
}

/** For `--keep-later`: takes the values out of the stages that have changed since the plan. */
export function keepLateValues(
  { references }: StagedRows,
  changes: readonly TableChange[],
): string {
  return changes.filter((change) => change.key.length > 0 && change.has("update")).map((change) => {
    const keys = references.flatMap(({ child, parent }) => [child, parent])
      .flatMap(({ table, columns }) => table.name === change.name ? fieldsOf(change, columns) : []);
    const fields = change.updated.filter((field) =>
      !change.key.includes(field) && !keys.includes(field)
    );
    const values = fields.map((field) =>
      `${field.old} = iif(${
        isSame(`t.${field.quoted}`, `s.${field.new}`)
      }, s.${field.old}, s.${field.new})`
    );
    if (values.length === 0) return "";
    return `UPDATE ${change.stage} AS s SET ${values.join(", ")} FROM ${change.table} t ` +
      `WHERE s.action = 'update' AND ${change.matches("new")} AND NOT ${change.holds("new")};\n`;
  }).join("");
}

/** For `--skip-conflicts`: takes the rows out of the stages that have got a conflict since the plan. */
export function skipLateConflicts(
  now: Connection,
  { references, filled }: StagedRows,
  changes: readonly TableChange[],
): string {
  const rowsOf = ({ change, condition }: SkipRule): string =>
    `SELECT 1 FROM ${change.stage} s WHERE ${condition}`;
  const sqlOf = (rules: readonly SkipRule[]): string =>
    rules.map(({ change, condition }) => change.skipSql("", condition)).join("");
  // A rule that holds already, as for a row that never had a parent, cannot tell what is new.
  const isTelling = (rule: SkipRule): boolean => !hasRows(now, rowsOf(rule));
  const direct = [
    ...changes.flatMap((change) => ownRules(now, change)),
    ...references.flatMap((each) => lostParentRule(each, changes)),
  ].filter(isTelling);
  const parents = references.flatMap((each) => remainingChildRules(each, changes)).filter(
    isTelling,
  );
  const children = references.flatMap((each) => skippedParentRule(each, changes));
  return changes.map((change) => change.createSkipped()).join("") + sqlOf(direct) + sqlOf(parents) +
    sqlOf(children).repeat(GENERATIONS_MAX) + filled.dropOrphans() +
    [...parents, ...children].map((rule) => check(`NOT EXISTS(${rowsOf(rule)})`)).join("");
}

function ownRules(now: Connection, change: TableChange): readonly SkipRule[] {
  const unique = uniqueKeys(now, change.name).filter(({ isPrimary }) => !isPrimary).flatMap(
    ({ parts }) => {
      const fields = fieldsOf(change, parts);
      const isEqual = parts.map((part, at) =>
        `t.${fields[at]?.quoted} = s.${fields[at]?.old}${collate(part)}`
      );
      const isTaken = `action = 'insert' AND EXISTS(SELECT 1 FROM ${change.table} t WHERE ${
        allOf(isEqual)
      })`;
      return fields.length === parts.length ? [isTaken] : [];
    },
  );
  const conditions = [
    change.isChanged(),
    ...change.key.length > 0 ? [change.isKeyTaken()] : [],
    ...change.isRowidFixed ? [`action = 'insert' AND ${change.isRowidTaken()}`] : [],
    ...unique,
  ];
  return conditions.map((condition) => ({ change, condition }));
}

function skippedParentRule(
  { key, child, parent }: References,
  changes: readonly TableChange[],
): readonly SkipRule[] {
  const [change, other] = [findChange(changes, key.child), findChange(changes, key.parent)];
  if (change === undefined || other === undefined) return [];
  const [from, to] = [fieldsOf(change, child.columns), fieldsOf(other, parent.columns)];
  const skipped = `SELECT ${texts(to)} FROM ${other.skipped} s WHERE ${restores(to)}`;
  return [{ change, condition: `${restores(from)} AND (${texts(from)}) IN (${skipped})` }];
}

function lostParentRule(
  { key, child, parent }: References,
  changes: readonly TableChange[],
): readonly SkipRule[] {
  const [change, other] = [findChange(changes, key.child), findChange(changes, key.parent)];
  if (change === undefined) return [];
  const from = fieldsOf(change, child.columns);
  const isParent = allOf(key.parts.map(({ to }, at) => `p.${quoteName(to)} = +s.${from[at]?.old}`));
  const isStaged = other &&
    `(${texts(from)}) IN (SELECT ${texts(fieldsOf(other, parent.columns))} FROM ${other.stage} s)`;
  const condition = allOf([
    restores(from),
    ...from.map(({ old }) => `s.${old} NOT NULL`),
    `NOT EXISTS(SELECT 1 FROM main.${quoteName(key.parent)} p WHERE ${isParent})`,
    `iif(${isStaged ?? 0}, 0, 1)`,
  ]);
  return [{ change, condition }];
}

/** A parent keeps its key while a new or skipped child refers to it, since another row may get that key. */
function remainingChildRules(
  { key, parent }: References,
  changes: readonly TableChange[],
): readonly SkipRule[] {
  const [change, other] = [findChange(changes, key.parent), findChange(changes, key.child)];
  if (change === undefined) return [];
  const fields = fieldsOf(change, parent.columns);
  const from = key.parts.map((part) => `t.${quoteName(part.from)}`);
  const to = fields.map((each) => each.new);
  const isStaged = other &&
    `(${other.locator}) IN (SELECT ${other.locator} FROM ${other.rows("new")})`;
  const isKeyUpdated = fields.some((field) => change.updated.includes(field));
  return [
    ...change.has("delete") ? ["s.action = 'delete'"] : [],
    ...isKeyUpdated ? [`s.action = 'update' AND ${restores(fields)}`] : [],
  ].map((losesKey) => {
    const children = `SELECT ${from} FROM main.${quoteName(key.child)} t WHERE (${from}) IN ` +
      `(SELECT ${to} FROM ${change.stage} s WHERE ${losesKey}) AND NOT ${isStaged ?? 0}`;
    return { change, condition: `${losesKey} AND (${to}) IN (${children})` };
  });
}

/**
 * Fails the script if a parent of the restored rows may have passed its id on. SQLite reuses an id only
 * when all higher ones are gone, so one unchanged row from the highest parent on is proof enough.
 */
export function checkParentIds(
  now: Connection,
  { references, tables }: StagedRows,
  changes: readonly TableChange[],
): string {
  // A wrong guess, such as a queue that keeps reusing its ids, would fail every script.
  return references.filter(({ key }) => !key.isGuessed).map((each) => {
    const [change, { table, columns: [id] }] = [findChange(changes, each.key.child), each.parent];
    const { columns, key, version: { object: { shape, sql } } } = table.last;
    const unique = uniqueKeys(now, table.name);
    const isReused = each.isToRowid ||
      key[0] === id && !unique.some(({ isPrimary }) => isPrimary) &&
        !tokensOf(sql).some((token) => token.key === "AUTOINCREMENT");
    if (change === undefined || id === undefined || !isReused) return "";
    const { changing } = tables.find((staged) => staged.table === table) ?? {};
    const stable = shape?.columns.filter((_, at) => !changing?.has(columns[at]?.number ?? -1)) ??
      [];
    const telling = stable.filter(({ name }) =>
      unique.some(({ parts }) => parts.some((part) => part.name === name))
    );
    const marks = [id, ...telling.length > 0 ? telling : stable].map(({ name }) =>
      `quote(${quoteName(name)})`
    );
    const [mark, rowid, rows] = [
      `hex(md5(${marks.join(" || ',' || ")}))`,
      quoteName(id.name),
      `main.${quoteName(table.name)}`,
    ];
    const witnesses = now.query(`SELECT ${rowid}, ${mark} FROM ${rows} WHERE ${rowid} >=
      (SELECT max(${rowid}) FROM ${rows} WHERE ${rowid} IN (${
        each.restoredValues(change)
      })) ORDER BY 1 LIMIT ${WITNESSES_MAX}`);
    if (witnesses.length === 0) return "";
    return check(
      `EXISTS(SELECT 1 FROM ${rows} WHERE ${rowid} IN (${witnesses.map(([value]) => value)}) ` +
        `AND ${mark} IN (${witnesses.map(([, hash]) => `'${hash}'`)}))`,
    );
  }).join("");
}

function fieldsOf(
  { fields, rowidField }: TableChange,
  columns: readonly { readonly name: string }[],
): readonly Field[] {
  const all = rowidField ? [...fields, rowidField] : fields;
  return columns.flatMap(({ name }) => all.find((field) => field.name === name) ?? []);
}

/** The condition that the undo gives `s` other values in these columns. */
function restores(fields: readonly Field[]): string {
  return `s.action <> 'delete' AND NOT (${allOf(fields.map(isUnchanged))})`;
}

/** The script's stages have no affinity and no collation. This rather matches too much. */
function texts(fields: readonly Field[]): readonly string[] {
  return fields.map(({ old }) => `lower(s.${old})`);
}
