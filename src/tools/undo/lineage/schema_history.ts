/** The first pass over the recorded changes: follows each table from CREATE through ALTER to DROP. */
import { foldName, isSameName } from "../../../base/names/same_name.ts";
import { RECORD_KIND } from "../../../sqlite/hooks/change_file.ts";
import type { ChangeRecord } from "../../../sqlite/hooks/change_records.ts";
import type {
  DescribedObject,
  SchemaNote,
  SchemaObject,
} from "../../../state_machine/shared/schema/schema_objects.ts";
import type { AssignedColumn } from "../../../state_machine/sql/sql_authorizer.ts";
import { isDeliberate, rangeOf, type UndoneWrites } from "../undone_writes.ts";
import { convertedColumns } from "./conversion_statement.ts";
import { parseCopy } from "./copy_statement.ts";
import { KeyReuse } from "./key_reuse.ts";
import { type CopyEnd, noteCopy } from "./table_copies.ts";

/** A table as SQLite knows it. A rebuild makes a new one. */
export interface StoredTable {
  readonly id: number;
  readonly versions: TableVersion[];
  readonly copies: CopyEnd["copies"];
  dropped: Moment | undefined;
  /** The first bad write that has changed its rows. */
  firstBad: number | undefined;
  /** The first write that has inserted a row. */
  firstInsert: number | undefined;
  hasBadInsert: boolean;
  readonly keys: KeyReuse;
  /** By column id. */
  readonly updates: Map<number, ColumnUpdates>;
}

/** The good writes that have assigned a column, and were not undone. */
export interface ColumnUpdates {
  last: number;
  /** The last that has converted it in all rows; 0 for none. */
  lastConversion: number;
}

export interface Moment {
  /** 0 for any time before the recording. */
  readonly write: number;
  /** The position in `SchemaHistory.steps`. */
  readonly step: number;
}

export interface TableVersion extends Moment {
  readonly stored: StoredTable;
  readonly object: DescribedObject;
  /** For each column of its shape. A renamed column keeps its id. */
  readonly columnIds: readonly number[];
}

export interface ChangedObject extends SchemaObject {
  readonly write: number;
}

export class SchemaHistory {
  readonly tables: StoredTable[] = [];
  /** The versions that each note about the schema has added. */
  readonly steps: (readonly TableVersion[])[] = [];
  /** What the bad writes have removed and added in all, by its SQL. */
  readonly removed = new Map<string, ChangedObject>();
  readonly added = new Map<string, ChangedObject>();
  /** The tables just before the first bad write. */
  readonly beforeBad: readonly TableVersion[];
  readonly #writes: UndoneWrites;
  /** By the folded name of a table or its shadow table. */
  readonly #current = new Map<string, TableVersion>();
  readonly #temporary = new Map<string, CopyEnd>();
  #write = 0;
  #sql = "";
  #lastId = 0;

