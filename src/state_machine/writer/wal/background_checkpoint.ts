/** Runs a checkpoint on Deno's thread pool, with a connection of its own, while the writer goes on. */
import { assert, assertDefined } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { ResultCode } from "../../../sqlite/errors.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { BUSY_TIMEOUT_MS } from "../../shared/limits.ts";
import type { FileWriterOptions } from "../file_writer.ts";

const RUNNING = -1;

/** The library must satisfy `hasPageCounts`. */
export class BackgroundCheckpoint implements Disposable {
  readonly #connection: Connection;
  /**
   * The checkpoint's result code, or RUNNING. It is polled, because the writer may not return to
   * its event loop for a long time.
   */
  readonly #code = new Int32Array(new ArrayBuffer(4)).fill(RUNNING);

  /** Starts the checkpoint. */
  constructor(options: Pick<FileWriterOptions, "library" | "path" | "synchronous">) {
    const { library, path, synchronous } = options;
    const connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
    this.#connection = connection;
    setSwitches(connection, { noCheckpointOnClose: true });
    connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
    connection.exec(`PRAGMA synchronous=${synchronous}; PRAGMA schema_version`);
    const call = assertDefined(library.symbols.dust_checkpoint ?? undefined, "No dust_checkpoint");
    runInBackground(call(connection.pointer, this.#code), reportError);
  }

  get isRunning(): boolean {
    return Atomics.load(this.#code, 0) === RUNNING;
  }

  /**
   * Call once the checkpoint has finished.
   * @throws {SqliteError} if it failed for any reason but a lock.
   */
  [Symbol.dispose](): void {
    assert(!this.isRunning, "BackgroundCheckpoint: still running");
    using connection = this.#connection;
    const code = Atomics.load(this.#code, 0);
    if ((code & 0xff) !== ResultCode.BUSY) connection.check(code);
  }
}
