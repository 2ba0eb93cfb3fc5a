/**
 * The temporary database in which row events are sorted by row, so that their number does not matter for
 * memory. An event's id is its position among the records. A row's id is that of its first event.
 */
import { assertDefined } from "../../../base/errors/assert.ts";
import type { UndoneRange } from "../../../services/history/undo_mark.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { RECORD_KIND } from "../../../sqlite/hooks/change_file.ts";
import type { Library } from "../../../sqlite/library.ts";
import type { Statement } from "../../../sqlite/statement.ts";
import type { BindValue, ReadValue } from "../../../sqlite/values.ts";
import type { LogicalTable, RowLayout } from "../lineage/logical_table.ts";

/** The two halves of a row's move in a rebuild. The other kinds are those of the records. */
export const MOVE_KIND = { left: -1, copied: -2 } as const;

export interface RowEvent {
  readonly id: number;
  readonly row: number;
  readonly kind: number;
  readonly write: number;
  readonly layout: RowLayout;
  /** @see decodeRows */
  readonly rows: Uint8Array;
  /** The numbers of the columns that a good statement has set, even to the values that they had. */
  readonly assigned: readonly number[];
}

const SCHEMA =
  `PRAGMA journal_mode=OFF; PRAGMA synchronous=OFF; PRAGMA temp_store=FILE; PRAGMA cache_size=-8192; BEGIN;
  CREATE TABLE event(id INTEGER PRIMARY KEY, row INT, kind INT, write INT, layout INT, owner INT, rows, assigned);
  CREATE TABLE live(stored, place, row, PRIMARY KEY(stored, place)) WITHOUT ROWID;
  CREATE TABLE deleted(owner, key, write, event INT, PRIMARY KEY(owner, key, write, event)) WITHOUT ROWID;
  CREATE TABLE moved(stored, key, kind, event INT, row INT);`;

const EVENT = "e.id, e.row, e.kind, e.write, e.layout, e.rows, e.assigned";

/** Rows that one key has had within the writes of one undo. Earlier ones count as other rows. */
const DELETED_MAX = 8;

export class EventStore implements Disposable {
  readonly #connection: Connection;
  readonly #statements = new Map<string, Statement>();
  /** The stored tables that have a row in `live`. */
  readonly #placed = new Set<number>();

  constructor(library: Library, path: string) {
    this.#connection = Connection.open(library, { path, mode: "create" });
    this.#connection.exec(SCHEMA);
  }

  add({ id, row, kind, write, layout, rows, assigned }: RowEvent): void {
    const { table } = layout;
    this.#run(
      "INSERT INTO event VALUES(?, ?, ?, ?, ?, ?, ?, ?)",
      id,
      row,
      kind,
      write,
      table.layouts.indexOf(layout),
      table.id,
      rows,
      JSON.stringify(assigned),
    );
  }

  /** The row that is at a rowid or key, if it has had an event. */
  rowAt(stored: number, place: string): number | undefined {
    if (!this.#placed.has(stored)) return undefined;
    return Number(
      this.#run("SELECT row FROM live WHERE stored = ? AND place = ?", stored, place)[0]?.[0],
    ) || undefined;
  }

  occupy(stored: number, place: string, row: number): void {
    this.#placed.add(stored);
    this.#run("REPLACE INTO live VALUES(?, ?, ?)", stored, place, row);
  }

  vacate(stored: number, place: string): void {
    this.#run("DELETE FROM live WHERE stored = ? AND place = ?", stored, place);
  }

  addDeleted(key: string, { layout, write, id }: RowEvent): void {
    this.#run("INSERT INTO deleted VALUES(?, ?, ?, ?)", layout.table.id, key, write, id);
  }

  removeDeleted(key: string, { layout, write, id }: RowEvent): void {
    this.#run(
      "DELETE FROM deleted WHERE (owner, key, write, event) = (?, ?, ?, ?)",
      layout.table.id,
      key,
      write,
      id,
    );
  }

  /** The last deletions of a key by some writes, the newest first. */
  deleted(table: LogicalTable, key: string, { first, last }: UndoneRange): readonly RowEvent[] {
    return [
      ...this.#events(
        table,
        `SELECT ${EVENT} FROM deleted d CROSS JOIN event e ON e.id = d.event
      WHERE d.owner = ? AND key = ? AND d.write BETWEEN ? AND ? ORDER BY d.write DESC, event DESC LIMIT ${DELETED_MAX}`,
        [key, first, last],
      ),
    ];
  }

  /** Notes a dropped row, or one that was copied into the stored table `target`. */
  addMoved(target: number, key: string, { kind, id, row }: RowEvent): void {
    this.#run("INSERT INTO moved VALUES(?, ?, ?, ?, ?)", target, key, kind, id, row);
  }

  /** Makes each copy the same row as its original. Call it once, after the last event. */
  joinMoved(tables: readonly LogicalTable[]): void {
    this.#connection.exec("CREATE INDEX by_row ON event(owner, row)");
    for (const { id, generations, rebuilds } of tables) {
      // The last rebuild comes first, so that its copies go on to the first original.
      for (const generation of [...rebuilds.keys()].reverse()) {
        const only = (kind: number, column: string): string =>
          `max(${column}) FILTER (WHERE kind = ${kind})`;
        this.#connection.exec(`CREATE TABLE pair(old INT, new INT, original INT, copy INT);
          INSERT INTO pair SELECT ${
            ["event", "row"].flatMap((
              each,
            ) => [only(RECORD_KIND.drop, each), only(RECORD_KIND.insert, each)])
          }
            FROM (SELECT *, row_number() OVER (PARTITION BY key, kind ORDER BY event) AS position
              FROM moved WHERE stored = ${generations[generation]?.id})
            GROUP BY key, position HAVING count(*) = 2;
          CREATE INDEX by_copy ON pair(copy);
          UPDATE event SET kind = ${MOVE_KIND.left} WHERE id IN (SELECT old FROM pair);
          UPDATE event SET kind = ${MOVE_KIND.copied} WHERE id IN (SELECT new FROM pair);
          UPDATE event SET row = (SELECT original FROM pair WHERE copy = row)
            WHERE owner = ${id} AND row IN (SELECT copy FROM pair);
          DROP TABLE pair`);
      }
    }
  }

  /** The events of each row in turn. */
  eventsOf(table: LogicalTable): Generator<RowEvent> {
    return this.#events(table, `SELECT ${EVENT} FROM event e WHERE owner = ? ORDER BY row, id`, []);
  }

  [Symbol.dispose](): void {
    this.#connection.close();
    Deno.removeSync(this.#connection.path);
  }

  *#events(table: LogicalTable, sql: string, values: readonly BindValue[]): Generator<RowEvent> {
    const select = this.#prepare(sql);
    select.reset();
    select.bindAll([table.id, ...values]);
    while (select.step()) {
      yield {
        id: select.columnReal(0),
        row: select.columnReal(1),
        kind: select.columnReal(2),
        write: select.columnReal(3),
        layout: assertDefined(table.layouts[select.columnReal(4)], "EventStore: no layout"),
        rows: select.columnBytes(5),
        assigned: JSON.parse(select.columnText(6)),
      };
    }
  }

  #run(sql: string, ...values: readonly BindValue[]): ReadValue[][] {
    return this.#prepare(sql).all(...values);
  }

  #prepare(sql: string): Statement {
    return this.#statements.getOrInsertComputed(sql, () => this.#connection.prepare(sql));
  }
}
