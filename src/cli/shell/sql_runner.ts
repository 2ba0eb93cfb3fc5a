/**
 * Sends the shell's SQL to the node: to /db/request outside a transaction, and to the transaction's
 * stream inside one. It prints nothing.
 */
import { hasReason, receivedError } from "../../base/errors/error_reasons.ts";
import { findStatement, firstKeyword } from "../../base/sql_text/statements.ts";
import { tokensOf, unquote } from "../../base/sql_text/tokenizer.ts";
import { controlOf, type Scope, scopeAfter } from "../../base/sql_text/transaction_scope.ts";
import { ClientError, PermissionError } from "../../tools/client/client_error.ts";
import { elementsOf, type Json, memberOf, plainText } from "../../tools/client/exact_json.ts";
import { fetchJson, type NodeConnection } from "../../tools/client/responses.ts";
import { type ResultTable, tableOf } from "./result_text.ts";
import type { ShellStatement, StatementPart } from "./shell_statement.ts";
import { ShellTransaction } from "./shell_transaction.ts";

/** The settings that affect requests. */
export interface RequestSettings {
  readonly level: string;
  readonly timer: boolean;
  readonly forceWrites: boolean;
  readonly blobArray: boolean;
}

/** SQLite's error for a truncated statement. No part of that statement has been executed. */
export const INCOMPLETE = "incomplete input";

const WRITES: ReadonlySet<string> = new Set([
  "INSERT",
  "REPLACE",
  "UPDATE",
  "DELETE",
  "WITH",
  "DROP",
  "ALTER",
]);

