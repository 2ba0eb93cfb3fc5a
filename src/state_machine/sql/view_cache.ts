/**
 * Keeps what SQLite has learned about views under one setting of `strict_quotes` from serving the
 * other (entry isolation, Q6). SQLite compiles statements again when the setting changes, but keeps
 * the columns of a view, and what a virtual table has prepared over it. Only the writer needs it, for
 * apply versions 5 to 7: from then on, views compile alike under all settings.
 */
import type { Connection } from "../../sqlite/connection.ts";
import { quoteName } from "../../base/names/quote_name.ts";
import { sqlFailureOf } from "../../sqlite/errors.ts";
import { showAddedSql } from "../../sqlite/settings.ts";

/** The views that may be the content of a virtual table. */
const CONTENT_VIEWS = `SELECT v.name FROM main.sqlite_schema t CROSS JOIN main.sqlite_schema v
  WHERE t.type = 'table' AND t.rootpage = 0 AND v.type = 'view' AND instr(lower(t.sql), lower(v.name))`;

/** One per session. */
export class ViewCache {
  /** The setting under which the cache was filled; undefined if unknown. */
  isStrict: boolean | undefined = false;
  readonly #connection: Connection;
  readonly #reloadSchema: () => void;
  #checked: { readonly schemaVersion: unknown; readonly needsReload: boolean } | undefined;

  constructor(connection: Connection, reloadSchema: () => void) {
    this.#connection = connection;
    this.#reloadSchema = reloadSchema;
  }

  /** Call with the authorizer bypassed, once SQLite has the new setting. @throws {SqliteError} */
  reset({ isStrict }: { readonly isStrict: boolean }): void {
    this.isStrict = undefined;
    // This forgets the columns of all views, which costs far less than a reload.
    showAddedSql(this.#connection, { isShown: true });
    if (!this.#connection.library.isPinned) this.#reloadSchema();
    else if (isStrict) this.#resetVirtualTables();
    this.isStrict = isStrict;
  }

  /** After a rollback, another schema can get the same version. */
  onSchemaReloaded(): void {
    this.#checked = undefined;
  }

  /** Only a reload closes them, so it is left out unless strict quotes break the content of one. */
  #resetVirtualTables(): void {
    const schemaVersion = this.#connection.query("PRAGMA main.schema_version")[0]?.[0];
    const needsReload = this.#checked !== undefined && this.#checked.schemaVersion === schemaVersion
      ? this.#checked.needsReload
      : this.#connection.query(CONTENT_VIEWS).some(([name]) => !this.#compiles(String(name)));
    if (needsReload) this.#reloadSchema();
    this.#checked = { schemaVersion, needsReload };
  }

  #compiles(view: string): boolean {
    const sql = `SELECT * FROM main.${quoteName(view)}`;
    return sqlFailureOf(() => this.#connection.prepare(sql).finalize()) === undefined;
  }
}
