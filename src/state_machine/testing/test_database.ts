/** A database for tests of SQL behavior, which returns each statement's result in a short form. */
import { APPLY_VERSION, OFFSET } from "../../command/command_format.ts";
import { type ConnectionState, parseConnection } from "../../command/connection_state.ts";
import { FEATURE_LEVEL } from "../../command/feature_level.ts";
import type { ParsedRequest } from "../../command/request.ts";
import { WriterSteps } from "../../node/requests/transaction/writer_steps.ts";
import { TemporaryFolder, testLibrary } from "../../sqlite/testing/fixtures.ts";
import { QueryRunner } from "../readers/query_runner.ts";
import { openReader } from "../readers/reader.ts";
import { JsonWriter } from "../results/json_writer.ts";
import type { SqlSession } from "../sql/sql_session.ts";
import { createStateFile } from "../jobs/files/state_file.ts";
import {
  CLUSTER_ID,
  CONFIGURATION,
  entry,
  type EntrySettings,
  EPOCH_MS,
  TestWriter,
} from "./fixtures.ts";
import { runStatement, stepsOn } from "./transactions.ts";

/** A statement's rows, or its error message. */
export type Outcome = unknown[][] | string;

interface Result {
  readonly error?: string;
  readonly values?: unknown[][];
}

function outcomeOf({ error, values }: Result): Outcome {
  return error ?? values ?? [];
}

/** A new database with a writer and a reader. */
export class TestDatabase implements Disposable {
  readonly #folder = new TemporaryFolder();
  readonly path: string = this.#folder.file("db.sqlite");
  readonly writer: TestWriter;
  readonly #session: SqlSession;
  readonly #json = new JsonWriter();
  readonly #reader: QueryRunner;
  /** The client's connection (F4), which each request updates; undefined as in rqlite's API. */
  connection: ConnectionState | undefined;

  constructor() {
    const featureLevel = FEATURE_LEVEL;
    const identity = { clusterId: CLUSTER_ID, configuration: CONFIGURATION };
    createStateFile(testLibrary(), { path: this.path, identity, foreignKeys: false, featureLevel });
    this.writer = TestWriter.reopen(this.path);
    this.#session = openReader(testLibrary(), { path: this.path });
    this.#reader = new QueryRunner(this.#session, this.#json, {
      onChunk: () => {},
      sentCount: 0,
      stopMessage: () => undefined,
      memoryBytes: Infinity,
      nowMs: () => 0,
    });
  }

  /** Applies one entry. @throws {Error} if it fails as a whole. */
  write(statements: readonly string[], settings: EntrySettings = {}): Outcome[] {
    const { connection } = this;
    const text = this.writer.run(statements, {
      rows: true,
      ...connection && { connection },
      ...settings,
    });
    if (text.startsWith("!")) throw new Error(text.slice(1));
    return this.#outcomes(text);
  }

  read(statements: readonly string[]): Outcome[] {
    this.#json.clear();
    this.#reader.run(this.#request(statements), { format: 0 });
    return this.#outcomes(this.#json.text());
  }

  isRead(statements: readonly string[]): boolean {
    return this.#reader.isRead(this.#request(statements));
  }

  /**
   * Runs an interactive transaction with the write lock, one statement at a time.
   * @returns the outcomes, and the result of applying its entry, if it made one.
   */
  async transaction(
    statements: readonly string[],
  ): Promise<{ readonly outcomes: Outcome[]; readonly applied: unknown }> {
    const { writer } = this.writer;
    const transaction = new WriterSteps({
      id: 1,
      stateMachine: stepsOn(writer),
      hasLock: true,
      start: { nowMs: EPOCH_MS, seed: [1, 2] },
      connection: this.connection,
      sizeBytesMax: Infinity,
    });
    const outcomes: Outcome[] = [];
    let payload: Uint8Array | undefined;
    for (const statement of this.#request(statements).statements) {
      const { result, end } = await runStatement(transaction, statement);
      outcomes.push(outcomeOf(JSON.parse(result)));
      payload = end?.entry?.slice();
    }
    if (payload === undefined) return { outcomes, applied: undefined };
    payload[OFFSET.applyVersion] = APPLY_VERSION;
    const { answers } = this.writer.apply([{ ...entry(this.writer.nextIndex, []), payload }]);
    return { outcomes, applied: answers[0] };
  }

  #request(statements: readonly string[]): ParsedRequest {
    const full = statements.map((sql) => ({ sql, positional: [], named: [] }));
    return { kind: "parsed", statements: full, connection: this.connection };
  }

  #outcomes(text: string): Outcome[] {
    const results: Result[] = JSON.parse(text);
    const state = Object(results.at(-1)).connection;
    if (state === undefined) return results.map(outcomeOf);
    this.connection = parseConnection(state);
    return results.slice(0, -1).map(outcomeOf);
  }

  [Symbol.dispose](): void {
    this.#session.connection.close();
    this.writer[Symbol.dispose]();
    this.#folder[Symbol.dispose]();
  }
}
