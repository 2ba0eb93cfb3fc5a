/** Incremental reverse search in the history (Ctrl-R), which `node:readline` lacks. No I/O. */

/** The text being edited, and the cursor's offset in it. */
export interface EditedLine {
  readonly line: string;
  readonly cursor: number;
}

/** One search, from Ctrl-R until it is accepted or canceled. Case is ignored. */
export class HistorySearch {
  /** What was being edited when the search began. */
  readonly draft: EditedLine;
  readonly #entries: readonly string[];
  #text = "";
  #index = -1;
  #match: EditedLine;
  #hasFailed = false;

  /** @param entries newest first. */
  constructor(entries: readonly string[], draft: EditedLine) {
    this.#entries = entries;
    this.draft = draft;
    this.#match = draft;
  }

  get prompt(): string {
    return `(${this.#hasFailed ? "failed " : ""}reverse-i-search)'${this.#text}': `;
  }

  /** The last entry that matched, with the cursor at the match; the draft if none has. */
  get match(): EditedLine {
    return this.#match;
  }

  append(text: string): void {
    this.#text += text;
    this.#findFrom(Math.max(this.#index, 0));
  }

  /** Removes the last character of the search text, and starts again at the newest entry. */
  backspace(): void {
    this.#text = [...this.#text].slice(0, -1).join("");
    this.#findFrom(0);
  }

  findOlder(): void {
    this.#findFrom(this.#index + 1);
  }

  #findFrom(start: number): void {
    const pattern = new RegExp(RegExp.escape(this.#text), "iu");
    const index = this.#entries.findIndex((entry, at) => at >= start && pattern.test(entry));
    const line = this.#entries[index];
    this.#hasFailed = line === undefined;
    if (line === undefined) return;
    this.#index = index;
    this.#match = { line, cursor: line.search(pattern) };
  }
}
