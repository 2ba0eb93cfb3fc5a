/**
 * A shell session: holds the settings, interprets input lines and prints their results. A line is
 * a dot command (shell_commands.ts), `quit` or `exit`, or all or part of an SQL statement
 * (sql_runner.ts). A failure stops a script, whose later lines may rely on the failed one. At a
 * terminal it affects only that line.
 */
import { quoteText } from "../../base/formats/sql_literals.ts";
import type { ExistingColumn } from "../../tools/import/import_script.ts";
import { mainKeyword } from "../../base/sql_text/statements.ts";
import { controlOf } from "../../base/sql_text/transaction_scope.ts";
import { ClientError } from "../../tools/client/client_error.ts";
import type { ProgressLine } from "../client/progress_line.ts";
import type { NodeConnection } from "../../tools/client/responses.ts";
import { type Json, memberOf, plainText } from "../../tools/client/exact_json.ts";
import { findErrorOffset, formatLocation } from "./error_location.ts";
import { formatTable, type ResultMode, type ResultTable, tableOf } from "./result_text.ts";
import { ShellStatement, type StatementPart } from "./shell_statement.ts";
import type { TransactionState } from "./shell_transaction.ts";
import { errorOf, INCOMPLETE, SqlRunner } from "./sql_runner.ts";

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
  headers: boolean;
  nullValue: string | undefined;
  /** The `.once` file, which takes the next result in place of `outputFile`. */
  onceFile: string | undefined;
  /** The `.output` file; undefined for standard output. */
  outputFile: string | undefined;
}

/** Output sinks: `print` writes to standard output, `appendFile` to the `.output` file. */
export interface ShellOutput {
  readonly print: (text: string) => void;
  /** Writes to standard error. */
  readonly printError: (text: string) => void;
  readonly appendFile: (path: string, text: string) => void;
}

/** Peeks at the start of the next line; undefined if there is none. */
export type PeekLine = () => Promise<string | undefined> | string | undefined;

/** Runs a dot command. @returns false if the shell should exit. */
export type DotCommandRunner = (session: ShellSession, line: string) => Promise<boolean>;

const CHANGES_ROWS = /^(?:INSERT|REPLACE|UPDATE|DELETE)$/;

/** Maximum length of an input line that is quoted in an error message. */
const QUOTED_CHARACTERS_MAX = 200;

/** Limit on nested `.read` commands, which stops a file that reads itself. */
const SCRIPT_DEPTH_MAX = 16;

