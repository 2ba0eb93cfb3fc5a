/**
 * Where the shell's lines come from: a terminal, with editing, history and completion, or a pipe,
 * read to its end. Both give one line at a time, when they are asked.
 */
import { Buffer } from "node:buffer";
import process from "node:process";
import { createInterface, type Interface } from "node:readline";
import { decodeSql } from "./shell_session.ts";

/** Gives lines; used by one reader. */
export interface LineSource {
  /** The next line without its end, or undefined when there is none; null when Ctrl-C came instead. */
  next(prompt: string): Promise<string | undefined | null>;
  /** The beginning of what `next` will give, if anything belongs behind the last line. */
  following(): Promise<string | undefined> | string | undefined;
  close(): void;
}

/** Lines of standard input when it is no terminal. Prompts are not shown. */
export class PipeLines implements LineSource {
  readonly #reader: ReadableStreamDefaultReader<Uint8Array<ArrayBuffer>>;
  /** A character for each byte: only whole lines are decoded. */
  #rest = "";
  #ended = false;

  constructor(input: ReadableStream<Uint8Array<ArrayBuffer>>) {
    this.#reader = input.getReader();
  }

  /** @throws {ShellError} for a line that is not UTF-8. */
  async next(): Promise<string | undefined> {
    for (;;) {
      const end = this.#rest.indexOf("\n");
      if (end >= 0) {
        const line = this.#rest.slice(0, end);
        this.#rest = this.#rest.slice(end + 1);
        return decodeSql(Buffer.from(line, "latin1"), "standard input").replace(/\r$/, "");
      }
      if (this.#ended) {
        const last = this.#rest;
        this.#rest = "";
        return last === "" ? undefined : decodeSql(Buffer.from(last, "latin1"), "standard input");
      }
      await this.#read();
    }
  }

  /** Waits for it: what a script does must not depend on how fast it comes. */
  async following(): Promise<string | undefined> {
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

/** How a terminal is used. */
export interface TerminalOptions {
  /** Oldest line first. */
  readonly history: readonly string[];
  readonly historyLinesMax: number;
  /** Words that the tab key completes at the start of a line. */
  readonly completions: readonly string[];
  /** Ctrl-C. @returns whether something was running that it ended. */
  readonly onInterrupt: () => boolean;
}

/** Lines typed at a terminal. Ctrl-D ends them; Ctrl-C ends what runs, or clears the line. */
export class TerminalLines implements LineSource {
  readonly #interface: Interface;
  #closed = false;
  #answer: ((line: string | undefined | null) => void) | undefined;
  /** Input that arrived while the shell was busy, such as the rest of a paste; null is Ctrl-C. */
  readonly #waiting: (string | null)[] = [];
  /** Ctrl-C once Ctrl-D has ended the input, while the last statement runs: the terminal makes a signal of it again. */
  readonly #onSignal: () => void;

  constructor(options: TerminalOptions) {
    this.#onSignal = () => {
      this.#waiting.length = 0;
      options.onInterrupt();
    };
    this.#interface = createInterface({
      input: process.stdin,
      output: process.stdout,
      terminal: true,
      history: [...options.history].reverse(),
      historySize: options.historyLinesMax,
      removeHistoryDuplicates: true,
      completer: (line: string): [string[], string] => [
        options.completions.filter((word) => line !== "" && word.startsWith(line)),
        line,
      ],
    });
    this.#interface.on("line", (line) => this.#give(line));
    this.#interface.on("close", () => {
      this.#closed = true;
      process.on("SIGINT", this.#onSignal);
      this.#give(undefined);
    });
    this.#interface.on("SIGINT", () => this.#interrupt(options.onInterrupt()));
    // Back from Ctrl-Z: readline has paused its input, and leaves the rest to us.
    this.#interface.on("SIGCONT", () => this.#interface.resume());
  }

  async next(prompt: string): Promise<string | undefined | null> {
    const waiting = this.#waiting.shift();
    if (waiting === null) return null;
    if (waiting !== undefined) {
      // Whose result comes next would not be seen otherwise.
      process.stdout.write(`${prompt}${waiting}\n`);
      return waiting;
    }
    if (this.#closed) return undefined;
    const { promise, resolve } = Promise.withResolvers<string | undefined | null>();
    this.#answer = resolve;
    this.#interface.setPrompt(prompt);
    this.#interface.prompt();
    return await promise;
  }

  /** Returns only what has already arrived, so it must not decide where a write ends. */
  following(): string | undefined {
    // What is pasted often ends without a newline.
    return this.#waiting[0] ?? (this.#interface.line || undefined);
  }

  close(): void {
    this.#interface.close();
    process.off("SIGINT", this.#onSignal);
  }

  #give(line: string | undefined | null): void {
    const answer = this.#answer;
    this.#answer = undefined;
    if (answer !== undefined) answer(line);
    else if (line !== undefined) this.#waiting.push(line);
  }

  /** Also drops what waits for its turn: it may need what was canceled. */
  #interrupt(endedSomething: boolean): void {
    this.#waiting.length = 0;
    if (endedSomething) return;
    // Readline's own way to clear the line: as Ctrl-U and Ctrl-K do.
    this.#interface.write(null, { ctrl: true, name: "e" });
    this.#interface.write(null, { ctrl: true, name: "u" });
    this.#give(null);
  }
}
