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
  #resolveLine: ((line: string | undefined | null) => void) | undefined;
  /** Input that arrived while the shell was busy, such as the rest of a paste; null is Ctrl-C. */
  readonly #queued: (string | null)[] = [];
  /** Handles Ctrl-C during the last statement after Ctrl-D, when it arrives as SIGINT again. */
  readonly #onSignal: () => void;

  constructor(options: TerminalOptions) {
    this.#onSignal = () => {
      this.#queued.length = 0;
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
    this.#interface.on("line", (line) => this.#deliver(line));
    this.#interface.on("close", () => {
      this.#closed = true;
      process.on("SIGINT", this.#onSignal);
      this.#deliver(undefined);
    });
    this.#interface.on("SIGINT", () => this.#interrupt(options.onInterrupt()));
    // After Ctrl-Z, readline has paused its input and does not resume it by itself.
    this.#interface.on("SIGCONT", () => this.#interface.resume());
  }

  async next(prompt: string): Promise<string | undefined | null> {
    const queued = this.#queued.shift();
    if (queued === null) return null;
    if (queued !== undefined) {
      // Echo the queued line, to show which statement the next result belongs to.
      process.stdout.write(`${prompt}${queued}\n`);
      return queued;
    }
    if (this.#closed) return undefined;
    const { promise, resolve } = Promise.withResolvers<string | undefined | null>();
    this.#resolveLine = resolve;
    this.#interface.setPrompt(prompt);
    this.#interface.prompt();
    return await promise;
  }

  /** Returns only what has already arrived, so it must not decide where a write ends. */
  peek(): string | undefined {
    // Pasted text often lacks a final newline.
    return this.#queued[0] ?? (this.#interface.line || undefined);
  }

  close(): void {
    this.#interface.close();
    process.off("SIGINT", this.#onSignal);
  }

  #deliver(line: string | undefined | null): void {
    const resolveLine = this.#resolveLine;
    this.#resolveLine = undefined;
    if (resolveLine !== undefined) resolveLine(line);
    else if (line !== undefined) this.#queued.push(line);
  }

  /** Also discards queued lines, because they may depend on the canceled statement. */
  #interrupt(hasCanceled: boolean): void {
    this.#queued.length = 0;
    if (hasCanceled) return;
    // Clear the line with readline's own key bindings: Ctrl-E, then Ctrl-U.
    this.#interface.write(null, { ctrl: true, name: "e" });
    this.#interface.write(null, { ctrl: true, name: "u" });
    this.#deliver(null);
  }
}
