/**
 * Edits one input at the terminal. `node:readline` does the editing and drawing. It has no hook for
 * key bindings, so this module reads the keys, handles Tab and Ctrl-R, and forwards the others.
 */
import process from "node:process";
import { createInterface, emitKeypressEvents, type Interface, type Key } from "node:readline";
import { PassThrough } from "node:stream";
import { type EditedLine, HistorySearch } from "./history_search.ts";
import { unquoteIdentifier } from "./identifier_quoting.ts";
import type { Completion } from "./shell_completion.ts";

export interface LineEditorOptions {
  /** The entries for Up and Ctrl-R, newest first. Read again at each prompt. */
  readonly history: () => readonly string[];
  /** Gets the text on both sides of the cursor. Later keys wait for it, so it must be quick. */
  readonly complete: (before: string, after: string) => Promise<Completion>;
  /** Called on Enter. Text recalled from the history may have several lines. */
  readonly onInput: (text: string) => void;
  /** Called on Ctrl-C. */
  readonly onInterrupt: () => void;
  /** Called on Ctrl-D and `close`. */
  readonly onClose: () => void;
}

interface Keypress {
  readonly text: string | undefined;
  readonly key: Key;
  readonly isPasted: boolean;
}

/** A read from the terminal in which a tab was typed. In any other, a tab is pasted text. */
const TYPED_TAB = /^[^\t\r\n]*\t+$/;

export class LineEditor {
  readonly #options: LineEditorOptions;
  readonly #readline: Interface;
  /** The array that readline uses for Up and Down. */
  readonly #recall: string[] = [];
  #prompt = "";
  #search: HistorySearch | undefined;
  /** What readline's completer returns for the Tab that is being forwarded. */
  #completion: [string[], string] = [[], ""];
  /** Keys that have not been handled, because they follow a Tab that is being completed. */
  readonly #keys: Keypress[] = [];
  #isHandlingKeys = false;
  #isClosed = false;

  constructor(options: LineEditorOptions) {
    this.#options = options;
    const { stdin, stdout } = process;
    this.#readline = createInterface({
      // Carries no data: readline only switches the terminal's mode through it.
      input: Object.assign(new PassThrough(), { setRawMode: stdin.setRawMode.bind(stdin) }),
      output: stdout,
      terminal: true,
      history: this.#recall,
      // Otherwise readline would add each line of a statement.
      historySize: 0,
      completer: () => this.#completion,
    });
    let isPasted = false;
    const onData = (data: unknown): void => void (isPasted = !TYPED_TAB.test(String(data)));
    const onKeypress = (text: string | undefined, key: Key): Promise<void> =>
      this.#enqueue({ text, key, isPasted });
    stdin.on("data", onData);
    emitKeypressEvents(stdin);
    stdin.on("keypress", onKeypress);
    this.#readline.on("line", options.onInput);
    this.#readline.on("SIGINT", options.onInterrupt);
    this.#readline.on("close", () => {
      this.#isClosed = true;
      stdin.off("data", onData).off("keypress", onKeypress).pause();
      options.onClose();
    });
  }

  /** The text that has been typed since the last Enter. */
  get line(): string {
    return this.#readline.line;
  }

  /** Shows the prompt and any text that was typed ahead. */
  prompt(prompt: string): void {
    this.#prompt = prompt;
    this.#recall.length = 0;
    for (const entry of this.#options.history()) this.#recall.push(entry);
    this.#draw(this.#readline);
  }

  /** Erases the text. */
  clear(): void {
    this.#draw({ line: "", cursor: 0 });
  }

  close(): void {
    this.#readline.close();
  }

  /** Handles keys in order, and synchronously unless one of them needs a completion. */
  async #enqueue(keypress: Keypress): Promise<void> {
    this.#keys.push(keypress);
    if (this.#isHandlingKeys) return;
    this.#isHandlingKeys = true;
    for (let next = this.#keys.shift(); next && !this.#isClosed; next = this.#keys.shift()) {
      const { text, key, isPasted } = next;
      if (this.#handleSearchKey(next)) continue;
      if (text !== "\t") this.#readline.write(text ?? "", key);
      else if (isPasted || this.#beforeCursor().trim() === "") this.#readline.write("\t");
      else await this.#complete(key);
    }
    this.#isHandlingKeys = false;
  }

  #beforeCursor(): string {
    return this.line.slice(0, this.#readline.cursor);
  }

  async #complete(tab: Key): Promise<void> {
    const before = this.#beforeCursor();
    const completion = await this.#options.complete(before, this.line.slice(before.length));
    if (this.#isClosed) return;
    // A quoted name that began on an earlier line cannot be replaced.
    this.#completion = before.endsWith(completion.word) ? forReadline(completion) : [[], ""];
    this.#readline.write("\t", tab);
    // readline applies the completion in a microtask.
    await new Promise((resolve) => setTimeout(resolve, 0));
  }

  /** @returns false if the key is not part of a search. Such a key accepts the match. */
  #handleSearchKey({ text, key }: Keypress): boolean {
    const control = key.ctrl ? key.name : undefined;
    const search = this.#search;
    if (search === undefined) {
      if (control !== "r") return false;
      const { line, cursor } = this.#readline;
      this.#search = new HistorySearch(this.#options.history(), { line, cursor });
      this.#draw(this.#search.match);
      return true;
    }
    if (control === "r") search.findOlder();
    else if (key.name === "backspace") search.backspace();
    else if (text !== undefined && !key.meta && !/\p{Cc}/u.test(text)) search.append(text);
    else {
      this.#search = undefined;
      this.#draw(control === "g" ? search.draft : search.match);
      return control === "g" || text === "\t";
    }
    this.#draw(search.match);
    return true;
  }

  /** Replaces the text, and makes Up start at the newest entry. */
  #draw({ line, cursor }: EditedLine): void {
    // `write` cannot be used, because it takes a line break for Enter.
    Object.assign(this.#readline, { line, cursor, historyIndex: -1 });
    this.#readline.setPrompt(this.#search?.prompt ?? this.#prompt);
    const preservesCursor = true;
    this.#readline.prompt(preservesCursor);
  }
}

/**
 * readline replaces the word with the candidates' common prefix. If they differ in case or quoting,
 * that would erase typed characters. It only lists them if it is told that the prefix is the word.
 */
function forReadline({ word, candidates }: Completion): [string[], string] {
  let prefix = candidates[0] ?? "";
  for (const candidate of candidates) {
    while (!candidate.startsWith(prefix)) prefix = [...prefix].slice(0, -1).join("");
  }
  const isShorter = unquoteIdentifier(prefix).length < unquoteIdentifier(word).length;
  return [[...candidates], isShorter ? prefix : word];
}
