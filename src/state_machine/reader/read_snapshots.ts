/**
 * The snapshots of read transactions (F2) on one live file. They are spread over a few threads
 * (snapshot_worker.ts), which are started on demand, so that a long query delays few others.
 */
import { runInBackground } from "../../base/background.ts";
import { OperatingError } from "../../base/errors.ts";
import { requestFailure } from "../../base/internal_errors.ts";
import type { ReadSnapshot, SnapshotAnswer, SnapshotQuery } from "../../node/ports.ts";
import type { Clock } from "../../os/clock.ts";
import { WorkerThread } from "../../os/deno_worker_thread.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import {
  READ_GATE_MS_MAX,
  SNAPSHOT_THREAD_BUSY_MS,
  SNAPSHOT_THREADS_MAX,
  SNAPSHOTS_MAX,
  WAL_GATE_RETRY_MS,
} from "../limits.ts";
import type { ReadGate } from "./read_gate.ts";
import type { SnapshotService } from "./snapshot_worker.ts";

export interface ReadSnapshotsOptions {
  readonly location: LibraryLocation;
  readonly path: string;
  readonly gate: ReadGate;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
}

class SnapshotThread extends WorkerThread<SnapshotService> {
  readonly #clock: Clock;
  /** When the oldest unanswered query started. Infinity while the thread itself starts. */
  #sinceMs = Infinity;

  constructor({ location: library, path, clock, onFatal }: ReadSnapshotsOptions) {
    super(new URL("./snapshot_worker.ts", import.meta.url), { onFatal });
    this.#clock = clock;
    runInBackground(this.call("open", { library, path }).then(this.#onProgress), onFatal);
  }

  get isBlocked(): boolean {
    return this.pendingCount > 0 &&
      this.#clock.monotonicMs() - this.#sinceMs >= SNAPSHOT_THREAD_BUSY_MS;
  }

  query(call: Parameters<SnapshotService["query"]>[0]): Promise<SnapshotAnswer> {
    if (this.pendingCount === 0) this.#onProgress();
    return this.call("query", call).finally(this.#onProgress);
  }

  async close(): Promise<void> {
    await this.call("close", undefined);
    this[Symbol.dispose]();
  }

  readonly #onProgress = (): void => {
    this.#sinceMs = this.#clock.monotonicMs();
  };
}

class Snapshot implements ReadSnapshot {
  readonly #id: number;
  readonly #thread: SnapshotThread;
  readonly #onEnd: () => void;
  readonly #stop = new SharedArrayBuffer(4);
  #endReason: string | undefined;

  constructor(id: number, thread: SnapshotThread, onEnd: () => void) {
    this.#id = id;
    this.#thread = thread;
    this.#onEnd = onEnd;
  }

  async query(query: SnapshotQuery): Promise<SnapshotAnswer> {
    this.#assertOpen();
    try {
      return await this.#thread.query({ id: this.#id, query, stop: this.#stop });
    } catch (error) {
      const failure = requestFailure(error);
      this.#assertOpen();
      throw failure;
    }
  }

  close(reason = "the read transaction has ended"): void {
    if (this.#endReason !== undefined) return;
    this.#endReason = reason;
    Atomics.store(new Int32Array(this.#stop), 0, 1);
    this.#thread.notify("release", this.#id);
    this.#onEnd();
  }

  #assertOpen(): void {
    if (this.#endReason !== undefined) throw new OperatingError("conflict", this.#endReason);
  }
}

const REPLACED = "this node's database file was replaced";

/** One per live file. */
export class ReadSnapshots {
  readonly #options: ReadSnapshotsOptions;
  readonly #threads: SnapshotThread[] = [];
  readonly #open = new Set<Snapshot>();
  #lastId = 0;
  #isClosed = false;

  constructor(options: ReadSnapshotsOptions) {
    this.#options = options;
  }

  /** @see QueryPort.openSnapshot */
  async open(): Promise<ReadSnapshot> {
    const { gate, clock } = this.#options;
    // Wait here and not on the thread, which must serve the snapshots that keep the gate closed.
    const untilMs = clock.monotonicMs() + READ_GATE_MS_MAX;
    while (gate.isClosed && clock.monotonicMs() < untilMs) await clock.sleep(WAL_GATE_RETRY_MS);
    if (this.#isClosed) throw new OperatingError("conflict", REPLACED);
    if (this.#open.size >= SNAPSHOTS_MAX) {
      const message = `Too many read transactions: ${SNAPSHOTS_MAX} are open on this node`;
      throw new OperatingError("overloaded", message);
    }
    const snapshot: Snapshot = new Snapshot(++this.#lastId, this.#thread(), () => {
      this.#open.delete(snapshot);
      gate.setSnapshotCount(this.#open.size);
    });
    this.#open.add(snapshot);
    gate.setSnapshotCount(this.#open.size);
    return snapshot;
  }

  /** Ends all snapshots, because they keep the WAL from being truncated. */
  interrupt(): void {
    for (const snapshot of this.#open) snapshot.close("it held up the write-ahead log");
  }

  async close(): Promise<void> {
    this.#isClosed = true;
    for (const snapshot of this.#open) snapshot.close(REPLACED);
    await Promise.all(this.#threads.splice(0).map((thread) => thread.close()));
  }

  #thread(): SnapshotThread {
    const threads = this.#threads;
    const known = threads.find(({ isBlocked }) => !isBlocked) ??
      (threads.length < SNAPSHOT_THREADS_MAX ? undefined : threads[this.#lastId % threads.length]);
    if (known !== undefined) return known;
    const started = new SnapshotThread(this.#options);
    threads.push(started);
    return started;
  }
}
