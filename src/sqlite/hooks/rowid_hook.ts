/** Replaces the rowids that SQLite chooses for new rows on this thread (build/rowid_hook.c). */
import type { Connection } from "../connection.ts";

const CALLBACK = { parameters: ["u32", "f64", "f64"], result: "f64" } as const;

/** The error of an insert for which the hook has chosen the rowid of another row. */
export const ROWID_TAKEN_MESSAGE = "another write has taken the rowid";

export class RowidHook {
  readonly #set: ((hook: Deno.PointerValue) => void) | null;
  readonly #callback: Deno.UnsafeCallback<typeof CALLBACK>;

  /**
   * `choose` gets a hash of the table's name, the rowid that SQLite would take, and the highest rowid
   * that the current footprint (footprint.ts) has written there.
   */
  constructor(
    connection: Connection,
    choose: (table: number, rowid: number, writtenMax: number) => number,
  ) {
    this.#set = connection.library.symbols.dust_rowid_hook;
    this.#callback = new Deno.UnsafeCallback(CALLBACK, (table, rowid, writtenMax) => {
      try {
        return choose(table, rowid, writtenMax);
      } catch (error) {
        connection.reportCallbackFailure(error);
        return rowid;
      }
    });
    connection.onClose(() => this.#callback.close());
  }

  /** False for a library other than the pinned one. */
  get isAvailable(): boolean {
    return this.#set !== null;
  }

  during<Result>(work: () => Result): Result {
    this.#set?.(this.#callback.pointer);
    try {
      return work();
    } finally {
      this.#set?.(null);
    }
  }
}
