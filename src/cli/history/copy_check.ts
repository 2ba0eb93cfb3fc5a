/** Reads the bases, catalogs and copies of named databases that restores from one cluster's history need. */
import { DEFAULT_NAME } from "../../base/names/named_database.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { ClusterHistory } from "../../services/history/cluster_history.ts";
import type { BaseFile, CatalogFile, DatabaseCopy } from "../../services/history/history_file.ts";
import type { HistoryStore } from "../../services/history/history_store.ts";
import { print } from "../print.ts";
import { type DatabaseEntry, readCatalog } from "../../data_directory/recovery/database_entries.ts";

export interface CopyCheckOptions {
  readonly store: HistoryStore;
  /** Reports a file that is missing or cannot be read. The check goes on. */
  readonly onDamage: (error: unknown) => void;
}

/** Call `readBases`, then `follow` for each segment, and then `finish`. */
export class CopyCheck {
  readonly #history: ClusterHistory;
  readonly #options: CopyCheckOptions;
  readonly #byLoad: ReadonlyMap<number, DatabaseCopy>;
  readonly #read = new Set<DatabaseCopy>();
  /** By name, the last load or fork of a database if it has no copy. */
  readonly #uncopied = new Map<string, number>();
  /** The file names and idempotency keys of loads. A repeated load has no effect, and so no copy. */
  readonly #loads = new Set<string>();
  /** Every base from this index on needs a catalog. */
  #namedIndex: number;

  constructor(history: ClusterHistory, options: CopyCheckOptions) {
    this.#history = history;
    this.#options = options;
    this.#byLoad = history.databases.byLoad();
    this.#namedIndex = this.#byLoad.keys().reduce(
      (a, b) => Math.min(a, b),
      history.databases.catalogs[0]?.index ?? Infinity,
    );
  }

  /**
   * Reads all catalogs, the newest base and the first of each range, and their named databases.
   * @returns the history without the bases and catalogs that are unreadable.
   */
  async readBases(): Promise<ClusterHistory> {
    const [listed, { store, onDamage }] = [this.#history, this.#options];
    const catalogs = new Set<CatalogFile>();
    for (const file of listed.databases.catalogs) {
      await readCatalog(store, file).then(() => catalogs.add(file), onDamage);
    }
    const bases = new Set(listed.bases.filter((base) => {
      const catalog = listed.databases.catalogOf(base);
      return catalog === undefined ? base.index < this.#namedIndex : catalogs.has(catalog);
    }));
    let coveredIndex = -1;
    for (const base of bases) {
      if (base.index <= coveredIndex && base !== listed.bases.at(-1)) continue;
      try {
        await store.readBase(base, discard);
        await this.#readNamed(base);
        coveredIndex = listed.segmentsAfter(base.index).at(-1)?.last ?? base.index;
      } catch (error) {
        onDamage(error);
        bases.delete(base);
      }
    }
    return new ClusterHistory(listed.clusterId, [...bases, ...listed.segments, ...catalogs]);
  }

  /** Reads the copy that follows each load and fork. */
  async follow(entries: readonly DatabaseEntry[]): Promise<void> {
    for (const { entry: { index, payload }, kind, name } of entries) {
      if (name === DEFAULT_NAME || index <= (this.#history.bases[0]?.index ?? 0)) continue;
      this.#namedIndex = Math.min(this.#namedIndex, index);
      const copy = this.#byLoad.get(index);
      const marks = loadMarks(payload).map((mark) => `${name} ${mark}`);
      const isRepeated = copy === undefined && marks.some((mark) => this.#loads.has(mark));
      if (kind !== "drop" && (marks.length === 0 || isRepeated)) continue;
      marks.forEach((mark) => this.#loads.add(mark));
      this.#onReplaced(name, index);
      if (copy !== undefined) await this.#readCopy(copy, name);
      else if (kind !== "drop") this.#uncopied.set(name, index);
    }
  }

  /** Reports the files that are missing. */
  finish(): void {
    const [{ bases, databases }, { onDamage }] = [this.#history, this.#options];
    for (const base of bases) {
      if (base.index < this.#namedIndex || databases.catalogOf(base) !== undefined) continue;
      onDamage(new Error(`the catalog of ${base.name} is missing`));
    }
    for (const [name, index] of this.#uncopied) {
      // The copies of the newest base are checked already.
      const next = bases.find((base) => base.index >= index);
      if (next !== undefined) this.#onReplaced(name, next.index);
      else {
        onDamage(
          new Error(
            `the database ${name}: the copy after its load or fork at index ${index} is missing, or is still being stored`,
          ),
        );
      }
    }
  }

  /** No failure: the leader may have had no time to copy the file, and no operator could repair that. */
  #onReplaced(name: string, index: number): void {
    const loadIndex = this.#uncopied.get(name);
    if (!this.#uncopied.delete(name)) return;
    print(
      Deno.stderr,
      `Warning: the database ${name} has no copy for the indexes ${loadIndex} to ${index - 1}.\n`,
    );
  }

  async #readNamed(base: BaseFile): Promise<void> {
    const [{ databases }, { store, onDamage }] = [this.#history, this.#options];
    const file = databases.catalogOf(base);
    for (const database of file === undefined ? [] : (await readCatalog(store, file)).databases) {
      const copy = databases.copyAt(database, base.build);
      const isNoted = databases.lackedBy(base).includes(database.id);
      const message = `the database ${database.name}: ${
        isNoted ? `it was unavailable for ${base.name}` : `its copy for ${base.name} is missing`
      }`;
      if (copy !== undefined) await this.#readCopy(copy, database.name);
      else if (isNoted && base !== this.#history.bases.at(-1)) {
        print(Deno.stderr, `Warning: ${message}.\n`);
      } else onDamage(new Error(message));
    }
  }

  async #readCopy(copy: DatabaseCopy, name: string): Promise<void> {
    if (this.#read.has(copy)) return;
    this.#read.add(copy);
    await this.#options.store.readBase(copy, discard).catch((error) => {
      if (error instanceof Error) error.message = `the database ${name}: ${error.message}`;
      this.#options.onDamage(error);
    });
  }
}

function discard(content: ReadableStream<Uint8Array>): Promise<void> {
  return content.pipeTo(new WritableStream());
}

/** What a retry of a load or a fork has in common with it; nothing for any other command. */
function loadMarks(payload: Uint8Array): readonly string[] {
  const command = decodeCommand(payload);
  if (command.kind === "create_database") {
    return command.loadedFile === undefined ? [] : [command.loadedFile];
  }
  if (command.kind !== "execute" || command.options.loadedFile === undefined) return [];
  return [command.options.loadedFile, ...command.retry?.kind === "key" ? [command.retry.key] : []];
}
