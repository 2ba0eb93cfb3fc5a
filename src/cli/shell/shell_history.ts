/**
 * The shell's history and its file, `~/.dust_history`: one statement or command per line, oldest
 * first. Only its owner can read the file, because statements contain data. Entries are appended as
 * they are made, so concurrent shells keep each other's entries and a killed shell keeps its own.
 * If the file is unusable, the history lasts until the shell exits.
 */

const FILE_NAME = ".dust_history";

/**
 * Stands for a line break in the file. It is Ctrl-A, an editing key, so no entry contains it and
 * nothing needs escaping: a file of single lines means the same.
 */
const LINE_BREAK = "\u0001";

/** Error codes of a file system that accepts no more data. */
const UNWRITABLE_CODES: readonly unknown[] = ["EROFS", "ENOSPC", "EDQUOT"];

/** Returns undefined if there is no home directory. */
export function historyPath(environment: Readonly<Record<string, string>>): string | undefined {
  const home = environment["HOME"] || environment["USERPROFILE"];
  return home ? `${home}/${FILE_NAME}` : undefined;
}

export class ShellHistory {
  readonly #path: string | undefined;
  readonly #entriesMax: number;
  #entries: readonly string[];

  /** Reads the file. With `entriesMax` 0, the file is neither read nor written. */
  constructor(path: string | undefined, entriesMax: number) {
    this.#path = entriesMax === 0 ? undefined : path;
    this.#entriesMax = entriesMax;
    const lines = this.#trimFile().map((line) => line.replaceAll(LINE_BREAK, "\n"));
    this.#entries = [...new Set(lines.reverse())];
  }

  /** Newest first, without duplicates. */
  get entries(): readonly string[] {
    return this.#entries;
  }

  add(entry: string): void {
    if (entry.trim() === "" || entry === this.#entries[0]) return;
    const others = this.#entries.filter((each) => each !== entry);
    this.#entries = [entry, ...others].slice(0, this.#entriesMax);
    const line = `${entry.replaceAll("\n", LINE_BREAK)}\n`;
    this.#useFile((path) => Deno.writeTextFileSync(path, line, { append: true, mode: 0o600 }));
  }

  close(): void {
    this.#trimFile();
  }

  /** Cuts the file to its newest `entriesMax` lines, each terminated, and returns them. */
  #trimFile(): string[] {
    const text = this.#useFile((path) => Deno.readTextFileSync(path)) ?? "";
    const lines = text.split("\n").filter((line) => line !== "").slice(-this.#entriesMax);
    const trimmed = lines.map((line) => `${line}\n`).join("");
    if (trimmed !== text) this.#useFile((path) => replaceFile(Deno.realPathSync(path), trimmed));
    return lines;
  }

  /** Returns undefined if there is no usable file. */
  #useFile<Result>(use: (path: string) => Result): Result | undefined {
    try {
      return this.#path === undefined ? undefined : use(this.#path);
    } catch (error) {
      if (isUnusable(error)) return undefined;
      throw error;
    }
  }
}

/** A crash leaves either the old or the new text. */
function replaceFile(path: string, text: string): void {
  const temporary = `${path}.${Deno.pid}`;
  try {
    Deno.writeTextFileSync(temporary, text, { mode: 0o600 });
    using file = Deno.openSync(temporary, { write: true });
    file.syncSync();
    Deno.renameSync(temporary, path);
  } catch (error) {
    Deno.removeSync(temporary);
    // A file that is mounted into a container cannot be renamed over.
    if (!(error instanceof Deno.errors.Busy)) throw error;
    Deno.writeTextFileSync(path, text);
  }
}

function isUnusable(error: unknown): boolean {
  return error instanceof Deno.errors.NotFound || error instanceof Deno.errors.PermissionDenied ||
    error instanceof Deno.errors.IsADirectory || error instanceof Deno.errors.NotADirectory ||
    error instanceof Deno.errors.NotCapable ||
    (error instanceof Error && "code" in error && UNWRITABLE_CODES.includes(error.code));
}
