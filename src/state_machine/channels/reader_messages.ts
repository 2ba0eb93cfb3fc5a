/**
 * Messages and shared memory between the main thread and a reader thread.
 *
 * Queries are sent in batches, as flat lists, because a message costs more than a point read. The
 * results of a batch return together, as one string and a table of lengths. Rare cases have their
 * own messages: requests that fail as a whole, requests that turn out to be writes, and large
 * results, which are sent in chunks.
 */
import { OperatingError } from "../../base/errors/errors.ts";
import type { PackedError } from "../../base/errors/packed_error.ts";
import type { BodyText, ParsedRequest } from "../../command/request.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import type { DatabaseFile } from "../shared/files/catalog_paths.ts";
import type { ConnectionBudget } from "../shared/connections/connection_budget.ts";
import type { FileDamage } from "../shared/files/file_damage.ts";
import { STREAM_CHUNK_BYTES } from "../shared/limits.ts";

/** Cells of the shared memory, one Int32 each. */
export const CELL = {
  /** Ticket of the running query, 0 for none (for stale interrupts, Q12). Written by the reader. */
  current: 0,
  /** Ticket of the query to stop, and the reason (`STOP`). Written by the main thread. */
  stopped: 1,
  stopReason: 2,
  /** Flow control credits of a stream (`creditsOf`). The main thread adds, the reader spends. */
  credits: 3,
} as const;
export const CELL_COUNT = 4;

/** The credits that a chunk costs. Long column names can make one chunk several megabytes. */
export function creditsOf(pieceBytes: number): number {
  return Math.max(1, Math.floor(pieceBytes / STREAM_CHUNK_BYTES));
}

/** The error for a query that timed out before it started. */
export function deadlineExceeded(): OperatingError {
  return new OperatingError("timeout", "context deadline exceeded");
}

/** Reasons to stop a query. */
export const STOP = { timeout: 1, canceled: 2, blocksCheckpoint: 3 } as const;

/** Bits of a query's flags. The result format occupies the higher bits. */
export const QUERY_FLAG = {
  isSql: 1,
  transaction: 2,
  unified: 4,
  encode: 8,
  rows: 16,
  changes: 32,
} as const;
export const FORMAT_SHIFT = 8;

/** The elements of one query in the flat list. A body of bytes is transferred. */
export type QueryFields = readonly [
  ticket: number,
  flags: number,
  timeoutMs: number,
  snapshot: number,
  file: DatabaseFile | undefined,
  body: BodyText | ParsedRequest,
];
export const QUERY_FIELDS = 6;

export interface ReaderService {
  /** @returns the address of its connection, for `interruptConnection`. Valid until `close`. */
  open(request: {
    readonly library: LibraryLocation;
    readonly path: string;
    readonly cells: SharedArrayBuffer;
    readonly gate: SharedArrayBuffer;
    readonly budget: ConnectionBudget;
    /** The counters of /debug/vars (telemetry/statement_counters.ts). */
    readonly counters: SharedArrayBuffer;
  }): bigint;
  run(list: readonly QueryFields[number][]): void;
  /** Closes the connections to a database that was dropped. */
  forget(database: number): void;
  /** Ends the snapshot that the first query with this number has taken. */
  release(snapshot: number): void;
  close(_: undefined): void;
}

export interface ReaderResults {
  readonly tickets: readonly number[];
  readonly lengths: readonly number[];
  /** For each query, the applied index that it saw. */
  readonly indexes: readonly number[];
  readonly text: string;
  /** Duration of the whole batch in milliseconds; undefined if the batch is not finished. */
  readonly batchMs: number | undefined;
}

export interface ResultPiece {
  readonly ticket: number;
  readonly bytes: Uint8Array<ArrayBuffer>;
  readonly index: number;
  readonly isLast: boolean;
}

/** What a reader reports while it runs a batch. */
export interface ReaderListener {
  onResults(results: ReaderResults): void;
  onPiece(piece: ResultPiece): void;
  /** A statement has failed. Precedes the end of its query's results. */
  onError(error: { readonly ticket: number; readonly message: string }): void;
  onFailure(failure: { readonly ticket: number; readonly error: PackedError }): void;
  /** Precedes the failure of the query that has met it. */
  onDamage(damage: FileDamage): void;
  /** `payload` is empty when there is nothing to run. */
  onWrite(write: { readonly ticket: number; readonly payload: Uint8Array<ArrayBuffer> }): void;
  /** The whole result of a read transaction's query, if it is too large for `onResults`. */
  onRecords(
    result: {
      readonly ticket: number;
      readonly records: Uint8Array<ArrayBuffer>;
      readonly index: number;
    },
  ): void;
}
