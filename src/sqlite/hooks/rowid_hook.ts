/** Replaces the rowids that SQLite chooses for new rows on this thread (build/rowid_hook.c). */
import type { Connection } from "../connection.ts";

const CALLBACK = { parameters: ["u32", "f64", "f64"], result: "f64" } as const;

export class RowidHook {
  /** Whether the hook has chosen the rowid of another row since `during` began. */
  hasCollided = false;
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
      if (table === 0) {
        this.hasCollided = true;
        return rowid;
      }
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
    this.hasCollided = false;
    this.#set?.(this.#callback.pointer);
    try {
      return work();
    } finally {
      this.#set?.(null);
    }
  }
}
