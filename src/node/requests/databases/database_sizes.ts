/** Measures named databases on request, so that their writes need not. */
import { assert } from "../../../base/errors/assert.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { NamedDatabase } from "../../ports/named_databases.ts";
import type { ReadersPort } from "../../ports/queries.ts";

/** Clients' queries wait behind at most so many. */
const AT_ONCE = 8;

export class DatabaseSizes {
  /** A load, a repair or a new state replaces the key. */
  readonly #known = new WeakMap<
    NamedDatabase,
    { readonly lastIndex: number; readonly sizeBytes: number }
  >();

  /** @see DatabasesPort.sizes */
  async measure(
    databases: readonly NamedDatabase[],
    readers: ReadersPort,
  ): Promise<ReadonlyMap<number, number | OperatingError>> {
    const [sizes, left] = [new Map<number, number | OperatingError>(), databases.values()];
    await Promise.all(Array.from({ length: AT_ONCE }, async () => {
      for (const database of left) sizes.set(database.id, await this.#sizeOf(database, readers));
    }));
    return sizes;
  }

  async #sizeOf(database: NamedDatabase, readers: ReadersPort): Promise<number | OperatingError> {
    const [{ id, lastIndex }, known] = [database, this.#known.get(database)];
    if (known?.lastIndex === lastIndex) return known.sizeBytes;
    try {
      const outcome = await readers.changes({ kind: "size", database: id });
      assert(outcome.kind === "answer", "DatabaseSizes: no answer");
      const sizeBytes = Number(outcome.results);
      this.#known.set(database, { lastIndex, sizeBytes });
      return sizeBytes;
    } catch (error) {
      if (error instanceof OperatingError) return error;
      throw error;
    }
  }
}
