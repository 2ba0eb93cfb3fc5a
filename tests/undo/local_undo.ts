/** Plans and runs an undo on SQLite files, without a node. */
import { deepStrictEqual } from "node:assert/strict";
import { undoneIndexOf } from "../../src/history/undo_mark.ts";
import { noLaterWrites, noteSql } from "../../src/undo/plan/later_writes.ts";
import { planUndo, type UndoPlan } from "../../src/undo/plan/undo_plan.ts";
import { Connection } from "../../src/sqlite/connection.ts";
import { TemporaryFolder, testLibrary } from "../../src/sqlite/testing/fixtures.ts";

export interface Planned extends UndoPlan {
  readonly script: string;
  readonly skipped: string;
  /** As "table: reason". */
  readonly conflicts: readonly string[];
}

export class LocalDatabase implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly #path = this.#folder.file("now");
  readonly connection = Connection.open(testLibrary(), { path: this.#path, mode: "create" });
  readonly #writes: string[] = [];

  /** Runs a write, all or nothing if it has a transaction. @returns its index. */
  write(sql: string): number {
    try {
      this.connection.exec(`PRAGMA synchronous=OFF; PRAGMA foreign_keys=ON; ${sql}`);
    } finally {
      if (!this.connection.isAutocommit) this.connection.exec("ROLLBACK");
      // This drops the temporary tables, as the end of an entry does.
      this.connection.exec("PRAGMA temp_store=FILE; PRAGMA temp_store=MEMORY");
    }
    const index = this.#writes.push(sql);
    Deno.copyFileSync(this.#path, this.#folder.file(`${index}`));
    return index;
  }

  plan(index: number, tables: readonly string[] = []): Planned {
    const file = (name: string | number): string => this.#folder.file(`${name}`);
    const later = noLaterWrites();
    for (const sql of this.#writes.slice(index)) noteSql(later, sql);
    const plan = planUndo(testLibrary(), {
      ...{
        index,
        later,
        tables,
        written: "schema",
        scriptPath: file("script"),
        skippedPath: file("skipped"),
      },
      states: { before: file(index - 1), after: file(index), now: this.#path },
      isUndo: undoneIndexOf(this.#writes[index - 1] ?? "") !== undefined,
    });
    return {
      ...plan,
      script: Deno.readTextFileSync(file("script")),
      skipped: Deno.readTextFileSync(file("skipped")),
      conflicts: plan.tables.flatMap(({ name, reasons }) =>
        [...reasons.keys()].map((reason) => `${name}: ${reason}`)
      ),
    };
  }

  readonly rows = (sql: string): unknown[][] => this.connection.query(sql);

  assertIntact(): void {
    deepStrictEqual(this.rows("PRAGMA integrity_check"), [["ok"]]);
    for (
      const [name, sql] of this.rows(
        "SELECT name, sql FROM sqlite_schema WHERE sql LIKE '%USING fts%'",
      )
    ) {
      const [column, value] = `${sql}`.includes("fts5") ? [", rank", ", 1"] : ["", ""];
      this.rows(`INSERT INTO ${name}(${name}${column}) VALUES('integrity-check'${value})`);
    }
  }

  [Symbol.dispose](): void {
    this.connection.close();
    this.#folder[Symbol.dispose]();
  }
}

export type Row = Readonly<Record<string, string>>;

/** The schema and the rows of all tables, sorted, with each value's type and bytes. */
export function contentOf(rows: (sql: string) => unknown[][]): Record<string, readonly Row[]> {
  const quoted = (name: unknown): string => `"${String(name).replaceAll('"', '""')}"`;
  const tables = rows(
    `SELECT name FROM pragma_table_list WHERE schema = 'main' AND type IN ('table', 'virtual')
    AND name NOT LIKE 'sqlite_%'`,
  ).map(([table]) => {
    const names = rows(`PRAGMA table_xinfo(${quoted(table)})`).filter((each) => each[6] !== 1).map((
      [, name],
    ) => name);
    const exact = names.map(quoted).map((name) =>
      `typeof(${name}), iif(typeof(${name}) = 'real', ${name}, hex(${name}))`
    );
    const values = rows(`SELECT ${exact} FROM ${quoted(table)} ORDER BY ${exact}`);
    return [
      table,
      values.map((row) =>
        Object.fromEntries(names.map((name, at) => [name, `${row[2 * at]} ${row[2 * at + 1]}`]))
      ),
    ];
  });
  const schema = rows("SELECT sql FROM sqlite_schema WHERE name NOT LIKE 'sqlite_%' ORDER BY sql");
  return { ...Object.fromEntries(tables), sqlite_schema: schema.map(([sql]) => ({ sql })) };
}
