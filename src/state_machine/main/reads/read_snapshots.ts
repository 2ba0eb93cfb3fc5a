/**
 * The snapshots of read transactions (F2). Each is a connection on a reader thread,
 * whose SQLite read transaction stays open between its queries.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { QueryOutcome, ReadSnapshot, SnapshotQuery } from "../../../node/ports/queries.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import { READ_GATE_MS_MAX, SNAPSHOTS_MAX, WAL_GATE_RETRY_MS } from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import type { ReaderPool } from "./reader_pool.ts";
import type { ReaderThread } from "./reader_thread.ts";

export interface ReadSnapshotsOptions {
  readonly pool: ReaderPool;
  readonly gate: ReadGate;
  readonly clock: Clock;
}

class Snapshot implements ReadSnapshot {
  readonly #id: number;
  readonly file: DatabaseFile | undefined;
  readonly #pool: ReaderPool;
  readonly #holder: ReaderThread;
  readonly #onEnd: () => void;
  #endReason: string | undefined;

  constructor(
    { id, file }: { id: number; file: DatabaseFile | undefined },
    pool: ReaderPool,
    onEnd: () => void,
  ) {
    this.file = file;
    this.#id = id;
    this.#pool = pool;
    this.#holder = pool.chooseHolder();
    this.#onEnd = onEnd;
  }

  async query(query: SnapshotQuery): Promise<QueryOutcome> {
    this.#assertOpen();
    try {
      return await this.#pool.querySnapshot(query, {
        snapshot: this.#id,
        holder: this.#holder,
        file: this.file,
      });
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
  async open(file?: DatabaseFile): Promise<ReadSnapshot> {
    const { pool, clock } = this.#options;
    const gate = new ReadGate(this.#options.gate.memory, file?.id);
    // Wait here and not on the thread, which must serve the snapshots that keep the gate closed.
    const untilMs = clock.monotonicMs() + READ_GATE_MS_MAX;
    while (gate.isClosed && clock.monotonicMs() < untilMs) await clock.sleep(WAL_GATE_RETRY_MS);
    if (this.#isClosed) throw new OperatingError("conflict", REPLACED);
    if (this.#open.size >= SNAPSHOTS_MAX) {
      const message = `Too many read transactions: ${SNAPSHOTS_MAX} are open on this node`;
      throw new OperatingError("overloaded", message);
    }
    const snapshot: Snapshot = new Snapshot({ id: ++this.#lastId, file }, pool, () => {
      this.#open.delete(snapshot);
      gate.countSnapshots(-1);
    });
    this.#open.add(snapshot);
    gate.countSnapshots(1);
    return snapshot;
  }

  /** Ends the snapshots of one database. */
  end(database: number, reason: string): void {
    for (const snapshot of this.#open) {
      if ((snapshot.file?.id ?? DEFAULT_DATABASE) === database) snapshot.close(reason);
    }
  }

  close(): void {
    this.#isClosed = true;
    for (const snapshot of this.#open) snapshot.close(REPLACED);
  }
}
