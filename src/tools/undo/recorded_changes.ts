/** The changes of all recorded writes, in order. A large undo ran as a load, so its changes come from comparing two files. */
import { existsSync } from "node:fs";
import { quoteName } from "../../base/names/quote_name.ts";
import { Connection } from "../../sqlite/connection.ts";
import { ChangeFile, RECORD_KIND } from "../../sqlite/hooks/change_file.ts";
import { type ChangeRecord, readRecords } from "../../sqlite/hooks/change_records.ts";
import type { Library } from "../../sqlite/library.ts";
import { hasTable } from "../../state_machine/shared/schema/table_schema.ts";
import {
  objectsOf,
  recordedColumns,
  schemaNote,
  type SchemaObject,
} from "../../state_machine/shared/schema/schema_objects.ts";
import type { Shape } from "../../state_machine/shared/schema/table_shape.ts";
import { allOf, collate, isSame } from "./plan/table_change.ts";

export interface RecordedLoad {
  readonly index: number;
  /** The paths of the states around it. */
  readonly before: string;
  readonly after: string;
}

export interface RecordedChanges {
  /** Of the change file. */
  readonly path: string;
  readonly loads: readonly RecordedLoad[];
}

/** Only the first record is a `start` note. */
export function* recordsOf(
  library: Library,
  { path, loads }: RecordedChanges,
): Generator<ChangeRecord, undefined> {
  let start: ChangeRecord | undefined;
  let hasStarted = false;
  const waiting = [...loads];
  function* loadsUpTo(index: number): Generator<ChangeRecord> {
    for (let [load] = waiting; load !== undefined && load.index <= index; [load] = waiting) {
      waiting.shift();
      const own = `${path}-${load.index}`;
      if (!existsSync(own)) recordLoad(library, load, own);
      yield* readRecords(own).drop(hasStarted ? 1 : 0);
      hasStarted = true;
    }
  }
  for (const record of existsSync(path) ? readRecords(path) : []) {
    if (record.kind === RECORD_KIND.write) {
      if (waiting.length > 0) yield* loadsUpTo(Number(record.text));
      if (!hasStarted && start !== undefined) yield start;
      hasStarted = true;
    }
    if (record.kind === RECORD_KIND.start) start ??= record;
    else yield record;
  }
  yield* loadsUpTo(Infinity);
}

/** Records it as one statement that deletes the old form of each changed row, and inserts the new one. */
function recordLoad(library: Library, load: RecordedLoad, path: string): void {
  using before = Connection.open(library, { path: load.before, mode: "readwrite" });
  using after = Connection.open(library, { path: load.after, mode: "readwrite" });
  after.query("ATTACH ? AS old", load.before);
  const file = new ChangeFile(after, { path, hasValues: true });
  const note = schemaNote(after, objectsOf(before));
  const isAmong = (objects: readonly SchemaObject[], table: string): boolean =>
    objects.some(({ type, name }) => type === "table" && name === table);
  const scan = (state: Connection, kind: number, schemas: readonly [string, string]): void => {
    for (const { type, name, shape, shadows } of schemaNote(state, []).added) {
      const [isRemoved, isAdded] = [isAmong(note.removed, name), isAmong(note.added, name)];
      const isCompared = !isRemoved && !isAdded;
      if (shape !== undefined) {
        const select = rowsOnlyIn(schemas, { name, shape, isCompared });
        file.scan(isRemoved && !isAdded ? RECORD_KIND.drop : kind, name, select);
      } else if (type === "table" && isCompared) {
        for (const shadow of shadows.filter((each) => hasTable(state, each))) {
          const rows = schemas.map((schema) => `SELECT * FROM ${schema}.${quoteName(shadow)}`);
          file.scan(kind, shadow, `${rows.join(" EXCEPT ")} LIMIT 1`);
        }
      }
    }
  };
  file.note(RECORD_KIND.start, JSON.stringify(schemaNote(before, [])));
  file.note(RECORD_KIND.write, String(load.index));
  scan(before, RECORD_KIND.delete, ["old", "main"]);
  file.note(RECORD_KIND.schema, JSON.stringify(note));
  scan(after, RECORD_KIND.insert, ["main", "old"]);
  file.commit();
}

function rowsOnlyIn(
  [own, other]: readonly [string, string],
  { name, shape, isCompared }: {
    readonly name: string;
    readonly shape: Shape;
    readonly isCompared: boolean;
  },
): string {
  const select = `SELECT ${recordedColumns(shape)} FROM ${own}.${quoteName(name)} t`;
  if (!isCompared) return select;
  const key = shape.rowid === undefined ? shape.key : [{ name: shape.rowid, collation: undefined }];
  const isEqual = allOf([
    ...key.map((part) => `o.${quoteName(part.name)} = t.${quoteName(part.name)}${collate(part)}`),
    ...shape.columns.map((each) =>
      isSame(`o.${quoteName(each.name)}`, `t.${quoteName(each.name)}`)
    ),
  ]);
  return `${select} WHERE NOT EXISTS(SELECT 1 FROM ${other}.${quoteName(name)} o WHERE ${isEqual})`;
}
