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
  /** The default is rqlite's API. Hrana has no `level`. */
  readonly protocol?: "rqlite" | "hrana";
  readonly level: string;
  /** Statements (write) or rows (bulk, range) in one request, at least 1. */
  readonly batch: number;
  /** Number of rows that reads select from, at least 1. */
  readonly rows: number;
  /** Characters of text in a row. */
  readonly size: number;
  /** Extra query string parameters, such as `queue`; "" for none. */
  readonly query: string;
  /** `/d/NAME` for a named database. */
  readonly prefix?: string;
  /** Value of the Authorization header; undefined for none. */
  readonly authorization?: string | undefined;
}

/** SQL and its parameters. */
export type BenchStatement = readonly [string, ...(string | number)[]];

/** The table that is dropped and recreated at the start of each run. */
export const BENCH_TABLE = "dust_bench";

const INSERT = `INSERT INTO ${BENCH_TABLE}(name,n) VALUES`;
const SELECT = `SELECT id,name,n FROM ${BENCH_TABLE} WHERE`;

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
    const { mode, protocol, level, query, prefix = "" } = this.#workload;
    const statements = this.#nextStatements();
    if (protocol === "hrana") {
      const requests = [hranaRequest(statements), { type: "close" }];
      return { path: prefix + path("/v2/pipeline", query), body: JSON.stringify({ requests }) };
    }
    const body = JSON.stringify(mode === "bulk" ? statements.flat() : statements);
    return mode === "read" || mode === "range"
      ? { path: prefix + path("/db/query", `level=${level}`, query), body }
      : {
        path: prefix + path("/db/execute", statements.length > 1 ? "transaction" : "", query),
        body,
      };
  }

  #nextStatements(): readonly BenchStatement[] {
    const { mode, batch, rows } = this.#workload;
    const number = this.#nextNumber();
    switch (mode) {
      case "write":
        return Array.from(
          { length: batch },
          (_, at) => [`${INSERT}(?,?)`, this.#text, number + at],
        );
      case "bulk":
        return [[insertLiterals({ text: this.#text, first: number, count: batch })]];
      case "read":
        return [[`${SELECT} id=?`, 1 + number % rows]];
      case "range":
        // Keep the range inside the table, because the figures assume `batch` rows per response.
        return [[`${SELECT} id>=? LIMIT ${batch}`, 1 + number % (rows - batch + 1)]];
    }
  }

  /** A linear congruential generator: cheap and deterministic. The range is `[0, 2^31)`. */
  #nextNumber(): number {
    this.#seed = (Math.imul(this.#seed, 1_664_525) + 1_013_904_223) >>> 0;
    return this.#seed >>> 1;
  }
}

/** One statement, or several as one transaction, in the form that libSQL's clients send. */
export function hranaRequest(statements: readonly BenchStatement[]): object {
  const stmts = statements.map(([sql, ...values]) => ({ sql, args: values.map(hranaValue) }));
  if (stmts.length === 1) return { type: "execute", stmt: stmts[0] };
  const after = (step: number): object => ({ type: "ok", step });
  const steps = [
    { stmt: { sql: "BEGIN IMMEDIATE" } },
    ...[...stmts, { sql: "COMMIT" }].map((stmt, at) => ({ stmt, condition: after(at) })),
    { stmt: { sql: "ROLLBACK" }, condition: { type: "not", cond: after(stmts.length + 1) } },
  ];
  return { type: "batch", batch: { steps } };
}

function hranaValue(value: string | number): object {
  return { type: typeof value === "string" ? "text" : "integer", value: String(value) };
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
  return INSERT + values.join(",");
}

function path(base: string, ...parameters: readonly string[]): string {
  const given = parameters.filter((parameter) => parameter !== "");
  return given.length === 0 ? base : `${base}?${given.join("&")}`;
}
