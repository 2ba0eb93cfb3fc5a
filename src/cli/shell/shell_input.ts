/**
 * The shell's input sources: a terminal, with line editing, history and completion, or a pipe that
 * is read to its end. Both return one line per call.
 */
import { Buffer, isUtf8 } from "node:buffer";
import process from "node:process";
import { ClientError } from "../../tools/client/client_error.ts";
import type { NodeConnection } from "../../tools/client/responses.ts";
import { LineEditor } from "./line_editor.ts";
import { SchemaCache } from "./schema_cache.ts";
import { complete } from "./shell_completion.ts";
import type { ShellHistory } from "./shell_history.ts";

/** A source of input lines for a single consumer. */
export interface LineSource {
  /** Returns the next line without its terminator, undefined at end of input, or null on Ctrl-C. */
  next(prompt: string): Promise<string | undefined | null>;
  /** Peeks at the start of the line that `next` will return; undefined if there is none. */
  peek(): Promise<string | undefined> | string | undefined;
  close(): void;
}

/** Reads standard input when it is not a terminal. Prompts are not shown. */
export class PipeLines implements LineSource {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array<ArrayBuffer>>;
  /** Unconsumed bytes as Latin-1, one character per byte. Only complete lines are decoded. */
  #rest = "";
  #ended = false;

  constructor(input: ReadableStream<Uint8Array<ArrayBuffer>>) {
    this.#reader = input.getReader();
  }

  /** @throws {ClientError} for a line that is not UTF-8. */
  async next(): Promise<string | undefined> {
    for (;;) {
      const end = this.#rest.indexOf("\n");
      if (end >= 0) {
        const line = this.#rest.slice(0, end);
        this.#rest = this.#rest.slice(end + 1);
        return decodeLine(line).replace(/\r$/, "");
      }
      if (this.#ended) {
        const last = this.#rest;
        this.#rest = "";
        return last === "" ? undefined : decodeLine(last);
      }
      await this.#read();
    }
  }

  /** Waits for the next line, so that a script's behavior does not depend on input timing. */
  async peek(): Promise<string | undefined> {
    while (!this.#ended && !this.#rest.includes("\n")) await this.#read();
    return this.#rest === "" ? undefined : this.#rest.split("\n", 1)[0];
  }

  close(): void {
    this.#reader.releaseLock();
  }

  async #read(): Promise<void> {
    const { done, value } = await this.#reader.read();
    if (done) this.#ended = true;
    else this.#rest += Buffer.from(value).toString("latin1");
  }
}

export interface TerminalOptions {
  /** Gets each statement or command once it has ended, and is closed with the terminal. */
  readonly history: ShellHistory;
  /** The source of the tables and columns that Tab completes. */
  readonly client: NodeConnection;
  /** The dot commands that Tab completes. */
  readonly completions: readonly string[];
  /** Whether the next line continues a statement. */
  readonly isInStatement: () => boolean;
  /** Called on Ctrl-C. @returns whether it canceled a running request. */
  readonly onInterrupt: () => boolean;
}

/** Reads from a terminal. Ctrl-D ends the input; Ctrl-C cancels the request or clears the line. */
export class TerminalLines implements LineSource {
  readonly #options: TerminalOptions;
  readonly #editor: LineEditor;
  readonly #schema: SchemaCache;
  #closed = false;
  #resolveLine: ((line: string | undefined | null) => void) | undefined;
  /** Input that arrived while the shell was busy, such as the rest of a paste; null is Ctrl-C. */
  readonly #queued: { readonly line: string | null; readonly needsEcho: boolean }[] = [];
  /** The lines of the current statement that `next` has returned. */
  #statement: string[] = [];
  /** Handles Ctrl-C during the last statement after Ctrl-D, when it arrives as SIGINT again. */
  readonly #onSignal: () => void;

  constructor(options: TerminalOptions) {
    this.#options = options;
    this.#schema = new SchemaCache(options.client);
    this.#onSignal = () => {
      this.#queued.length = 0;
      options.onInterrupt();
    };
    this.#editor = new LineEditor({
      history: () => options.history.entries,
      complete: (before, after) =>
        complete({
          before: [...this.#statement, before].join("\n"),
          after,
          commands: options.completions,
          schema: () => this.#schema.get(),
        }),
      onInput: (text) => {
        const needsEcho = this.#resolveLine === undefined;
        for (const line of text.split("\n")) this.#deliver(line, { needsEcho });
      },
      onInterrupt: () => this.#interrupt(options.onInterrupt()),
      onClose: () => {
        this.#closed = true;
        process.on("SIGINT", this.#onSignal);
        this.#deliver(undefined);
      },
    });
  }

  async next(prompt: string): Promise<string | undefined | null> {
    if (!this.#options.isInStatement()) this.#endStatement();
    const line = await this.#read(prompt);
    if (typeof line === "string") this.#statement.push(line);
    return line;
  }

  /** Returns only what has already arrived, so it must not decide where a write ends. */
  peek(): string | undefined {
    // Pasted text often lacks a final newline.
    return this.#queued[0]?.line ?? (this.#editor.line || undefined);
  }

  close(): void {
    this.#editor.close();
    process.off("SIGINT", this.#onSignal);
    this.#endStatement();
    this.#options.history.close();
  }

  async #read(prompt: string): Promise<string | undefined | null> {
    const queued = this.#queued.shift();
    if (queued !== undefined) {
      // Echo the queued line, to show which statement the next result belongs to.
      if (queued.needsEcho) process.stdout.write(`${prompt}${queued.line}\n`);
      return queued.line;
    }
    if (this.#closed) return undefined;
    const { promise, resolve } = Promise.withResolvers<string | undefined | null>();
    this.#resolveLine = resolve;
    this.#editor.prompt(prompt);
    return await promise;
  }

  /** Also records a statement that failed or was discarded, so that it can be corrected. */
  #endStatement(): void {
    this.#options.history.add(this.#statement.join("\n"));
    this.#statement = [];
    this.#schema.invalidate();
  }

  #deliver(line: string | undefined | null, { needsEcho } = { needsEcho: false }): void {
    const resolveLine = this.#resolveLine;
    this.#resolveLine = undefined;
    if (resolveLine !== undefined) resolveLine(line);
    else if (line !== undefined) this.#queued.push({ line, needsEcho });
  }

  /** Also discards queued lines, because they may depend on the canceled statement. */
  #interrupt(hasCanceled: boolean): void {
    this.#queued.length = 0;
    if (hasCanceled) return;
    this.#editor.clear();
    this.#deliver(null);
  }
}

/** Decodes a line that holds one byte per character. Invalid bytes would be stored as U+FFFD. */
function decodeLine(line: string): string {
  const bytes = Buffer.from(line, "latin1");
  if (isUtf8(bytes)) return bytes.toString();
  throw new ClientError("standard input is not UTF-8 text; convert it with iconv");
}
