/**
 * One session of the shell: its settings, and what a line means. A line is a dot command
 * (shell_commands.ts), `quit` or `exit`, or SQL for POST /db/request: a statement, or a part of one.
 * What a line leads to is printed; a failure is printed too and ends only that line, unless the session bails.
 */
import { elementsOf, type Json, memberOf, parseExactJson, plainText } from "./exact_json.ts";
import { formatTable, type ResultMode, type ResultTable, tableOf } from "./result_text.ts";
import { type ShellAnswer, type ShellRequest, ShellRequestError } from "./shell_client.ts";
import { ShellStatement } from "./shell_statement.ts";

/** The read levels that the shell offers. */
export const SHELL_LEVELS = ["none", "weak", "linearizable", "strong"] as const;

/** What `.show` shows. */
export interface ShellSettings {
  mode: ResultMode;
  level: typeof SHELL_LEVELS[number];
  timer: boolean;
  changes: boolean;
  forceWrites: boolean;
  blobArray: boolean;
  /** File that results go to; undefined: the terminal. */
  outputFile: string | undefined;
}

/** Where text goes: `print` to people and pipes, `appendFile` for `.output`. */
export interface ShellOutput {
  readonly print: (text: string) => void;
  readonly appendFile: (path: string, text: string) => void;
}

/** The node, as the session uses it; `ShellClient` is one. */
export interface ShellConnection {
  readonly address: string;
  send(request: ShellRequest): Promise<ShellAnswer>;
}

/** A failure of a line, for the user. */
export class ShellError extends Error {
  override readonly name = "ShellError";
}

/** The node does not let this user do it. */
export class ShellPermissionError extends ShellError {}

/**
 * SQL as it was written: a decoder puts U+FFFD in the place of other bytes, and that would be stored.
 * @throws {ShellError} when it is not UTF-8.
 */
export function decodeSql(bytes: Uint8Array, source: string): string {
  try {
    return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(bytes);
  } catch (error) {
    if (!(error instanceof TypeError)) throw error;
    throw new ShellError(`${source} is not UTF-8 text; iconv converts it`, { cause: error });
  }
}

/** Gives the beginning of the next line; undefined where none belongs behind this one. */
export type Following = () => Promise<string | undefined> | string | undefined;

/** Runs a dot command; @returns false when the shell shall end. */
export type DotCommandRunner = (session: ShellSession, line: string) => Promise<boolean>;

/** What SQLite says of a statement that lacks its end; nothing of it has happened then. */
const INCOMPLETE = "incomplete input";

/** How much of a line or an answer a message quotes. */
const QUOTED_CHARACTERS_MAX = 200;

/** State and printing of one shell. */
export class ShellSession {
  readonly client: ShellConnection;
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
  /** Lines that wait for the end of their statement; undefined between statements. */
  #unfinished: ShellStatement | undefined;
  readonly #bails: boolean;
  readonly #isInteractive: boolean;
  #hasFailed = false;

  constructor(options: {
    readonly client: ShellConnection;
    readonly output: ShellOutput;
    readonly runDotCommand: DotCommandRunner;
    /** Whether nothing is run behind a line that has failed. */
    readonly bails: boolean;
    /** Whether `runLine` gets its lines from a terminal, where a write runs only at its semicolon. */
    readonly isInteractive: boolean;
  }) {
    this.#isInteractive = options.isInteractive;
    this.#bails = options.bails;
    this.client = options.client;
    this.#output = options.output;
    this.#runDotCommand = options.runDotCommand;
  }

  /** Whether the next line goes on with a statement. */
  get isInStatement(): boolean {
    return this.#unfinished !== undefined;
  }

  /** Whether a failure has ended the session. */
  get hasBailed(): boolean {
    return this.#bails && this.#hasFailed;
  }

