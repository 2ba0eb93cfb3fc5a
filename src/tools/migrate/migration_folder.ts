/** The files of a folder of migrations. Not here: which of them run (layouts/). */
import { createHash } from "node:crypto";
import { statSync } from "node:fs";
import { withFile } from "../client/client_error.ts";
import { decodeScript } from "../client/script_text.ts";

export interface MigrationEntry {
  /** The key of its record: the name of its file, or of its folder if each migration has one. */
  readonly name: string;
  /** Relative to the folder of migrations. */
  readonly file: string;
  /** The number by which its tool knows it, if any. Flyway's has several parts, joined by dots. */
  readonly version?: string | undefined;
  /** It runs again whenever it has changed. */
  readonly isRepeatable?: boolean;
}

export interface Migration extends MigrationEntry {
  readonly path: string;
  readonly text: string;
  /** Stored in databases, so its definition must not change. */
  readonly checksum: string;
}

export class MigrationFolder {
  readonly path: string;
  /** Relative paths at any depth, in the order of their characters, without hidden files. */
  readonly files: readonly string[];
  readonly #texts = new Map<string, string>();

  /** @throws {ClientError} */
  constructor(path: string) {
    this.path = path;
    this.files = listFiles(path, []).sort();
  }

  pathOf(file: string): string {
    return `${this.path.replace(/\/$/, "")}/${file}`;
  }

  matching(pattern: RegExp): string[] {
    return this.files.filter((file) => pattern.test(file));
  }

  /** With neither a byte order mark nor CRLF, which differ between checkouts. @throws {ClientError} */
  textOf(file: string): string {
    const path = this.pathOf(file);
    const text = this.#texts.get(file) ??
      decodeScript(withFile(path, () => Deno.readFileSync(path)), path)
        .replace(/\r\n?/g, "\n");
    this.#texts.set(file, text);
    return text;
  }

  /** @throws {ClientError} */
  read(entry: MigrationEntry): Migration {
    const text = this.textOf(entry.file);
    const checksum = createHash("sha256").update(text.trimEnd()).digest("hex");
    return { ...entry, path: this.pathOf(entry.file), text, checksum };
  }
}

/** Follows symbolic links, except to one of the enclosing folders in `outer`. */
function listFiles(folder: string, outer: readonly string[]): string[] {
  const entries = withFile(folder, () => Array.from(Deno.readDirSync(folder)));
  const real = withFile(folder, () => Deno.realPathSync(folder));
  if (outer.includes(real)) return [];
  return entries.flatMap(({ name }) => {
    if (/^(?:\.|node_modules$|lost\+found$)/.test(name)) return [];
    const path = `${folder}/${name}`;
    if (!withFile(path, () => statSync(path, { throwIfNoEntry: false }))?.isDirectory()) {
      return [name];
    }
    return listFiles(path, [...outer, real]).map((file) => `${name}/${file}`);
  });
}
