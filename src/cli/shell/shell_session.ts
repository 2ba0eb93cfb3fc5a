/**
 * A shell session: holds the settings, interprets input lines and prints their results. A line is
 * a dot command (shell_commands.ts), `quit` or `exit`, or all or part of an SQL statement for
 * POST /db/request. A failure is printed and affects only that line, unless `--bail` is set.
 */
import { ClientError } from "../client/client_error.ts";
import type { NodeResponse } from "../client/node_client.ts";
import type { ProgressLine } from "../client/progress_line.ts";
import { fetchOk, type NodeConnection, parseResponse } from "../client/responses.ts";
import { elementsOf, type Json, memberOf, plainText } from "../client/exact_json.ts";
import { formatTable, type ResultMode, type ResultTable, tableOf } from "./result_text.ts";
import { ShellStatement } from "./shell_statement.ts";

/** The read consistency levels that `.consistency` accepts. */
export const SHELL_LEVELS = ["none", "weak", "linearizable", "strong"] as const;

/** Settings that dot commands change. */
export interface ShellSettings {
  mode: ResultMode;
  level: typeof SHELL_LEVELS[number];
  timer: boolean;
  changes: boolean;
  forceWrites: boolean;
  blobArray: boolean;
  /** The `.output` file; undefined for standard output. */
  outputFile: string | undefined;
}

/** Output sinks: `print` writes to standard output, `appendFile` to the `.output` file. */
export interface ShellOutput {
  readonly print: (text: string) => void;
  readonly appendFile: (path: string, text: string) => void;
}

/**
 * Decodes SQL strictly. A lenient decoder would turn invalid bytes into U+FFFD, which would then be
 * stored in the database.
 * @throws {ClientError} if the bytes are not UTF-8.
 */
export function decodeSql(bytes: Uint8Array, source: string): string {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    throw new ClientError(`${source} is not UTF-8 text; convert it with iconv`, { cause: error });
  }
}

/** Peeks at the start of the next line; undefined if there is none. */
export type PeekLine = () => Promise<string | undefined> | string | undefined;

/** Runs a dot command. @returns false if the shell should exit. */
export type DotCommandRunner = (session: ShellSession, line: string) => Promise<boolean>;

/** SQLite's error for a truncated statement. No part of that statement has been executed. */
const INCOMPLETE = "incomplete input";

/** Maximum length of an input line that is quoted in an error message. */
const QUOTED_CHARACTERS_MAX = 200;

export class ShellSession {
  readonly client: NodeConnection;
  /** Undefined unless the shell is at a terminal. */
  readonly progress: ProgressLine | undefined;
  readonly settings: ShellSettings = {
    mode: "column",
    level: "weak",
    timer: false,
    changes: false,
    forceWrites: false,
    blobArray: false,
    outputFile: undefined,
  };
  readonly #output: ShellOutput;
  readonly #runDotCommand: DotCommandRunner;
  /** The statement that is waiting for more lines; undefined between statements. */
  #unfinished: ShellStatement | undefined;
  readonly #bails: boolean;
  readonly #isInteractive: boolean;
  #hasFailed = false;

  constructor(options: {
    readonly client: NodeConnection;
    readonly progress?: ProgressLine | undefined;
    readonly output: ShellOutput;
    readonly runDotCommand: DotCommandRunner;
    /** Whether to stop at the first failed line. */
    readonly bails: boolean;
    /** Whether `runLine` gets its lines from a terminal, where a write needs a semicolon to run. */
    readonly isInteractive: boolean;
  }) {
    this.#isInteractive = options.isInteractive;
    this.#bails = options.bails;
    this.client = options.client;
    this.progress = options.progress;
    this.#output = options.output;
    this.#runDotCommand = options.runDotCommand;
  }

  /** Whether the next line continues a statement. */
  get isInStatement(): boolean {
    return this.#unfinished !== undefined;
  }

  /** Whether a failure has stopped the session (`--bail`). */
  get hasBailed(): boolean {
    return this.#bails && this.#hasFailed;
  }