/** The source of the current line. */
interface Input {
  /** Undefined for standard input and arguments. */
  readonly file: string | undefined;
  readonly isInteractive: boolean;
  readonly depth: number;
  lineNumber: number;
}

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
    headers: true,
    nullValue: undefined,
    onceFile: undefined,
    outputFile: undefined,
  };
  readonly #output: ShellOutput;
  readonly #runDotCommand: DotCommandRunner;
  /** The statement that is waiting for more lines; undefined between statements. */
  #unfinished: ShellStatement | undefined;
  readonly #bails: boolean | undefined;
  readonly #isScript: boolean;
  readonly #hasErrorsOnStderr: boolean;
  readonly #sql: SqlRunner;
  #input: Input;
  #hasExited = false;
  #hasUsedOnceFile = false;
  #failureCount = 0;

  constructor(options: {
    readonly client: NodeConnection;
    readonly progress?: ProgressLine | undefined;
    readonly output: ShellOutput;
    readonly runDotCommand: DotCommandRunner;
    /** Whether a failure ends the session. By default it ends only scripts. */
    readonly bails: boolean | undefined;
    /** Whether `runLine` gets its lines from a terminal, where a statement waits for its semicolon. */
    readonly isInteractive: boolean;
    /** By default errors go to standard output, as in rqlite's shell, except in the mode `csv`. */
    readonly hasErrorsOnStderr?: boolean;
  }) {
    const { isInteractive } = options;
    this.#input = { file: undefined, isInteractive, depth: 0, lineNumber: 0 };
    this.#hasErrorsOnStderr = options.hasErrorsOnStderr ?? false;
    this.#isScript = !isInteractive;
    this.#sql = new SqlRunner(options.client, this.settings);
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

  get transactionState(): TransactionState {
    return this.#sql.transaction.state;
  }

  /** @see SqlRunner.foreignKeys */
  get foreignKeys(): boolean | undefined {
    return this.#sql.foreignKeys;
  }

  /** Whether a failure has stopped the session. */
  get hasBailed(): boolean {
    return (this.#bails ?? this.#isScript) && this.#failureCount > 0;
  }

  get exitStatus(): number {
    return this.hasBailed || this.#isScript && this.#failureCount > 0 ? 1 : 0;
  }

  /**
   * Runs one input line, or buffers it until its statement is complete.
   * @param peek is called only if the line does not show whether the statement is complete.
   * @returns false if the shell should exit.
   */
  async runLine(input: string, peek: PeekLine = () => undefined): Promise<boolean> {
    await this.#runWaitingQuery(input);
    if (!this.#isStopped) await this.#reportingFailure(() => this.#runLine(input, peek));
    return !this.#isStopped;
  }

  /**
   * Runs the lines of a file. A transaction that the file begins and does not end is rolled back.
   * @throws {ClientError} for a failure that ends the file, but not the session.
   */
  async runScript(text: string, file: string): Promise<void> {
    const outer = this.#input;
    if (outer.depth >= SCRIPT_DEPTH_MAX) {
      throw new ClientError(`${file}: .read is nested more than ${SCRIPT_DEPTH_MAX} deep`);
    }
    const ownsTransaction = this.transactionState === "none";
    this.#input = { file, isInteractive: false, depth: outer.depth + 1, lineNumber: 0 };
    const lines = text.split("\n");
    const { foreignKeys, beginCount } = this.#sql;
    const failureCount = this.#failureCount;
    let hasFailed = false;
    try {
      for (const [at, line] of lines.entries()) {
        await this.#runLine(line, () => lines[at + 1]);
        if (this.#isStopped) return;
        if (this.#bails === undefined && this.#failureCount > failureCount) {
          throw new ClientError(`${file} was stopped at line ${at + 1}`);
        }
      }
      if (this.#unfinished?.isEmpty === false) await this.#abortScriptTransaction(undefined);
      this.endStatement();
    } catch (error) {
      hasFailed = true;
      throw error;
    } finally {
      this.dropStatement();
      this.#input = outer;
      if (ownsTransaction) await this.#endTransaction(file);
      // A dump turns foreign keys off for its transaction, and never back on.
      const mayBeDump = this.#sql.beginCount > beginCount && this.#sql.foreignKeys === false;
      if (ownsTransaction && (hasFailed || mayBeDump)) this.#sql.foreignKeys = foreignKeys;
    }
  }

  /** Called at end of input and at exit. Rolls back an open transaction. */
  async close(): Promise<void> {
    await this.#runWaitingQuery(undefined);
    this.endStatement();
    await this.#endTransaction("the input");
  }

  /** Reports and discards an incomplete statement, which would be unsafe to run. */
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

  /** Runs a query for a dot command: in the open transaction, or at the session's level. */
  query(sql: string): Promise<ResultTable> {
    return this.#sql.query(sql);
  }

  /** The columns of a table or view; none if there is no such table. */
  async columnsOf(table: string): Promise<ExistingColumn[]> {
    const { rows } = await this.query(
      `SELECT name, type, hidden, "notnull", dflt_value FROM pragma_table_xinfo(${
        quoteText(table)
      }) ` +
        // These are the hidden columns of a virtual table.
        "WHERE hidden <> 1",
    );
    return rows.map(([name, type, hidden, notNull, initial]) => ({
      isRequired: plainText(notNull) === "1",
      defaultValue: typeof initial === "string" ? initial : undefined,
      name: plainText(name),
      type: plainText(type),
      isGenerated: plainText(hidden) !== "0",
    }));
  }

  /** Prints to standard output, regardless of `.output`. */
  print(text: string): void {
    this.#output.print(text);
  }

  /** Prints to the `.once` or `.output` file if one is set, otherwise to standard output. */
  printResult(text: string): void {
    const outputFile = this.settings.onceFile ?? this.settings.outputFile;
    this.#hasUsedOnceFile = this.settings.onceFile !== undefined;
    if (outputFile === undefined) this.print(text);
    else this.#output.appendFile(outputFile, text);
  }

  /** Prints a table in the session's mode. */
  printTable(table: ResultTable): void {
    this.printResult(formatTable(table, this.settings.mode, this.settings));
  }

  get #isStopped(): boolean {
    return this.#hasExited || this.hasBailed;
  }

  get #printsErrorsToStderr(): boolean {
    return this.#hasErrorsOnStderr || this.settings.mode === "csv";
  }

  async #runLine(input: string, peek: PeekLine): Promise<void> {
    this.#input.lineNumber += 1;
    const line = input.trim();
    try {
      if (this.isInStatement || !/^(?:$|\.|(?:quit|exit)$)/i.test(line)) {
        await this.#runSqlLine(input, peek);
      } else if (line.startsWith(".")) {
        if (!await this.#runDotCommand(this, line)) this.#hasExited = true;
      } else if (line !== "") this.#hasExited = true;
    } finally {
      this.#releaseOnceFile();
    }
  }

  #releaseOnceFile(): void {
    if (this.#hasUsedOnceFile) this.settings.onceFile = undefined;
    this.#hasUsedOnceFile = false;
  }

  async #runSqlLine(line: string, peek: PeekLine): Promise<void> {
    const statement = this.#unfinished ?? new ShellStatement();
    statement.add(line);
    this.#unfinished = statement;
    // The user may still be about to type a WHERE clause.
    if (this.#input.isInteractive && statement.mayContinue) return;
    if (statement.isDone(statement.mayContinue ? await peek() : undefined)) {
      await this.#runStatement(statement);
    }
  }

  /**
   * At a terminal, a query without a semicolon still runs once the next statement or command
   * begins, or the input ends, so that a pasted script needs none. A write never does.
   */
  async #runWaitingQuery(nextLine: string | undefined): Promise<void> {
    const statement = this.#unfinished;
    if (!this.#input.isInteractive || statement?.mayContinue !== true) return;
    if (statement.mayWrite || statement.hasTerminator || !statement.isDone(nextLine)) return;
    await this.#reportingFailure(() => this.#runStatement(statement));
    this.#releaseOnceFile();
  }

  async #runStatement(statement: ShellStatement): Promise<void> {
    this.#unfinished = undefined;
    if (statement.isEmpty) return;
    const { parts } = statement;
    if (this.#sql.isOneRequest(parts)) {
      await this.#report(await this.#sql.runTogether(statement), statement, undefined);
    } else await this.#runParts(statement, parts);
    this.#hasUsedOnceFile ||= !this.isInStatement;
  }

  /** Runs the statements one by one, up to the first that fails. */
  async #runParts(statement: ShellStatement, parts: readonly StatementPart[]): Promise<void> {
    const { transaction } = this.#sql;
    let next = 0;
    try {
      for (const part of parts) {
        next += 1;
        if (transaction.state === "failed") {
          this.#skip(part);
          continue;
        }
        const result = await this.#sql.run(part, parts.length === 1 ? statement.text : part.sql);
        if (!await this.#report(result, statement, part)) break;
      }
    } finally {
      // Later lines must not run as if a BEGIN or ROLLBACK that was left out had taken effect.
      const controls = parts.slice(next).filter(({ sql }) => controlOf(sql) !== undefined);
      if (controls.length > 0) await transaction.abort();
      for (const { sql } of controls) transaction.skip(sql);
    }
  }

  /** Handles a statement of a failed transaction. A script gets one error, at its COMMIT. */
  #skip({ sql }: StatementPart): void {
    this.#sql.transaction.skip(sql);
    if (this.transactionState === "failed") {
      if (!this.#input.isInteractive) return;
      this.#printFailure("Error: not run, because the transaction has failed; enter ROLLBACK;\n");
    } else if (controlOf(sql)?.kind !== "rollback") {
      this.#printFailure("Error: the transaction has failed; none of it was committed\n");
    }
  }

  /**
   * Prints the result of `part`, or of the whole statement if that is undefined.
   * @returns whether it succeeded.
   */
  async #report(
    result: Json,
    statement: ShellStatement,
    part: StatementPart | undefined,
  ): Promise<boolean> {
    const message = errorOf(result);
    if (message === undefined) {
      if (part === undefined || controlOf(part.sql) === undefined) {
        this.#printResult(result, part ?? statement.parts.at(-1));
      }
    } else if (message === INCOMPLETE && statement.mayContinue) {
      // The statements before it have run.
      this.#unfinished = statement.hasTerminator ? statement.rest() : statement;
    } else {
      this.#printFailure(`Error: ${message}\n`);
      await this.#abortScriptTransaction(part);
      await this.#printLocation(message, statement, part);
    }
    return message === undefined;
  }

  /** Goes to standard error, so that a script's output has only the error's first line. */
  async #printLocation(
    message: string,
    statement: ShellStatement,
    part: StatementPart | undefined,
  ): Promise<void> {
    const { file, isInteractive, lineNumber } = this.#input;
    const start = (part ?? statement.parts[0])?.offset ?? 0;
    const offset = await findErrorOffset(
      { sql: part?.sql ?? statement.source.slice(start), message },
      part === undefined ? undefined : (prefix) => this.#sql.compileError(prefix),
    );
    if (offset === undefined && isInteractive) return;
    this.#output.printError(formatLocation({
      text: statement.source,
      offset: start + (offset ?? 0),
      hasCaret: offset !== undefined,
      firstLine: isInteractive ? 1 : lineNumber - statement.lineCount + 1,
      file,
    }));
  }

  async #reportingFailure(run: () => Promise<void> | void): Promise<void> {
    try {
      await run();
    } catch (error) {
      if (!(error instanceof ClientError)) throw error;
      this.#printFailure(`ERR! ${error.message}\n`);
      await this.#abortScriptTransaction(undefined);
    }
  }

  /** A script cannot react to an error, so it would commit the rest of its transaction. */
  async #abortScriptTransaction(failed: StatementPart | undefined): Promise<void> {
    const { transaction } = this.#sql;
    if (this.#input.isInteractive || transaction.state !== "open") return;
    await transaction.abort();
    const kind = failed === undefined ? undefined : controlOf(failed.sql)?.kind;
    if (failed !== undefined && (kind === "commit" || kind === "release")) {
      transaction.skip(failed.sql);
    }
  }

  async #endTransaction(source: string): Promise<void> {
    if (this.transactionState === "none") return;
    await this.#sql.transaction.end();
    this.#printFailure(`Error: ${source} ended inside a transaction, which was rolled back\n`);
  }

  #printFailure(text: string): void {
    this.#failureCount += 1;
    if (this.#printsErrorsToStderr) this.#output.printError(text);
    else this.print(text);
  }

  #printResult(result: Json, part: StatementPart | undefined): void {
    const seconds = this.settings.timer
      ? Number(plainText(memberOf(result, "time"))) || 0
      : undefined;
    const table = tableOf(result);
    if (table !== undefined) {
      this.printTable(table);
      if (seconds !== undefined) this.printResult(`Run Time: ${seconds.toFixed(6)} seconds\n`);
      return;
    }
    // Only for Dust 0.8, which repeats the count of the last statement that changed rows.
    const hasCount = CHANGES_ROWS.test(mainKeyword(part?.sql ?? ""));
    const rows = (hasCount && plainText(memberOf(result, "rows_affected"))) || "0";
    const took = seconds === undefined ? "" : ` (${seconds.toFixed(6)} sec)`;
    this.printResult(`${rows} row${Number(rows) > 1 ? "s" : ""} affected${took}\n`);
    if (this.settings.changes) {
      this.printResult(`last insert ID: ${plainText(memberOf(result, "last_insert_id")) || "0"}\n`);
    }
  }
}
