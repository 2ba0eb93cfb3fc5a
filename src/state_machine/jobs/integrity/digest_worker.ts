/**
 * Entry point of the digest thread for the consistency check (V1). It reads the database as of one
 * entry, in a read transaction that begins before the next entry is applied, while the writer
 * continues.
 *
 * The digest is computed in slices with a pause after each. Between slices the thread cancels it if
 * a newer digest is requested, or if the WAL has reached its size limit (D3) and the writer is
 * waiting for readers to finish.
 */
import { assert } from "../../../base/errors/assert.ts";
import { isCode } from "../../../base/errors/errors.ts";
import type { CheckRange } from "../../../command/check_plan.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { StateDigest } from "../../../node/ports/integrity.ts";
import { SystemClock } from "../../../base/os/deno_system_clock.ts";
import { serveThread } from "../../../base/os/deno_worker_thread.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import type { DatabaseFile } from "../../shared/files/catalog_paths.ts";
import { cutService, pinFile } from "../cut/cut_reader.ts";
import type { FileDamage } from "../../shared/files/file_damage.ts";
import { visitFiles } from "../cut/file_visits.ts";
import { BUSY_TIMEOUT_MS, DIGEST_PAUSE_FACTOR, READER_CACHE_KIB } from "../../shared/limits.ts";
import { ReadGate } from "../../shared/connections/read_gate.ts";
import { asFatal } from "../../shared/files/thread_errors.ts";
import { unreadableDigest } from "../../shared/combined_digest.ts";
import { type DigestedFile, digestedFile, digestFiles, WHOLE_DIGEST } from "./file_digests.ts";
import { WantedDigest } from "../../channels/wanted_digest.ts";

const STATE = "SELECT applied_index, result_chain FROM sqlite_dust_state";

/** What the main thread is told while `compare` runs. */
export interface DigestListener {
  /** The state is fixed. Apply may go on. */
  onPinned(index: number): void;
  onDamage(damage: FileDamage): void;
}

interface Opened {
  readonly connection: Connection;
  readonly gate: ReadGate;
  readonly wanted: WantedDigest;
}

let opened: Opened | undefined;

function open(request: {
  readonly library: LibraryLocation;
  readonly path: string;
  /** Shared memory of the read gate (shared/connections/read_gate.ts). */
  readonly gate: SharedArrayBuffer;
  /** The memory of a `WantedDigest`. */
  readonly wanted: SharedArrayBuffer;
}): void {
  const { path } = request;
  const connection = Connection.open(openLibrary(request.library), {
    path,
    mode: "readonly",
    noFollow: true,
  });
  setSwitches(connection, { noCheckpointOnClose: true });
  connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
  opened = {
    connection,
    gate: new ReadGate(request.gate),
    wanted: new WantedDigest(request.wanted),
  };
}

interface DigestRequest {
  /** The last applied entry. */
  readonly index: number;
  readonly range: CheckRange | undefined;
  /** The databases that the range may reach, and the one after them. */
  readonly files: readonly DatabaseFile[];
  readonly nextId: number | undefined;
}

/** Apply pauses until `onPinned`. @returns undefined if the digest was canceled, or a database is damaged. */
function compare(request: DigestRequest): Omit<StateDigest, "index"> | undefined {
  assert(opened !== undefined, "digest_worker: not open");
  const { connection, gate } = opened;
  using _check = gate.beginCheck();
  try {
    return computeDigest(opened, request);
  } catch (error) {
    if (isCode(error, "not_ready")) return undefined;
    if (!(error instanceof SqliteError)) throw error;
    if (!error.isBadPage) return error.isUnreadable ? unreadableDigest(error) : undefined;
    main.notify("onDamage", { id: DEFAULT_DATABASE, path: connection.path, cause: error.message });
    return undefined;
  } finally {
    if (!connection.isAutocommit) connection.exec("ROLLBACK");
  }
}

function computeDigest(
  { connection, gate, wanted }: Opened,
  { index, range, files, nextId }: DigestRequest,
): ReturnType<typeof compare> {
  const cpuClock = new SystemClock("thread_cpu");
  const cpuBeforeMs = cpuClock.nowMs();
  let isDamaged = false;
  const onDamage = (damage: FileDamage): void => {
    isDamaged = true;
    main.notify("onDamage", damage);
  };
  const shouldCancel = (): boolean => isDamaged || gate.isClosed || !wanted.is(index);
  if (shouldCancel()) return undefined;
  connection.exec(`PRAGMA cache_size=-${READER_CACHE_KIB}; PRAGMA temp_store=MEMORY; BEGIN`);
  const [[appliedIndex, resultChain] = []] = connection.query(STATE);
  // A file that is ahead of the catalog (D9) abstains.
  if (Number(appliedIndex) > index) return undefined;
  assert(appliedIndex === index, "digest_worker: the state is not at the requested index");
  using held = new DisposableStack();
  const pinned: DigestedFile[] = [];
  visitFiles(files, onDamage, (file) => {
    // The default database stays open, which keeps the pause of apply short.
    if (file.id === DEFAULT_DATABASE) {
      pinned.push({ ...file, connection, resultChain: String(resultChain) });
    } else {
      held.use(new ReadGate(gate.memory, file.id).beginCheck());
      pinned.push(digestedFile(held.use(pinFile(connection.library, file, index))));
    }
  });
  if (isDamaged) return undefined;
  main.notify("onPinned", index);
  using slices = digestFiles(pinned, { range, nextId }, onDamage);
  for (;;) {
    const startMs = performance.now();
    const slice = slices.next();
    if (slice.done === true && !isDamaged) {
      const cpuMs = cpuClock.nowMs() - cpuBeforeMs;
      return { ...slice.value, ...range && { cpuMs } };
    }
    if (shouldCancel()) return undefined;
    const pauseMs = (performance.now() - startMs) * DIGEST_PAUSE_FACTOR;
    wanted.pause(index, pauseMs);
  }
}

const service = {
  open,
  compare,
  close: (_: undefined): void => opened?.connection.close(),
  ...cutService(WHOLE_DIGEST, () => performance.now()),
};
export type DigestService = typeof service;

const main = serveThread<DigestListener>({ service, explain: asFatal });