  /**
   * Runs one input line, or buffers it until its statement is complete.
   * @param peek is called only if the line does not show whether the statement is complete.
   * @returns false if the shell should exit.
   */
  async runLine(input: string, peek: PeekLine = () => undefined): Promise<boolean> {
    const line = input.trim();
    try {
      if (!this.isInStatement) {
        if (line === "") return true;
        if (/^(quit|exit)$/i.test(line)) return false;
        if (line.startsWith(".")) return await this.#runDotCommand(this, line) && !this.hasBailed;
      }
      await this.runSqlLine(input, peek, { isInteractive: this.#isInteractive });
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      this.#printFailure(`ERR! ${error.message}\n`);
    }
    return !this.hasBailed;
  }

  /** Like `runLine`, but for SQL only. By default the line is part of a script, as in `.read`. */
  async runSqlLine(
    line: string,
    peek: PeekLine,
    { isInteractive }: { readonly isInteractive: boolean } = { isInteractive: false },
  ): Promise<void> {
    const statement = this.#unfinished ?? new ShellStatement();
    statement.add(line);
    this.#unfinished = statement;
    // The user may still be about to type a WHERE clause.
    if (isInteractive && statement.mayContinue && statement.mayWrite) return;
    if (!statement.isDone(statement.mayContinue ? await peek() : undefined)) return;
    this.#unfinished = undefined;
    if (statement.isEmpty) return;
    const control = statement.transactionControl;
    if (control !== undefined) return this.#printNoTransaction(control);
    const result = await this.#execute(statement.text);
    const isIncomplete = memberOf(result, "error") === INCOMPLETE && !statement.hasTerminator;
    if (isIncomplete) this.#unfinished = statement;
    else this.#printResult(result);
  }

  /** Called at end of input. Reports an incomplete statement, which would be unsafe to run. */
  endStatement(): void {
    if (this.#unfinished?.isEmpty === false) {
      const [line] = this.#unfinished.text.slice(0, QUOTED_CHARACTERS_MAX).split("\n");
      this.#printFailure(`Error: ${INCOMPLETE}; nothing was run from this line on: ${line}\n`);
    }
    this.dropStatement();
  }

  /** Discards the buffered lines of an incomplete statement. */
  dropStatement(): void {
    this.#unfinished = undefined;
  }

  /** Runs a query for a dot command, at the session's consistency level. */
  async query(sql: string): Promise<ResultTable> {
    const { level, blobArray } = this.settings;
    const response = await fetchOk(this.client, {
      method: "POST",
      path: `db/query?level=${level}${blobArray ? "&blob_array" : ""}`,
      body: JSON.stringify([sql]),
    });
    const result = singleResult(response);
    const error = memberOf(result, "error");
    if (error !== undefined) throw new ClientError(plainText(error));
    return tableOf(result) ?? { columns: [], rows: [] };
  }

  /** Prints to standard output, regardless of `.output`. */
  print(text: string): void {
    this.#output.print(text);
  }

  /** Prints to the `.output` file if one is set, otherwise to standard output. */
  printResult(text: string): void {
    const { outputFile } = this.settings;
    if (outputFile === undefined) this.print(text);
    else this.#output.appendFile(outputFile, text);
  }

  /** Prints a table in the session's mode. */
  printTable(table: ResultTable): void {
    this.printResult(formatTable(table, this.settings.mode));
  }

  #printFailure(text: string): void {
    this.#hasFailed = true;
    this.print(text);
  }

  /**
   * Rejects a lone BEGIN, COMMIT or similar. The node would report success, although the lines
   * before and after it are committed separately.
   */
  #printNoTransaction(control: string): void {
    this.#printFailure(
      `Error: ${control.toUpperCase()} has no effect on its own, because each line is a ` +
        "separate transaction; to group statements, write BEGIN; ...; COMMIT; on one line\n",
    );
  }

  async #execute(sql: string): Promise<Json> {
    const { forceWrites, timer, level } = this.settings;
    const parameters = [...(forceWrites ? [] : [`level=${level}`]), ...(timer ? ["timings"] : [])];
    const path = `db/${forceWrites ? "execute" : "request"}`;
    const query = parameters.length === 0 ? "" : `?${parameters.join("&")}`;
    const body = JSON.stringify([sql]);
    return singleResult(await fetchOk(this.client, { method: "POST", path: path + query, body }));
  }

  #printResult(result: Json): void {
    const error = memberOf(result, "error");
    if (error !== undefined) return this.#printFailure(`Error: ${plainText(error)}\n`);
    const seconds = this.settings.timer
      ? Number(plainText(memberOf(result, "time"))) || 0
      : undefined;
    const table = tableOf(result);
    if (table !== undefined) {
      this.printTable(table);
      if (seconds !== undefined) this.printResult(`Run Time: ${seconds.toFixed(6)} seconds\n`);
      return;
    }
    const rows = plainText(memberOf(result, "rows_affected")) || "0";
    const took = seconds === undefined ? "" : ` (${seconds.toFixed(6)} sec)`;
    this.printResult(`${rows} row${Number(rows) > 1 ? "s" : ""} affected${took}\n`);
    if (this.settings.changes) {
      this.printResult(`last insert ID: ${plainText(memberOf(result, "last_insert_id")) || "0"}\n`);
    }
  }
}

/** @throws {ClientError} unless the response contains exactly one result. */
function singleResult(response: NodeResponse): Json {
  const body = parseResponse(response.text);
  const error = memberOf(body, "error");
  if (error !== undefined) throw new ClientError(plainText(error));
  const results = elementsOf(memberOf(body, "results"));
  const [result] = results;
  if (result === undefined || results.length !== 1) {
    throw new ClientError(`expected one result, got ${results.length}`);
  }
  return result;
}
