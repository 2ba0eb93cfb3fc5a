/**
 * The snapshots of read transactions (F2) on one live file. Each is a connection on a reader thread,
 * whose SQLite read transaction stays open between its queries.
 */
import { OperatingError } from "../../base/errors.ts";
import type { QueryOutcome, ReadSnapshot, SnapshotQuery } from "../../node/ports.ts";
import type { Clock } from "../../os/clock.ts";
import { READ_GATE_MS_MAX, SNAPSHOTS_MAX, WAL_GATE_RETRY_MS } from "../limits.ts";
import type { ReadGate } from "./read_gate.ts";
import type { ReaderPool } from "./reader_pool.ts";
import type { ReaderThread } from "./reader_thread.ts";

export interface ReadSnapshotsOptions {
  readonly pool: ReaderPool;
  readonly gate: ReadGate;
  readonly clock: Clock;
}

class Snapshot implements ReadSnapshot {
  readonly #id: number;
  readonly #pool: ReaderPool;
  readonly #holder: ReaderThread;
  readonly #onEnd: () => void;
  #endReason: string | undefined;

  constructor(id: number, pool: ReaderPool, onEnd: () => void) {
    this.#id = id;
    this.#pool = pool;
    this.#holder = pool.chooseHolder();
    this.#onEnd = onEnd;
  }

  async query(query: SnapshotQuery): Promise<QueryOutcome> {
    this.#assertOpen();
    try {
      return await this.#pool.querySnapshot(query, { snapshot: this.#id, holder: this.#holder });
    } catch (error) {
      this.#assertOpen();
      throw error;
    }
  }

  close(reason = "the read transaction has ended"): void {
    if (this.#endReason !== undefined) return;
    this.#endReason = reason;
    this.#pool.releaseSnapshot(this.#id, this.#holder);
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
  readonly #open = new Set<Snapshot>();
  #lastId = 0;
  #isClosed = false;

  constructor(options: ReadSnapshotsOptions) {
    this.#options = options;
  }

  /** @see ReadersPort.openSnapshot */
  async open(): Promise<ReadSnapshot> {
    const { pool, gate, clock } = this.#options;
    // Wait here and not on the thread, which must serve the snapshots that keep the gate closed.
    const untilMs = clock.monotonicMs() + READ_GATE_MS_MAX;
    while (gate.isClosed && clock.monotonicMs() < untilMs) await clock.sleep(WAL_GATE_RETRY_MS);
    if (this.#isClosed) throw new OperatingError("conflict", REPLACED);
    if (this.#open.size >= SNAPSHOTS_MAX) {
      const message = `Too many read transactions: ${SNAPSHOTS_MAX} are open on this node`;
      throw new OperatingError("overloaded", message);
    }
    const snapshot: Snapshot = new Snapshot(++this.#lastId, pool, () => {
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

  close(): void {
    this.#isClosed = true;
    for (const snapshot of this.#open) snapshot.close(REPLACED);
  }
}
