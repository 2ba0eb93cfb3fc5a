/**
 * The shell's interactive transaction, which runs on a Hrana stream of its own.
 *
 * Invariant: if a transaction fails to begin or is lost, it stays active as `failed` until the
 * statement that would have ended it. Its remaining statements are not sent, so none of them
 * commits on its own.
 */
import { controlOf, type Scope, scopeAfter } from "../../sql_text/transaction_scope.ts";
import { ClientError } from "../client/client_error.ts";
import type { Json } from "../client/exact_json.ts";
import type { NodeConnection } from "../client/responses.ts";
import { HranaStream } from "./hrana_stream.ts";
import { fromHranaResult } from "./hrana_values.ts";

export type TransactionState = "none" | "open" | "failed";

export class ShellTransaction {
  readonly #client: NodeConnection;
  /** Defined while the transaction is open. */
  #stream: HranaStream | undefined;
  #scope: Scope;

  constructor(client: NodeConnection) {
    this.#client = client;
  }

  get state(): TransactionState {
    if (this.#stream !== undefined) return "open";
    return this.#scope === undefined ? "none" : "failed";
  }

  /**
   * Runs BEGIN or SAVEPOINT in the state `none`.
   * @param hasForeignKeys tells whether the transaction enforces foreign keys.
   * @returns the result, as `run` does.
   */
  async begin(sql: string, hasForeignKeys: () => Promise<boolean>): Promise<Json> {
    this.skip(sql);
    const pragma = `PRAGMA foreign_keys=${await hasForeignKeys() ? "ON" : "OFF"}`;
    const stream = this.#stream = new HranaStream(this.#client);
    try {
      const { error } = await stream.execute(pragma);
      if (error !== undefined) throw new ClientError(error);
      const begun = await stream.execute(sql);
      if (begun.error === undefined && begun.isInTransaction) return {};
      await this.abort();
      return { error: begun.error ?? "the node did not begin a transaction" };
    } catch (error) {
      await this.abort();
      throw error;
    }
  }

  /**
   * Runs one statement in the state `open`.
   * @returns its result or SQL error, in the form of /db/request.
   * @throws {ClientError} if the transaction is lost.
   */
  async run(sql: string): Promise<Json> {
    if (this.#stream === undefined) throw new ClientError("no transaction is open");
    const startMs = performance.now();
    const scope = scopeAfter(this.#scope, controlOf(sql));
    let isInTransaction = false;
    try {
      const { result, error, lastInsertId, ...state } = await this.#stream.execute(sql);
      isInTransaction = state.isInTransaction;
      if (error !== undefined) return { error };
      this.#scope = isInTransaction ? scope : undefined;
      const time = String((performance.now() - startMs) / 1000);
      return { ...fromHranaResult(result), last_insert_id: lastInsertId, time };
    } finally {
      if (!isInTransaction) {
        if (scope === undefined) this.#scope = undefined;
        await this.abort();
      }
    }
  }

  /** Accounts for a statement that is not run. It may begin or end a failed transaction. */
  skip(sql: string): void {
    this.#scope = scopeAfter(this.#scope, controlOf(sql));
  }

  /** Rolls back an open transaction, which becomes `failed`. */
  async abort(): Promise<void> {
    const stream = this.#stream;
    this.#stream = undefined;
    await stream?.close();
  }

  /** Rolls back, and returns to the state `none`. */
  async end(): Promise<void> {
    this.#scope = undefined;
    await this.abort();
  }
}
