/** This node's database, as subscriptions read it. */
import { assert } from "../../base/errors/assert.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import type { Statement } from "../../command/command.ts";
import {
  OWN_READ,
  ownRequest,
  type OwnResult,
  ownResults,
} from "../../command/hrana/own_statements.ts";
import type { QueryRequest, StreamRequest } from "../../command/request.ts";
import type {
  NamedList,
  WrittenListener,
  WrittenTables,
} from "../../node/ports/named_databases.ts";
import type { QueryOutcome, QueryPort } from "../../node/ports/queries.ts";
import { RUN_MS_MAX } from "./limits.ts";

export type StatePort = Pick<QueryPort, "applied" | "readers"> & {
  readonly named?: Pick<NamedList, "watch">;
  onWritten(listener: WrittenListener): void;
};

/** A result, and the last entry that it reflects. */
export interface Reading {
  readonly text: string;
  readonly index: number;
  readonly error: string | undefined;
}

/** `isSchema`: the schema may have changed. */
type Listener = (written: { readonly isSchema: boolean }) => void;

/** The key of the listeners for all tables. Real names are in lower case. */
const ALL = "ALL";
/** The key of the listeners for no table, which hear only of schema changes. */
const NONE = "NONE";

export class LocalDatabase {
  readonly #state: StatePort;
  readonly #id: number | undefined;
  /** By database, and then by table. All views share it. */
  readonly #listeners: Map<number | undefined, Map<string, Set<Listener>>>;
  /** The number of batches that have concerned a listener. */
  wakeCount = 0;

  /** The default database. `of` gives the others. */
  constructor(state: StatePort, view?: { readonly of: LocalDatabase; readonly id: number }) {
    this.#state = state;
    this.#id = view?.id;
    this.#listeners = view === undefined ? new Map() : view.of.#listeners;
    if (view !== undefined) return;
    state.named?.watch(({ id, tables }) => this.#onWritten(id, tables));
    state.onWritten((tables, cause) => {
      if (cause === undefined) return this.#onWritten(undefined, tables);
      for (const id of [...this.#listeners.keys()]) this.#onWritten(id, tables);
    });
  }

  of(id: number | undefined): LocalDatabase {
    return id === undefined ? this : new LocalDatabase(this.#state, { of: this, id });
  }

  get appliedIndex(): number {
    return this.#state.applied.index;
  }

  /**
   * Calls `listener` after each batch of entries that may have changed the schema or one of `tables`.
   * @param tables in lower case; undefined for every batch.
   * @returns the function that stops it.
   */
  watch(tables: readonly string[] | undefined, listener: Listener): () => void {
    const keys = tables === undefined ? [ALL] : tables.length === 0 ? [NONE] : tables;
    const byTable = this.#listeners.get(this.#id) ?? new Map<string, Set<Listener>>();
    this.#listeners.set(this.#id, byTable);
    for (const key of keys) byTable.set(key, (byTable.get(key) ?? new Set()).add(listener));
    return () => {
      for (const key of keys) {
        const listeners = byTable.get(key);
        if (listeners?.delete(listener) && listeners.size === 0) byTable.delete(key);
      }
      if (this.#listeners.get(this.#id)?.size === 0) this.#listeners.delete(this.#id);
    };
  }

  /** @throws {OperatingError} `too_large` if the results exceed `sizeBytesMax`. */
  async query(
    request: Pick<QueryRequest, "body" | "format" | "timeoutMs">,
    sizeBytesMax = Infinity,
  ): Promise<Reading> {
    const timeoutMs = Math.min(request.timeoutMs || Infinity, RUN_MS_MAX);
    const query = { ...request, ...OWN_READ, database: this.#id, timeoutMs };
    return await readingOf(
      await this.#state.readers.query(query, { unified: false }),
      sizeBytesMax,
    );
  }

  /** Runs internal statements on one state. @returns the rows or the error of each. */
  async rows(statements: readonly (string | Statement)[]): Promise<readonly OwnResult[]> {
    const { text } = await this.query({ ...ownRequest(statements), timeoutMs: 0 });
    return ownResults(text);
  }

  /** @throws {OperatingError} */
  async changes(request: Omit<StreamRequest, "kind">): Promise<Reading> {
    return await readingOf(
      await this.#state.readers.changes({ ...request, database: this.#id, kind: "stream" }),
      Infinity,
    );
  }

  #onWritten(id: number | undefined, tables: WrittenTables): void {
    const byTable = this.#listeners.get(id);
    if (byTable === undefined) return;
    const isSchema = tables === "schema";
    const keys = isSchema ? [...byTable.keys()] : [ALL, ...tables];
    const listeners = new Set(keys.flatMap((key) => [...byTable.get(key) ?? []]));
    if (listeners.size > 0) this.wakeCount += 1;
    for (const listener of listeners) listener({ isSchema });
  }
}

async function readingOf(outcome: QueryOutcome, sizeBytesMax: number): Promise<Reading> {
  assert(outcome.kind === "answer", "LocalDatabase: a read turned into a write");
  const { results, index } = outcome;
  if (typeof results === "string") return { text: results, index, error: outcome.error };
  const decoder = new TextDecoder();
  let [text, sizeBytes] = ["", 0];
  for await (const chunk of results) {
    sizeBytes += chunk.length;
    if (sizeBytes > sizeBytesMax) {
      const limit = `${sizeBytesMax / 2 ** 20} MiB`;
      throw new OperatingError("too_large", `The result of a live query may have at most ${limit}`);
    }
    text += decoder.decode(chunk, { stream: true });
  }
  return { text, index, error: outcome.error };
}
