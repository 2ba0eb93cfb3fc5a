/** The connections that a reader thread keeps for later read transactions. */
import type { SqlSession } from "../sql/sql_session.ts";
import type { QueryRunner } from "./query_runner.ts";

export interface Reader {
  /** The id of the connection's database. */
  readonly database: number;
  /** The file of a named database, which a load changes; undefined for the default database. */
  readonly path: string | undefined;
  readonly session: SqlSession;
  readonly runner: QueryRunner;
}

export class IdleReaders {
  /** The idle connections, least recently used first. */
  #readers: Reader[] = [];

  take(path: string | undefined): Reader | undefined {
    const at = this.#readers.findLastIndex((reader) => reader.path === path);
    return at < 0 ? undefined : this.#readers.splice(at, 1)[0];
  }

  /** Adds an idle connection, and closes the oldest if there are more than `countMax`. */
  put(reader: Reader, countMax: number): void {
    if (this.#readers.push(reader) > countMax) this.#readers.shift()?.session.connection.close();
  }

  /** Closes the idle connections to one database, or by default all of them. */
  close(database?: number): void {
    this.#readers = this.#readers.filter((reader) => {
      const isKept = database !== undefined && reader.database !== database;
      if (!isKept) reader.session.connection.close();
      return isKept;
    });
  }
}
