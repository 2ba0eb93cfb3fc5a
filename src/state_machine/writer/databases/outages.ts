/**
 * What the writer does with the entries of a named database that has no usable file (healing, V3).
 * Apply waits at such an entry, so that a member's copy cannot become outdated during its transfer.
 * Apply skips the entry if a later one is known to replace or drop the file, or if the node has
 * stopped waiting for a copy.
 */
import type { Repair } from "../../../node/ports/copies_port.ts";
import { moveDurably } from "../../../base/os/files/deno_published_file.ts";
import { laterEnds, removeLeftWal, removeSetAside, setAside } from "../../catalog/absent_files.ts";
import {
  type Catalog,
  type CatalogChange,
  type CatalogDatabase,
  loadedAt,
} from "../../catalog/catalog.ts";
import { databaseFile } from "../../shared/files/catalog_paths.ts";
import { isPublished } from "./new_files.ts";
import { MISSING_FILE } from "../../shared/files/file_damage.ts";
import type { FileCache } from "./file_cache.ts";

export interface OutagesOptions {
  readonly catalog: Catalog;
  readonly folder: string;
  readonly files: Pick<FileCache, "close">;
  /** Changes the catalog, and tells the main thread. */
  readonly record: (
    kind: CatalogChange["kind"],
    database: CatalogDatabase,
  ) => void;
}

export class Outages {
  readonly #options: OutagesOptions;
  /** The databases for which a copy is being fetched. Apply waits at their entries. */
  readonly #held = new Set<number>();
  /** The databases with an outage for which no copy is being fetched. Apply skips their entries. */
  readonly #passed = new Set<number>();
  /** @see laterEnds */
  readonly #ends: Map<number, number>;
  /** The index of the load or fork whose file no member has. */
  #abandonedIndex = 0;

  constructor(options: OutagesOptions) {
    this.#options = options;
    this.#ends = laterEnds(options.folder, options.catalog.position.appliedIndex);
  }

  /** Decides on the entry at `index`, which may be the one that ends the outage. */
  actionFor(database: CatalogDatabase, index: number): "apply" | "wait" | "pass" {
    const { id, outage } = database;
    if (this.#held.has(id)) return "wait";
    if (outage === undefined) return "apply";
    if (index === outage.endIndex && isPublished(this.#pathOf(loadedAt(database, index)))) {
      this.#options.record("loaded", loadedAt(database, index));
      return "apply";
    }
    return index <= outage.endIndex || this.#passed.has(id) ? "pass" : "wait";
  }

  /** Whether the load or fork at `index` is to be applied without its file. */
  mayMiss(id: number, index: number): boolean {
    return index === this.#abandonedIndex || index < (this.#ends.get(id) ?? 0);
  }

  /** Takes the database out of service. It need not be in the catalog yet. */
  begin(database: CatalogDatabase, cause: string): void {
    const { id } = database;
    this.#options.files.close(id);
    setAside(this.#pathOf(database));
    const outage = { cause, endIndex: this.#ends.get(id) ?? 0 };
    this.#options.record("lost", { ...database, outage });
  }

  /** Ends an outage, because the database has a new file or was dropped. */
  end(id: number): void {
    this.#held.delete(id);
    this.#passed.delete(id);
  }

  /** Forgets a dropped database. Its id is never used again. */
  forget(id: number): void {
    this.#ends.delete(id);
  }

  /** @see DatabaseCopiesPort.repair */
  repair(id: number, repair: Repair): boolean {
    const [database, wasHeld] = [this.#options.catalog.get(id), this.#held.has(id)];
    if (repair.kind === "install") {
      const isCurrent = wasHeld && repair.index >= (database?.lastIndex ?? 0);
      if (isCurrent) this.#install(id, repair);
      return isCurrent;
    }
    this.end(id);
    if (repair.kind === "hold") this.#held.add(id);
    else if (repair.kind === "dropped") this.#endAt(id, repair.index);
    else {
      if (database?.outage !== undefined) this.#passed.add(id);
      this.#abandonedIndex = repair.missedIndex ?? this.#abandonedIndex;
    }
    return true;
  }

  #install(
    id: number,
    { path: from, fileIndex }: Repair & { readonly kind: "install" },
  ): void {
    const [database, path] = [this.#options.catalog.get(id), this.#pathOf({ id, fileIndex })];
    this.#options.files.close(id);
    setAside(path);
    removeLeftWal(path);
    moveDurably(from, path);
    this.end(id);
    if (fileIndex > this.#options.catalog.position.appliedIndex) this.#endAt(id, fileIndex);
    else if (database !== undefined) {
      // This node may have skipped a load.
      const isLoaded = database.isLoaded || fileIndex !== database.fileIndex;
      this.#options.record("loaded", {
        ...database,
        fileIndex,
        isLoaded,
        outage: undefined,
      });
    }
    for (const each of [path, ...database ? [this.#pathOf(database)] : []]) removeSetAside(each);
  }

  #endAt(id: number, index: number): void {
    const database = this.#options.catalog.get(id);
    this.#ends.set(id, index);
    if (database !== undefined) {
      this.begin(database, database.outage?.cause ?? MISSING_FILE);
    }
  }

  #pathOf(database: Pick<CatalogDatabase, "id" | "fileIndex">): string {
    return databaseFile(this.#options.folder, database).path;
  }
}