/** These patterns match tokens in upper case, with a space between them. */
const SETS_FOREIGN_KEYS = /^PRAGMA (?:MAIN \. )?FOREIGN_KEYS [=(] (\S+)(?: \))?(?: ;)?$/;
/** SQL that sets or reads state which lasts for one request. */
const REQUEST_STATE = / (?:LAST_INSERT_ROWID|CHANGES|TOTAL_CHANGES) \(|^CREATE TEMP|^PRAGMA /;

export class SqlRunner {
  readonly transaction: ShellTransaction;
  /** What `PRAGMA foreign_keys` has set for this shell; undefined leaves it to the database. */
  foreignKeys: boolean | undefined;
  beginCount = 0;
  readonly #client: NodeConnection;
  readonly #settings: RequestSettings;

  constructor(client: NodeConnection, settings: RequestSettings) {
    this.#client = client;
    this.#settings = settings;
    this.transaction = new ShellTransaction(client);
  }

  /**
   * Whether statements that were entered together go to the node as one string, which gives one
   * result. They do unless that would hide a query's rows or cut a transaction short.
   */
  isOneRequest(parts: readonly StatementPart[]): boolean {
    if (parts.length === 1 || this.transaction.state !== "none") return false;
    const scope = parts.reduce<Scope>(
      (open, { sql }) => scopeAfter(open, controlOf(sql)),
      undefined,
    );
    if (scope !== undefined) return false;
    return !parts.slice(0, -1).some(({ isQuery }) => isQuery) ||
      parts.some(({ sql }) => REQUEST_STATE.test(keysOf(sql)));
  }

  /** Runs statements as one request. A `PRAGMA foreign_keys` among them holds for later ones too. */
  async runTogether({ text, parts }: ShellStatement): Promise<Json> {
    const result = await this.request(text);
    // An error does not tell which statements have run.
    const hasRun = (errorOf(result) ?? INCOMPLETE) === INCOMPLETE;
    let scope: Scope;
    for (const { sql } of parts) {
      if (!hasRun && firstKeyword(sql) !== "PRAGMA") break;
      scope = scopeAfter(scope, controlOf(sql));
      if (scope === undefined) this.foreignKeys = foreignKeysSetBy(sql) ?? this.foreignKeys;
    }
    return result;
  }

  /** Runs one statement, unless the transaction has failed. @returns its result or SQL error. */
  async run({ sql }: StatementPart, text: string): Promise<Json> {
    if (this.transaction.state !== "none") return await this.transaction.run(sql);
    const kind = controlOf(sql)?.kind;
    if (kind === "begin" || kind === "savepoint") {
      this.beginCount += 1;
      return await this.transaction.begin(sql, () => this.#keysOfStream());
    }
    if (kind === "commit" || kind === "rollback") {
      return { error: `cannot ${kind} - no transaction is active` };
    }
    const isOn = foreignKeysSetBy(sql);
    if (isOn === undefined) return await this.request(text);
    this.foreignKeys = isOn;
    return {};
  }

  /** Runs a string outside a transaction. @returns its last result or first SQL error. */
  request(sql: string): Promise<Json> {
    const isOn = this.foreignKeys;
    // The pragma would turn a query into a write, and fail a VACUUM.
    const isNeeded = isOn !== undefined &&
      (findStatement(sql, WRITES) !== undefined || /foreign_keys/i.test(sql));
    return this.#request(isNeeded ? `PRAGMA foreign_keys=${isOn}; ${sql}` : sql);
  }

  async #request(sql: string): Promise<Json> {
    const { forceWrites, timer, level } = this.#settings;
    const parameters = [...(forceWrites ? [] : [`level=${level}`]), ...(timer ? ["timings"] : [])];
    const query = parameters.length === 0 ? "" : `?${parameters.join("&")}`;
    try {
      return await this.#post(`db/${forceWrites ? "execute" : "request"}${query}`, sql);
    } catch (error) {
      if (forceWrites || !(error instanceof PermissionError)) throw error;
      // /db/request needs the permission `execute` even for a query.
      const result = await this.#post(`db/query${query}`, sql);
      if (hasReason(receivedError("internal", errorOf(result) ?? ""), "write_refused")) throw error;
      return result;
    }
  }

  /** Runs a query, which sees the changes of an open transaction. @throws {ClientError} */
  async query(sql: string): Promise<ResultTable> {
    const result = this.transaction.state === "open"
      ? await this.transaction.run(sql)
      : await this.#read(sql);
    return tableOf(requireSuccess(result)) ?? { columns: [], rows: [] };
  }

  /** Compiles one statement without running it. @returns the error, if any. */
  async compileError(sql: string): Promise<string | undefined> {
    return errorOf(await this.#read(firstKeyword(sql) === "EXPLAIN" ? sql : `EXPLAIN ${sql}`));
  }

  /** A stream begins with foreign keys on, even where they are off outside it. */
  async #keysOfStream(): Promise<boolean | undefined> {
    if (this.foreignKeys !== undefined) return this.foreignKeys;
    const result = requireSuccess(await this.#post("db/query?level=weak", "PRAGMA foreign_keys"));
    return plainText(tableOf(result)?.rows[0]?.[0]) === "1" ? undefined : false;
  }

  #read(sql: string): Promise<Json> {
    const { level, blobArray } = this.#settings;
    return this.#post(`db/query?level=${level}${blobArray ? "&blob_array" : ""}`, sql);
  }

  /** @throws {ClientError} unless the response contains exactly one result. */
  async #post(path: string, sql: string): Promise<Json> {
    const request = { method: "POST", path, body: JSON.stringify([sql]) } as const;
    const body = requireSuccess(await fetchJson(this.#client, request));
    const results = elementsOf(memberOf(body, "results"));
    const [result] = results;
    if (result === undefined || results.length !== 1) {
      throw new ClientError(`expected one result, got ${results.length}`);
    }
    return result;
  }
}

/** The error message of a result or response, if it has one. */
export function errorOf(result: Json): string | undefined {
  const error = memberOf(result, "error");
  return error === undefined ? undefined : plainText(error);
}

/** The keys of a statement's tokens, with a space between them. */
function keysOf(sql: string): string {
  return Array.from(tokensOf(sql), ({ key }) => key).join(" ");
}

/** The value that a statement gives to `foreign_keys`, if any. */
function foreignKeysSetBy(sql: string): boolean | undefined {
  if (firstKeyword(sql) !== "PRAGMA") return undefined;
  const words = Array.from(tokensOf(sql), ({ text }) => unquote(text).toUpperCase()).join(" ");
  const [, value] = SETS_FOREIGN_KEYS.exec(words) ?? [];
  return value === undefined ? undefined : /^(?:ON|YES|TRUE|[1-9]\d*)$/.test(value);
}

function requireSuccess(result: Json): Json {
  const error = errorOf(result);
  if (error !== undefined) throw new ClientError(error);
  return result;
}
