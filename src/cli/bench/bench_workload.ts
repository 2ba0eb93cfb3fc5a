/**
 * The load generator's workload: table setup and the request sequence of each mode. Values come
 * from a generator seeded per client, so runs are repeatable and clients send different requests.
 */
import { encodeRequest } from "./bench_connection.ts";

/**
 * `write`: inserts with two parameters. `bulk`: a multi-row insert of literals. `read`: one row by
 * key. `range`: a range of rows.
 */
export const BENCH_MODES = ["write", "bulk", "read", "range"] as const;

export type BenchMode = typeof BENCH_MODES[number];

/** The parameters from which requests are generated. */
export interface Workload {
  readonly mode: BenchMode;
  readonly level: string;
  /** Statements (write) or rows (bulk, range) in one request, at least 1. */
  readonly batch: number;
  /** Number of rows that reads select from, at least 1. */
  readonly rows: number;
  /** Characters of text in a row. */
  readonly size: number;
  /** Extra query string parameters, such as `queue`; "" for none. */
  readonly query: string;
  /** Value of the Authorization header; undefined for none. */
  readonly authorization?: string | undefined;
}

/** The table that is dropped and recreated at the start of each run. */
export const BENCH_TABLE = "dust_bench";

const FILL_ROWS = 500;
const CLIENT_STRIDE = 7919;

/** Yields the request bodies that recreate the table and, for read modes, insert `rows` rows. */
export function* setupBodies(workload: Workload): Generator<string> {
  yield JSON.stringify([
    `DROP TABLE IF EXISTS ${BENCH_TABLE}`,
    `CREATE TABLE ${BENCH_TABLE}(id INTEGER PRIMARY KEY, name TEXT, n INTEGER)`,
  ]);
  if (workload.mode === "write" || workload.mode === "bulk") return;
  const text = "x".repeat(workload.size);
  for (let from = 0; from < workload.rows; from += FILL_ROWS) {
    const count = Math.min(FILL_ROWS, workload.rows - from);
    yield JSON.stringify([insertLiterals({ text, first: from, count })]);
  }
}

/** Generates the requests of one client. */
export class RequestGenerator {
  readonly #workload: Workload;
  readonly #address: string;
  readonly #text: string;
  #seed: number;

  constructor(options: {
    readonly workload: Workload;
    readonly address: string;
    /** Zero-based client number. */
    readonly client: number;
  }) {
    this.#workload = options.workload;
    this.#address = options.address;
    this.#text = "x".repeat(options.workload.size);
    this.#seed = options.client * CLIENT_STRIDE;
  }

  /** The next request's bytes. */
  next(): Uint8Array {
    const { authorization } = this.#workload;
    return encodeRequest({ address: this.#address, authorization, ...this.nextRequest() });
  }

  /** The next request's path and body. */
  nextRequest(): { readonly path: string; readonly body: string } {
    const { mode, batch, level, rows, query } = this.#workload;
    const number = this.#nextNumber();
    // Keep the range inside the table, because the figures assume `batch` rows per response.
    const key = 1 + number % (mode === "range" ? rows - batch + 1 : rows);
    switch (mode) {
      case "write":
        return batch === 1
          ? { path: path("/db/execute", query), body: `[${this.#insert(number)}]` }
          : { path: path("/db/execute", "transaction", query), body: this.#inserts(number) };
      case "bulk": {
        const sql = insertLiterals({ text: this.#text, first: number, count: batch });
        return { path: path("/db/execute", query), body: JSON.stringify([sql]) };
      }
      case "read":
        return {
          path: path("/db/query", `level=${level}`, query),
          body: `[["SELECT id,name,n FROM ${BENCH_TABLE} WHERE id=?",${key}]]`,
        };
      case "range":
        return {
          path: path("/db/query", `level=${level}`, query),
          body: `[["SELECT id,name,n FROM ${BENCH_TABLE} WHERE id>=? LIMIT ${batch}",${key}]]`,
        };
    }
  }

  #inserts(number: number): string {
    const statements = Array.from(
      { length: this.#workload.batch },
      (_, at) => this.#insert(number + at),
    );
    return `[${statements.join(",")}]`;
  }

  #insert(number: number): string {
    return `["INSERT INTO ${BENCH_TABLE}(name,n) VALUES(?,?)","${this.#text}",${number}]`;
  }

  /** A linear congruential generator: cheap and deterministic. The range is `[0, 2^31)`. */
  #nextNumber(): number {
    this.#seed = (Math.imul(this.#seed, 1_664_525) + 1_013_904_223) >>> 0;
    return this.#seed >>> 1;
  }
}

function insertLiterals(rows: {
  readonly text: string;
  readonly first: number;
  readonly count: number;
}): string {
  const values = Array.from(
    { length: rows.count },
    (_, at) => `('${rows.text}',${rows.first + at})`,
  );
  return `INSERT INTO ${BENCH_TABLE}(name,n) VALUES${values.join(",")}`;
}

function path(base: string, ...parameters: readonly string[]): string {
  const given = parameters.filter((parameter) => parameter !== "");
  return given.length === 0 ? base : `${base}?${given.join("&")}`;
}