  /**
   * Runs one line of input, or keeps it until its statement is whole.
   * @param following is asked only where the line leaves open whether its statement is whole.
   * @returns false when it ends the shell.
   */
  async runLine(input: string, following: Following = () => undefined): Promise<boolean> {
    const line = input.trim();
    try {
      if (!this.isInStatement) {
        if (line === "") return true;
        if (/^(quit|exit)$/i.test(line)) return false;
        if (line.startsWith(".")) return await this.#runDotCommand(this, line) && !this.hasBailed;
      }
      await this.runSqlLine(input, following, { isInteractive: this.#isInteractive });
    } catch (error) {
      if (!(error instanceof ShellRequestError || error instanceof ShellError)) throw error;
      this.#printFailure(`ERR! ${error.message}\n`);
    }
    return !this.hasBailed;
  }

  /** As `runLine`, for SQL alone. By default the line is part of a script, as with `.read`. */
  async runSqlLine(
    line: string,
    following: Following,
    { isInteractive }: { readonly isInteractive: boolean } = { isInteractive: false },
  ): Promise<void> {
    const statement = this.#unfinished ?? new ShellStatement();
    statement.add(line);
    this.#unfinished = statement;
    // The user may still be about to type a WHERE clause.
    if (isInteractive && statement.mayGoOn && statement.mayWrite) return;
    if (!statement.isDone(statement.mayGoOn ? await following() : undefined)) return;
    this.#unfinished = undefined;
    if (statement.isEmpty) return;
    const control = statement.transactionControl;
    if (control !== undefined) return this.#printNoTransaction(control);
    const result = await this.#execute(statement.text);
    const isIncomplete = memberOf(result, "error") === INCOMPLETE && !statement.hasEnds;
    if (isIncomplete) this.#unfinished = statement;
    else this.#printResult(result);
  }

  /** No line comes any more: a statement without its end is not run, as it may mean another one. */
  endStatement(): void {
    if (this.#unfinished?.isEmpty === false) {
      const [line] = this.#unfinished.text.slice(0, QUOTED_CHARACTERS_MAX).split("\n");
      this.#printFailure(`Error: ${INCOMPLETE}; nothing was run from this line on: ${line}\n`);
    }
    this.dropStatement();
  }

  /** Forgets the lines that wait for the end of their statement. */
  dropStatement(): void {
    this.#unfinished = undefined;
  }

  /** Runs a query of the shell's own at the session's level. */
  async query(sql: string): Promise<ResultTable> {
    const { level, blobArray } = this.settings;
    const answer = await this.fetch({
      method: "POST",
      path: `db/query?level=${level}${blobArray ? "&blob_array" : ""}`,
      body: JSON.stringify([sql]),
    });
    const result = singleResult(answer);
    const error = memberOf(result, "error");
    if (error !== undefined) throw new ShellError(plainText(error));
    return tableOf(result) ?? { columns: [], rows: [] };
  }

  /** Sends a request and wants a 2xx answer. @throws {ShellError} with the node's text otherwise. */
  async fetch(request: ShellRequest): Promise<ShellAnswer> {
    const answer = await this.client.send(request);
    if (answer.status >= 200 && answer.status < 300) return answer;
    const text = answer.text.trim();
    const message = `status ${answer.status}${text === "" ? "" : `: ${text}`}`;
    throw answer.status === 401 ? new ShellPermissionError(message) : new ShellError(message);
  }

  /** As `fetch`, the body parsed. @throws {ShellError} when it is not JSON. */
  async fetchJson(request: ShellRequest): Promise<Json> {
    return parseAnswer((await this.fetch(request)).text);
  }

  /** To the terminal, or whoever reads the shell's output. */
  print(text: string): void {
    this.#output.print(text);
  }

  /** Results go where `.output` says. */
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

  /** What comes before or after it has happened, or will: the node would answer as if it had done it. */
  #printNoTransaction(control: string): void {
    this.#printFailure(
      `Error: ${control.toUpperCase()} does nothing alone, as each line is a transaction; ` +
        "for one of several statements write BEGIN; ...; COMMIT; in one line\n",
    );
  }

  async #execute(sql: string): Promise<Json> {
    const { forceWrites, timer, level } = this.settings;
    const parameters = [...(forceWrites ? [] : [`level=${level}`]), ...(timer ? ["timings"] : [])];
    const path = `db/${forceWrites ? "execute" : "request"}`;
    const query = parameters.length === 0 ? "" : `?${parameters.join("&")}`;
    const body = JSON.stringify([sql]);
    return singleResult(await this.fetch({ method: "POST", path: path + query, body }));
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

/** The only result of an answer. */
function singleResult(answer: ShellAnswer): Json {
  const body = parseAnswer(answer.text);
  const error = memberOf(body, "error");
  if (error !== undefined) throw new ShellError(plainText(error));
  const results = elementsOf(memberOf(body, "results"));
  const [result] = results;
  if (result === undefined || results.length !== 1) {
    throw new ShellError(`expected one result, got ${results.length}`);
  }
  return result;
}

function parseAnswer(text: string): Json {
  try {
    return parseExactJson(text);
  } catch (error) {
    if (error instanceof SyntaxError) {
      throw new ShellError(`answer is not JSON: ${text.slice(0, QUOTED_CHARACTERS_MAX)}`, {
        cause: error,
      });
    }
    throw error;
  }
}
