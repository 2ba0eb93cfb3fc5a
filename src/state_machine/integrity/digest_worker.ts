/**
 * The digest thread's entry point (rule V1): reads the state as it is behind one entry, in a transaction that
 * begins before the next entry is applied, while the writer goes on.
 *
 * It gives way: to a newer comparison, and to the writer whose `-wal` has grown past what there is room for and who
 * waits for readers to end (rule D3). It looks for both between two slices, and rests after each. What has gathered
 * in the `-wal` meanwhile it takes to the database itself: the writer would stand still for seconds.
 */
import { assert, unreachable } from "../../base/assert.ts";
import { fileBytes } from "../../os/files/deno_disk_space.ts";
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { openLibrary } from "../../sqlite/library_location.ts";
import { setSwitches } from "../../sqlite/settings.ts";
import { checkpoint, setAutomaticCheckpoint } from "../../sqlite/wal.ts";
import { cellOf, type DigestReply, type DigestRequest, STOPPED } from "./digest_messages.ts";
import { fatalReply } from "../fatal_reply.ts";
import {
  BUSY_TIMEOUT_MS,
  DIGEST_REST_FACTOR,
  DIGEST_SLICE_BYTES,
  READER_CACHE_KIB,
  WAL_CHECKPOINT_PAGES,
  WAL_GATE_BYTES,
} from "../limits.ts";
import { ReadGate } from "../reader/read_gate.ts";
import { digestState } from "./state_digest.ts";

const STATE = "SELECT applied_index, result_chain FROM sqlite_dust_state";

/** Each takes what the writer has added during the one before. */
const EMPTYING_PASSES_MAX = 4;

interface Opened {
  readonly connection: Connection;
  readonly path: string;
  readonly gate: ReadGate;
  readonly wanted: Int32Array<SharedArrayBuffer>;
}

let opened: Opened | undefined;

function reply(message: DigestReply): void {
  self.postMessage(message);
}

function handle(request: DigestRequest): void {
  switch (request.kind) {
    case "open":
      return open(request);
    case "pin":
      return compare(request.index);
    case "close":
      opened?.connection.close();
      opened = undefined;
      return reply({ kind: "closed" });
    default:
      return unreachable(request);
  }
}

function open(request: DigestRequest & { readonly kind: "open" }): void {
  const { path } = request;
  // Synced as SQLite does it by default, whatever the writer does: a checkpoint that is not could tear the file.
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
    wanted: new Int32Array(request.wanted),
  };
}

function compare(index: number): void {
  assert(opened !== undefined, "digest_worker: not open");
  const { connection, gate, path } = opened;
  gate.setDigesting({ isDigesting: true });
  let isPinned = false;
  let digest: (DigestReply & { readonly kind: "digested" })["digest"];
  try {
    digest = take(opened, index, () => {
      isPinned = true;
      reply({ kind: "pinned", index });
    });
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    digest = failed(error);
  } finally {
    if (!connection.isAutocommit) connection.exec("ROLLBACK");
  }
  if (!isPinned) reply({ kind: "pinned", index });
  const isEmptying = fileBytes(`${path}-wal`) >= WAL_GATE_BYTES;
  reply({ kind: "digested", index, digest, isEmptying });
  if (isEmptying) {
    emptyWal(opened);
    reply({ kind: "emptied" });
  }
  gate.setDigesting({ isDigesting: false });
}

/** All but what the writer adds meanwhile. What a full disk or a reader keeps from it is left to the writer. */
function emptyWal({ connection, wanted }: Opened): void {
  for (let pass = 0; pass < EMPTYING_PASSES_MAX; pass++) {
    if (Atomics.load(wanted, 0) === STOPPED) return;
    try {
      const { logFrameCount, checkpointedFrameCount } = checkpoint(connection, "passive");
      if (logFrameCount - checkpointedFrameCount < WAL_CHECKPOINT_PAGES) return;
    } catch (error) {
      if (!(error instanceof SqliteError && error.class === "full")) throw error;
      return;
    }
  }
}

function take(
  { connection, gate, wanted }: Opened,
  index: number,
  onPinned: () => void,
): { readonly resultChain: string; readonly content: string } | undefined {
  const isInTheWay = (): boolean => gate.isClosed || Atomics.load(wanted, 0) !== cellOf(index);
  if (isInTheWay()) return undefined;
  connection.exec("BEGIN");
  const [[appliedIndex, resultChain] = []] = connection.query(STATE);
  assert(appliedIndex === index, "digest_worker: the state is not that behind the entry");
  onPinned();
  const slices = digestState(connection, { sliceBytes: DIGEST_SLICE_BYTES });
  for (;;) {
    const startMs = performance.now();
    const slice = slices.next();
    if (slice.done === true) return { resultChain: String(resultChain), content: slice.value };
    if (isInTheWay()) break;
    const restMs = (performance.now() - startMs) * DIGEST_REST_FACTOR;
    Atomics.wait(wanted, 0, cellOf(index), restMs);
  }
  slices.return("");
  return undefined;
}

/** A file that cannot be read is a state that differs from all others, also from another such one. */
function failed(error: SqliteError): ReturnType<typeof take> {
  if (!error.isUnreadable) return undefined;
  return { resultChain: "", content: `unreadable ${crypto.randomUUID()}: ${error.message}` };
}

self.onmessage = (event: MessageEvent<DigestRequest>) => {
  try {
    handle(event.data);
  } catch (error) {
    reply(fatalReply(error));
  }
};