  constructor(records: Iterable<ChangeRecord>, writes: UndoneWrites) {
    this.#writes = writes;
    const { first } = rangeOf(writes);
    let beforeBad: readonly TableVersion[] | undefined;
    for (const { kind, text, rows } of records) {
      if (kind === RECORD_KIND.write || kind === RECORD_KIND.statement) this.#endStatement();
      if (kind === RECORD_KIND.write) {
        this.#write = Number(text);
        this.#temporary.clear();
        if (this.#write >= first) beforeBad ??= [...new Set(this.#current.values())];
      } else if (kind === RECORD_KIND.statement) this.#sql = text;
      else if (kind === RECORD_KIND.start || kind === RECORD_KIND.schema) {
        this.#onSchema(JSON.parse(text));
      } else if (kind === RECORD_KIND.assigned) this.#onAssigned(JSON.parse(text));
      else if (kind !== RECORD_KIND.renumber) this.#onRow(kind, text, rows);
    }
    this.#endStatement();
    this.beforeBad = beforeBad ?? [];
  }

  #onRow(kind: number, name: string, rows: Uint8Array): void {
    const version = this.#current.get(foldName(name));
    if (version === undefined) return;
    const { stored, object } = version;
    if (name === object.name) stored.keys.add(kind, rows, object.shape);
    if (kind === RECORD_KIND.insert) stored.firstInsert ??= this.#write;
    if (!this.#writes.bad.has(this.#write)) return;
    stored.firstBad ??= this.#write;
    stored.hasBadInsert ||= kind === RECORD_KIND.insert;
  }

  #onAssigned(assigned: readonly AssignedColumn[]): void {
    const write = this.#write;
    if (!isDeliberate(this.#writes, write)) return;
    const converted = convertedColumns(this.#sql);
    for (const [table, name] of assigned) {
      const version = this.#current.get(foldName(table));
      const id = version && columnIdIn(version, name);
      if (version === undefined || id === undefined) continue;
      const updates = version.stored.updates.getOrInsert(id, { last: 0, lastConversion: 0 });
      updates.last = write;
      if (converted.some((each) => isSameName(each, name))) updates.lastConversion = write;
    }
  }

  #onSchema({ removed, added, isAlter }: SchemaNote): void {
    const moment = { write: this.#write, step: this.steps.length };
    const old = new Set(
      removed.flatMap(({ type, name }) =>
        type === "table" && this.#current.get(foldName(name)) || []
      ),
    );
    const tables = added.filter(({ type }) => type === "table");
    const renamed = old.values().find(({ object }) =>
      isAlter && tables.every(({ name }) => name !== object.name)
    );
    const versions = tables.map((object): TableVersion => {
      const previous = old.values().find((each) => each.object.name === object.name) ?? renamed;
      const stored = previous?.stored ?? this.#newTable();
      return {
        ...moment,
        stored,
        object,
        columnIds: this.#columnIds(object, previous, { isAlter }),
      };
    });
    for (const { object, stored } of old) {
      for (const name of [object.name, ...object.shadows]) this.#current.delete(foldName(name));
      if (versions.some((each) => each.stored === stored)) continue;
      stored.dropped = moment;
      if (this.#writes.bad.has(this.#write)) stored.firstBad ??= this.#write;
    }
    for (const version of versions) {
      const { stored, object } = version;
      stored.versions.push(version);
      for (const name of [object.name, ...object.shadows]) {
        this.#current.set(foldName(name), version);
      }
    }
    this.steps.push(versions);
    this.#addUp(removed, this.removed, this.added);
    this.#addUp(added, this.added, this.removed);
  }

  #addUp(
    objects: readonly SchemaObject[],
    own: Map<string, ChangedObject>,
    opposite: Map<string, ChangedObject>,
  ): void {
    if (!this.#writes.bad.has(this.#write)) return;
    for (const { type, name, table, sql } of objects) {
      if (opposite.delete(sql.trimEnd())) continue;
      own.set(sql.trimEnd(), { type, name, table, sql, write: this.#write });
    }
  }

  #newTable(): StoredTable {
    const stored: StoredTable = {
      id: ++this.#lastId,
      versions: [],
      copies: new Map(),
      dropped: undefined,
      firstBad: undefined,
      firstInsert: undefined,
      hasBadInsert: false,
      keys: new KeyReuse(),
      updates: new Map(),
    };
    this.tables.push(stored);
    return stored;
  }

  /** One ALTER either renames a column, or adds or drops one. */
  #columnIds(
    { shape }: DescribedObject,
    previous: TableVersion | undefined,
    { isAlter }: Pick<SchemaNote, "isAlter">,
  ): readonly number[] {
    const columns = shape?.columns ?? [];
    if (isAlter && previous?.columnIds.length === columns.length) return previous.columnIds;
    return columns.map(({ name }) => previous && columnIdIn(previous, name) || ++this.#lastId);
  }

  #endStatement(): void {
    const sql = this.#sql;
    if (sql === "") return;
    this.#sql = "";
    const copy = parseCopy(sql);
    const source = copy && this.#copyEnd(copy.source);
    if (copy === undefined || source === undefined || isSameName(copy.source, copy.target)) return;
    const known = this.#copyEnd(copy.target);
    const target = known ?? this.#newTemporary();
    const shown = noteCopy({ ...copy, sql, write: this.#write }, source, target);
    if (known === undefined) this.#temporary.set(foldName(copy.target), { ...target, shown });
  }

  #copyEnd(name: string): CopyEnd | undefined {
    const version = this.#current.get(foldName(name));
    if (version === undefined) return this.#temporary.get(foldName(name));
    const { stored: { id, copies }, object: { shape } } = version;
    return { id, copies, shown: shape?.shown ?? [], columnId: (each) => columnIdIn(version, each) };
  }

  #newTemporary(): CopyEnd {
    const ids = new Map<string, number>();
    const columnId = (name: string): number =>
      ids.getOrInsertComputed(foldName(name), () => ++this.#lastId);
    return { id: ++this.#lastId, copies: new Map(), shown: [], columnId };
  }
}

function columnIdIn({ object, columnIds }: TableVersion, name: string): number | undefined {
  return columnIds[object.shape?.columns.findIndex((each) => isSameName(each.name, name)) ?? -1];
}
