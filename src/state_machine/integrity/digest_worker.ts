/**
 * Entry point of the digest thread for the consistency check (V1). It reads the database as of one
 * entry, in a read transaction that begins before the next entry is applied, while the writer
 * continues.
 *
 * The digest is computed in slices with a pause after each. Between slices the thread cancels it if
 * a newer digest is requested, or if the WAL has reached its size limit (D3) and the writer is
 * waiting for readers to finish. Afterwards the thread itself checkpoints the WAL that has
 * accumulated, which would stall the writer for seconds.
 */
import { assert } from "../../base/assert.ts";
import { serveThread } from "../../os/deno_worker_thread.ts";
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { checkpoint, setAutomaticCheckpoint } from "../../sqlite/wal.ts";
import {
  BUSY_TIMEOUT_MS,
  DIGEST_PAUSE_FACTOR,
  DIGEST_SLICE_BYTES,
  READER_CACHE_KIB,
  WAL_CHECKPOINT_PAGES,
  WAL_GATE_BYTES,
} from "../limits.ts";
import { ReadGate } from "../reader/read_gate.ts";
import { asFatal } from "../thread_errors.ts";
import { digestState } from "./state_digest.ts";
import { WantedDigest } from "./wanted_digest.ts";

const STATE = "SELECT applied_index, result_chain FROM sqlite_dust_state";

/**
 * Maximum number of checkpoint passes. Each copies what the writer added during the previous one.
 */
const CHECKPOINT_PASSES_MAX = 4;

/** What the main thread is told while `compare` runs. */
export interface DigestListener {
  /** The state is fixed, or the digest was canceled before. Apply may go on. */
  onPinned(index: number): void;
  onDigest(result: {
    readonly index: number;
    /** Undefined if it was canceled. */
    readonly digest: ReturnType<typeof computeDigest>;
    /** Whether the thread now checkpoints the grown WAL. */
    readonly isCheckpointing: boolean;
  }): void;
}

interface Opened {
  readonly connection: Connection;
  readonly path: string;
  readonly gate: ReadGate;
  readonly wanted: WantedDigest;
}

let opened: Opened | undefined;

function open(request: {
  readonly library: LibraryLocation;
  readonly path: string;
  /** Shared memory of the read gate (reader/read_gate.ts). */
  readonly gate: SharedArrayBuffer;
  /** The memory of a `WantedDigest`. */
  readonly wanted: SharedArrayBuffer;
}): void {
  const { path } = request;
  // Keep SQLite's default `synchronous`, whatever the writer uses: a checkpoint without fsync could
  // leave the file torn.
  const connection = Connection.open(openLibrary(request.library), {
    path,
    mode: "readwrite",
    noFollow: true,
  });
  setAutomaticCheckpoint(connection, 0);
  setSwitches(connection, { noCheckpointOnClose: true });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  connection.exec(`PRAGMA cache_size=-${READER_CACHE_KIB}; PRAGMA temp_store=MEMORY`);
  opened = {
    connection,
    path,
    gate: new ReadGate(request.gate),
    wanted: new WantedDigest(request.wanted),
  };
}

/** Digests the state at `index`, the last applied entry. Apply pauses until `onPinned`. */
function compare(index: number): void {
  assert(opened !== undefined, "digest_worker: not open");
  const { connection, gate, path } = opened;
  gate.setDigesting({ isDigesting: true });
  let isPinned = false;
  let digest: ReturnType<typeof computeDigest>;
  try {
    digest = computeDigest(opened, index, () => {
      isPinned = true;
      main.notify("onPinned", index);
    });
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    digest = failed(error);
  } finally {
    if (!connection.isAutocommit) connection.exec("ROLLBACK");
  }
  if (!isPinned) main.notify("onPinned", index);
  const isCheckpointing = fileBytes(`${path}-wal`) >= WAL_GATE_BYTES;
  main.notify("onDigest", { index, digest, isCheckpointing });
  if (isCheckpointing) checkpointWal(opened);
  gate.setDigesting({ isDigesting: false });
}

/**
 * Checkpoints the WAL except for what the writer adds meanwhile. Frames that a full disk or a
 * reader holds back are left to the writer.
 */
function checkpointWal({ connection, wanted }: Opened): void {
  for (let pass = 0; pass < CHECKPOINT_PASSES_MAX; pass++) {
    if (wanted.isStopped) return;
    try {
      const { logFrameCount, checkpointedFrameCount } = checkpoint(connection, "passive");
      if (logFrameCount - checkpointedFrameCount < WAL_CHECKPOINT_PAGES) return;
    } catch (error) {
      if (!(error instanceof SqliteError && error.class === "full")) throw error;
      return;
    }
  }
}

function computeDigest(
  { connection, gate, wanted }: Opened,
  index: number,
  onPinned: () => void,
): { readonly resultChain: string; readonly content: string } | undefined {
  const shouldCancel = (): boolean => gate.isClosed || !wanted.is(index);
  if (shouldCancel()) return undefined;
  connection.exec("BEGIN");
  const [[appliedIndex, resultChain] = []] = connection.query(STATE);
  assert(appliedIndex === index, "digest_worker: the state is not at the requested index");
  onPinned();
  const slices = digestState(connection, { sliceBytes: DIGEST_SLICE_BYTES });
  for (;;) {
    const startMs = performance.now();
    const slice = slices.next();
    if (slice.done === true) return { resultChain: String(resultChain), content: slice.value };
    if (shouldCancel()) break;
    const pauseMs = (performance.now() - startMs) * DIGEST_PAUSE_FACTOR;
    wanted.pause(index, pauseMs);
  }
  slices.return("");
  return undefined;
}

/**
 * An unreadable file gets a unique digest, so that it matches no replica, even an unreadable one.
 */
function failed(error: SqliteError): ReturnType<typeof computeDigest> {
  if (!error.isUnreadable) return undefined;
  return { resultChain: "", content: `unreadable ${crypto.randomUUID()}: ${error.message}` };
}

const service = { open, compare, close: (_: undefined): void => opened?.connection.close() };
export type DigestService = typeof service;

const main = serveThread<DigestListener>({ service, explain: asFatal });
