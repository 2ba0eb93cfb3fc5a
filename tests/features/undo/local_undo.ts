/** Plans and runs an undo on SQLite files, without a node. */
import { deepStrictEqual } from "node:assert/strict";
import { assertDefined } from "../../../src/base/errors/assert.ts";
import { undoneRangeOf } from "../../../src/services/history/undo_mark.ts";
import { firstKeyword, firstTokens } from "../../../src/base/sql_text/statements.ts";
import { Connection } from "../../../src/sqlite/connection.ts";
import { Action, setAuthorizer } from "../../../src/sqlite/hooks/authorizer.ts";
import { SqlText } from "../../../src/sqlite/sql_text.ts";
import { StatementCache } from "../../../src/sqlite/statement_cache.ts";
import { TemporaryFolder, testLibrary } from "../../../src/sqlite/testing/fixtures.ts";
import { ChangeRecorder } from "../../../src/state_machine/writer/entries/change_recorder.ts";
import { DML_KEYWORDS } from "../../../src/state_machine/sql/sql_keyword.ts";
import { parseColumnValue } from "../../../src/tools/undo/column_values.ts";
import type { ScriptStages } from "../../../src/tools/undo/plan/applied_review.ts";
import { planUndo, type UndoJob, type UndoPlan } from "../../../src/tools/undo/plan/undo_plan.ts";

export interface Planned extends Omit<UndoPlan, "script"> {
  readonly script: string;
  readonly stages: ScriptStages;
  readonly skipped: string;
  /** As "table: reason". */
  readonly conflicts: readonly string[];
}

export interface PlanOptions
  extends Partial<Pick<UndoJob, "tables" | "keepsLater" | "skipsLate" | "applied">> {
  readonly set?: readonly string[];
  /** The first write to record. */
  readonly from?: number;
}

/** Runs a write as a node does, in which temporary tables and pragmas end with it. */
function runWrite(connection: Connection, run: () => void): void {
  try {
    connection.exec("PRAGMA synchronous=OFF; PRAGMA journal_mode=MEMORY; PRAGMA foreign_keys=ON");
    run();
  } finally {
    if (!connection.isAutocommit) connection.exec("ROLLBACK");
    connection.exec("PRAGMA temp_store=FILE; PRAGMA temp_store=MEMORY");
  }
}

function runRecorded(connection: Connection, recorder: ChangeRecorder, sql: string): void {
  const text = new SqlText(sql);
  const assigned: [string, string][] = [];
  setAuthorizer(connection, ({ action, first = "", second = "" }) => {
    if (action === Action.UPDATE) assigned.push([first, second]);
    return "allow";
  });
  for (let from = 0; from < text.sizeBytes;) {
    assigned.length = 0;
    const prepared = connection.prepareNext(text, from);
    using statement = prepared.statement;
    from = prepared.tail;
    if (statement === undefined) continue;
    const [keyword, [, name]] = [firstKeyword(statement.sql), firstTokens(statement.sql, 2)];
    const pragma = keyword === "PRAGMA" ? { name: `${name?.text}`, value: undefined } : undefined;
    recorder.statement(
      statement,
      { keyword, isDml: DML_KEYWORDS.has(keyword), pragma, assignedColumns: assigned },
      () => statement.run(),
    );
  }
}

export class LocalDatabase implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly #path = this.#folder.file("now");
  readonly connection = Connection.open(testLibrary(), { path: this.#path, mode: "create" });
  readonly #writes: string[] = [];

  /** The first of the writes gets index 1. */
  constructor(writes: readonly string[] = []) {
    for (const sql of writes) this.write(sql);
  }

  /** Runs a write, all or nothing if it has a transaction. @returns its index. */
  write(sql: string): number {
    runWrite(this.connection, () => this.connection.exec(sql));
    const index = this.#writes.push(sql);
    Deno.copyFileSync(this.#path, this.#folder.file(`${index}`));
    return index;
  }

  plan(
    indexes: number | readonly number[],
    { set = [], from, ...options }: PlanOptions = {},
  ): Planned {
    const bad = new Set([indexes].flat());
    const first = Math.min(...bad);
    const undos = new Map(
      this.#writes.flatMap((sql, at) =>
        [undoneRangeOf(sql) ?? []].flat().map((range) => [at + 1, range])
      ),
    );
    const plan = planUndo(testLibrary(), {
      ...{ tables: [], keepsLater: false, skipsLate: false, ...options },
      values: set.map((text) => assertDefined(parseColumnValue(text), text)),
      writes: { bad, undos },
      changes: { path: this.#record(from ?? first), loads: [] },
      states: { before: this.#folder.file(`${first - 1}`), now: this.#path },
      folder: this.#folder.path,
    });
    return {
      ...plan,
      stages: plan.script,
      script: Deno.readTextFileSync(plan.script.path),
      skipped: Deno.readTextFileSync(plan.skippedPath),
      conflicts: plan.tables.flatMap(({ name, reasons }) =>
        [...reasons.keys()].map((reason) => `${name}: ${reason}`)
      ),
    };
  }

  /** Replays the writes on a copy. @returns the path of their change file. */
  #record(fromIndex: number): string {
    const [copy, path] = [this.#folder.file("replay"), this.#folder.file("changes")];
    Deno.copyFileSync(this.#folder.file(`${fromIndex - 1}`), copy);
    Deno.writeTextFileSync(path, "");
    using connection = Connection.open(testLibrary(), { path: copy, mode: "readwrite" });
    const recorder = new ChangeRecorder({
      connection,
      cache: new StatementCache(connection, 1),
      trusted: (work) => work(),
    }, {
      path,
      fromIndex,
      hasValues: true,
    });
    for (const [at, sql] of this.#writes.slice(fromIndex - 1).entries()) {
      recorder[sql === "VACUUM" ? "beforeVacuum" : "beginWrite"](fromIndex + at);
      runWrite(connection, () => runRecorded(connection, recorder, sql));
      recorder.commit();
    }
    return path;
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
