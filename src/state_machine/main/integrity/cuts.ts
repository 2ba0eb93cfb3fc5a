/**
 * The main thread's part in a cut: all databases as of one entry (D10), for a transfer or a check. A batch
 * waits until the cut's thread (cut_reader.ts) has begun to read each file that it writes.
 */
import { decodeCommand } from "../../../command/command_decoder.ts";
import { KIND, kindByteOf } from "../../../command/command_format.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { LogEntry } from "../../../node/ports/log.ts";
import type { ReusedThread } from "../../../base/os/deno_reused_thread.ts";
import type { WorkerThread } from "../../../base/os/deno_worker_thread.ts";
import type { CutJob, CutService, FinishedCut } from "../../jobs/cut/cut_reader.ts";

/** The cuts in progress. */
export class Cuts {
  readonly running = new Set<Pick<Cut<CutJob, unknown>, "pin">>();

  /** Makes the writes to one database wait, as for a cut, until `copied` resolves. */
  async holdWrites(id: number, copied: Promise<void>): Promise<void> {
    const hold = { pin: (ids: readonly number[]) => ids.includes(id) ? copied : Promise.resolve() };
    this.running.add(hold);
    await copied.finally(() => this.running.delete(hold));
  }

  async pin(entries: readonly LogEntry[]): Promise<void> {
    const ids = entries.filter(({ kind }) => kind === "normal").map(({ payload }) =>
      touchedDatabase(payload)
    );
    for (const cut of this.running) await cut.pin(ids);
  }
}

/** A drop deletes the file, which an open connection can still read. */
function touchedDatabase(payload: Uint8Array): number {
  const command = kindByteOf(payload) === KIND.dropDatabase ? decodeCommand(payload) : undefined;
  return command?.kind === "drop_database" ? command.id : databaseOf(payload);
}

/** Has a thread to itself. */
export class Cut<Job extends CutJob, Result> implements AsyncDisposable {
  readonly #cuts: Cuts;
  readonly #threads: ReusedThread<CutService<Job, Result>>;
  readonly #thread: WorkerThread<CutService<Job, Result>>;
  #unpinned = new Set<number>();
  #failure: { readonly error: unknown } | undefined;

  constructor(threads: ReusedThread<CutService<Job, Result>>, cuts: Cuts) {
    this.#cuts = cuts;
    this.#threads = threads;
    this.#thread = threads.begin();
  }

  /** Spares the writes the time that a thread takes to start. */
  untilStarted(): Promise<void> {
    return this.#thread.call("pin", []);
  }

  /** The job's entry must be the last that was sent to the writer. */
  async begin(job: Job): Promise<void> {
    this.#unpinned = new Set(job.files.map(({ id }) => id));
    this.#cuts.running.add(this);
    await this.#thread.call("beginCut", job);
    // A snapshot writes it too.
    await this.pin([DEFAULT_DATABASE]);
  }

  /** A failure ends the cut, and does not concern the write. */
  async pin(ids: readonly number[]): Promise<void> {
    const first = ids.filter((id) => this.#unpinned.delete(id));
    if (first.length > 0) await this.#thread.call("pin", first).catch((error) => this.abort(error));
  }

  abort(error: unknown): void {
    this.#failure ??= { error };
    this.#unpinned.clear();
  }

  async finish(): Promise<FinishedCut<Result>> {
    while (this.#failure === undefined && !await this.#thread.call("stepCut", undefined));
    this.#cuts.running.delete(this);
    if (this.#failure !== undefined) throw this.#failure.error;
    return await this.#thread.call("finishCut", undefined);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#cuts.running.delete(this);
    await this.#threads.finish(this.#thread, (thread) => thread.call("endCut", undefined));
  }
}
