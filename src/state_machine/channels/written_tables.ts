/**
 * Collects the tables that entries may have written, so that live queries on other tables need not
 * run again. It may name more tables than were written, and is no part of the replicated state.
 */
import type { WrittenTables } from "../../node/ports/named_databases.ts";

export class WrittenTableSet {
  readonly #names = new Set<string>();
  #hasSchema = false;

  add(names: Iterable<string>): void {
    if (this.#hasSchema) return;
    for (const name of names) this.#names.add(name);
  }

  addSchema(): void {
    this.#hasSchema = true;
  }

  /** Returns what was added since the last call. */
  take(): WrittenTables {
    const written = this.#hasSchema ? "schema" : [...this.#names];
    this.#names.clear();
    this.#hasSchema = false;
    return written;
  }
}
