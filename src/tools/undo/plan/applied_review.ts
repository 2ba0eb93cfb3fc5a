/**
 * Finds out what a script has done after other writes overtook it. It is compared with a new plan for the
 * state on which it ran.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { LATE_CONFLICT } from "./late_conflicts.ts";
import { type RowText, rowTexts } from "./row_texts.ts";
import { allOf, isUnchanged, type TableChange } from "./table_change.ts";

const SHOWN_ROWS_MAX = 100;

/** The part of a script that fills its stages, and takes the late conflicts out of them. */
export interface ScriptStages {
  readonly path: string;
  readonly startBytes: number;
  /** The sizes of the pieces that can run one by one. */
  readonly pieceBytes: readonly number[];
  readonly names: readonly string[];
}

/** Runs that part, and keeps each stage as `STAGE_applied`. */
export function loadAppliedStages(
  now: Connection,
  { path, startBytes, pieceBytes, names }: ScriptStages,
): void {
  using file = Deno.openSync(path);
  file.seekSync(startBytes, Deno.SeekMode.Start);
  for (const size of pieceBytes) {
    const bytes = new Uint8Array(size);
    for (let at = 0; at < size;) {
      at += assertDefined(
        file.readSync(bytes.subarray(at)) ?? undefined,
        "loadAppliedStages: short file",
      );
    }
    now.exec(new TextDecoder().decode(bytes));
  }
  for (const name of names) {
    now.exec(
      `CREATE TEMP TABLE ${name}_applied AS SELECT * FROM ${name}; DROP TABLE ${name}; DROP TABLE IF EXISTS temp.${name}_skipped`,
    );
  }
}

/**
 * Skips the staged rows that the script has left out.
 * @returns the first of its changes that the new plan does not have.
 */
export function compareWithApplied(
  now: Connection,
  change: TableChange,
  { names }: ScriptStages,
): readonly RowText[] {
  const { stage, key, fields, hasMovableKey } = change;
  const applied = `${stage}_applied`;
  if (!names.includes(stage)) {
    now.exec(`CREATE TEMP TABLE ${applied} AS SELECT * FROM ${stage} WHERE 0`);
  }
  // The other values of an insert may come from a default or --set, and so differ between two plans.
  const parts = [
    "action",
    ...key.length === 0 ? ["quote(new_rowid)"] : key.flatMap((
      field,
    ) => [...hasMovableKey ? [] : [`quote(${field.old})`], `quote(${field.new})`]),
    ...fields.map((field) =>
      `iif(action = 'update' AND NOT ${isUnchanged(field)}, quote(${field.old}), '')`
    ),
    ...key.length === 0 || hasMovableKey
      ? change.recorded.filter((field) => !key.includes(field)).map(({ old }) =>
        `iif(action = 'insert', quote(${old}), '')`
      )
      : [],
  ];
  const effect = `concat_ws(',', ${parts})`;
  const hasEffect = `NOT (action = 'update' AND ${allOf(fields.map(isUnchanged))})`;
  change.skip(
    LATE_CONFLICT,
    `${hasEffect} AND ${effect} NOT IN (SELECT ${effect} FROM ${applied} s)`,
  );
  now.exec(
    `DELETE FROM ${applied} AS s WHERE NOT ${hasEffect} OR ${effect} IN (SELECT ${effect} FROM ${stage} s)`,
  );
  return [...rowTexts(now, change, applied).take(SHOWN_ROWS_MAX)];
}
