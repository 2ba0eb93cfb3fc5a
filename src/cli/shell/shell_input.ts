/**
 * The shell's input sources: a terminal, with line editing, history and completion, or a pipe that
 * is read to its end. Both return one line per call.
 */
import { Buffer } from "node:buffer";
import process from "node:process";
import { createInterface, type Interface } from "node:readline";
import { decodeSql } from "./shell_session.ts";

/** A source of input lines for a single consumer. */
export interface LineSource {
  /** Returns the next line without its terminator, undefined at end of input, or null on Ctrl-C. */
  next(prompt: string): Promise<string | undefined | null>;
  /** Peeks at the start of the line that `next` will return; undefined if there is none. */
  following(): Promise<string | undefined> | string | undefined;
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

  /** Waits for the next line, so that a script's behavior does not depend on input timing. */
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

export interface TerminalOptions {
  /** Oldest line first. */
  readonly history: readonly string[];
  readonly historyLinesMax: number;
  /** Words that the tab key completes at the start of a line. */
  readonly completions: readonly string[];
  /** Called on Ctrl-C. @returns whether it canceled a running request. */
  readonly onInterrupt: () => boolean;
}

/** Reads from a terminal. Ctrl-D ends the input; Ctrl-C cancels the request or clears the line. */
export class TerminalLines implements LineSource {
  readonly #interface: Interface;
  #closed = false;
  #answer: ((line: string | undefined | null) => void) | undefined;
  /** Input that arrived while the shell was busy, such as the rest of a paste; null is Ctrl-C. */
  readonly #waiting: (string | null)[] = [];
  /** Handles Ctrl-C during the last statement after Ctrl-D, when it arrives as SIGINT again. */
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
    // After Ctrl-Z, readline has paused its input and does not resume it by itself.
    this.#interface.on("SIGCONT", () => this.#interface.resume());
  }

  async next(prompt: string): Promise<string | undefined | null> {
    const waiting = this.#waiting.shift();
    if (waiting === null) return null;
    if (waiting !== undefined) {
      // Echo the queued line, to show which statement the next result belongs to.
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
    // Pasted text often lacks a final newline.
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

  /** Also discards queued lines, because they may depend on the canceled statement. */
  #interrupt(endedSomething: boolean): void {
    this.#waiting.length = 0;
    if (endedSomething) return;
    // Clear the line with readline's own key bindings: Ctrl-E, then Ctrl-U.
    this.#interface.write(null, { ctrl: true, name: "e" });
    this.#interface.write(null, { ctrl: true, name: "u" });
    this.#give(null);
  }
}
