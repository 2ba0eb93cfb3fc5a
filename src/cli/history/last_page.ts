/** The newest lines of `dust history`, as many as a terminal shows at once. */

/** For the ranges, the note on --replay, the headings and the prompt. */
const OTHER_ROWS = 9;
const ROWS_MIN = 10;
const COLUMNS_DEFAULT = 80;

export class LastPage {
  readonly #size = Deno.consoleSize();
  readonly #rowsMax = Math.max(ROWS_MIN, this.#size.rows - OTHER_ROWS);
  #lines: readonly string[] = [];
  #count = 0;

  /** Each ends with a line break. */
  add(lines: readonly string[]): void {
    this.#count += lines.length;
    this.#lines = this.#lines.concat(lines).slice(-this.#rowsMax);
  }

  text(): string {
    const columns = this.#size.columns || COLUMNS_DEFAULT;
    const rowCount = this.#lines.reduce(
      (count, line) => count + Math.ceil(line.length / columns),
      0,
    );
    if (this.#count === this.#lines.length && rowCount <= this.#rowsMax) {
      return this.#lines.join("");
    }
    const shortened = this.#lines.map((line) => {
      const characters = [...line];
      return characters.length <= columns
        ? line
        : `${characters.slice(0, columns - 4).join("")}...\n`;
    });
    return `${
      shortened.join("")
    }The newest ${shortened.length} of ${this.#count} statements. See --grep, --until and --all.\n`;
  }
}
