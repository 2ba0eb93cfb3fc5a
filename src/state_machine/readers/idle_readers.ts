/** The connections that a reader thread keeps for later read transactions. */
import type { SqlSession } from "../shared/sql/sql_session.ts";
import type { QueryRunner } from "./query_runner.ts";

export interface Reader {
  /** The id of its database. */
  readonly database: number;
  /** That of a named database, which a load changes. */
  readonly path: string | undefined;
  readonly session: SqlSession;
  readonly runner: QueryRunner;
}

export class IdleReaders {
  /** In the order of their last use. */
  #readers: Reader[] = [];

  take(path: string | undefined): Reader | undefined {
    const at = this.#readers.findLastIndex((reader) => reader.path === path);
    return at < 0 ? undefined : this.#readers.splice(at, 1)[0];
  }

  /** Closes the oldest if there are more than `countMax`. */
  put(reader: Reader, countMax: number): void {
    if (this.#readers.push(reader) > countMax) this.#readers.shift()?.session.connection.close();
  }

  /** Closes those of one database, or all. */
  close(database?: number): void {
    this.#readers = this.#readers.filter((reader) => {
      const isKept = database !== undefined && reader.database !== database;
      if (!isKept) reader.session.connection.close();
      return isKept;
    });
  }
}
