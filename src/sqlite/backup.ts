/**
 * Copies whole databases page by page with SQLite's backup API (online copies, Q15).
 * A point-in-time copy needs a dedicated source connection inside a read transaction. Without one,
 * every concurrent write restarts the copy.
 */
import { assert } from "../base/errors/assert.ts";
import type { Connection } from "./connection.ts";
import { ResultCode } from "./errors.ts";
import { MAIN_SCHEMA, type Symbols } from "./library.ts";

/** `more`: call again. `busy`: a lock prevented copying; wait and call again. */
export type BackupStep = "more" | "done" | "busy";

/** A copy in progress. The target is locked until `finish` and must not be used meanwhile. */
export class Backup implements Disposable {
  readonly #target: Connection;
  readonly #symbols: Symbols;
  /** Null once finished. */
  #pointer: Deno.PointerValue;

  /** @throws {SqliteError} if the target is in use or is the same as the source. */
  constructor(options: { readonly source: Connection; readonly target: Connection }) {
    const { source, target } = options;
    this.#target = target;
    this.#symbols = target.library.symbols;
    this.#pointer = this.#symbols.sqlite3_backup_init(
      target.pointer,
      MAIN_SCHEMA,
      source.pointer,
      MAIN_SCHEMA,
    );
    if (this.#pointer !== null) return;
    throw target.lastError(this.#symbols.sqlite3_extended_errcode(target.pointer));
  }

  /** Copies up to `pageCount` pages, or all if negative. @throws {SqliteError} except for BUSY. */
  step(pageCount: number): BackupStep {
    assert(this.#pointer !== null, "Backup: used after finish");
    const code = this.#symbols.sqlite3_backup_step(this.#pointer, pageCount);
    const primary = code & 0xff;
    if (code === ResultCode.DONE) return "done";
    if (primary === ResultCode.BUSY || primary === ResultCode.LOCKED) return "busy";
    // SQLite sets the target's error message only when the backup is finished.
    if (code !== ResultCode.OK) this.finish();
    this.#target.check(code);
    return "more";
  }

  /** Ends the copy. Before `done`, this leaves the target unchanged. Idempotent. */
  finish(): void {
    if (this.#pointer === null) return;
    this.#symbols.sqlite3_backup_finish(this.#pointer);
    this.#pointer = null;
  }

  [Symbol.dispose](): void {
    this.finish();
  }
}
