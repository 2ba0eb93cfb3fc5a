/**
 * A thread for one scan: reads all b-trees of a state file, tables and indexes, and ends. A table at a time, each
 * in a read of its own, slowly; between two steps it gives way to a writer who waits for readers to end
 * (rule D3), and takes the same table again afterwards. A durable copy is read byte by byte before.
 */
import { Connection } from "../../sqlite/connection.ts";
import { SqliteError } from "../../sqlite/errors.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { setProgressHandler } from "../../sqlite/hooks/progress_handler.ts";
import { freezeForChecks, scanTable, tablesToScan } from "./database_check.ts";
import { type FatalReply, fatalReply } from "../fatal_reply.ts";
import {
  BUSY_TIMEOUT_MS,
  READ_GATE_MS_MAX,
  SCAN_ATTEMPTS_MAX,
  SCAN_CACHE_KIB,
  SCAN_STEPS,
} from "../limits.ts";
import { ReadGate } from "../reader/read_gate.ts";
import { ScanPace } from "./scan_throttle.ts";
import type { GenerationPlace } from "../storage/state_folders.ts";

/** What to do. */
export interface ScanRequest {
  readonly library: LibraryLocation;
  readonly path: string;
  /** Of which generation it is the durable copy; undefined for a live file. */
  readonly copy: GenerationPlace | undefined;
  /** The gate before each read (reader/read_gate.ts). */
  readonly gate: SharedArrayBuffer;
  /** One cell: 1 ends the scan. */
  readonly stop: SharedArrayBuffer;
  /** Of SQLite, that are loaded: the indexes of a copy that was made with others say nothing here. */
  readonly extensions: string;
}

/** What came of it. */
export type ScanReply =
  | {
    readonly kind: "scanned";
    /** The first that was found, in SQLite's words. */
    readonly damage: string | undefined;
    /** Whether all was read. */
    readonly isComplete: boolean;
  }
  | FatalReply;

const RUNNING = 0;

async function scan(request: ScanRequest): Promise<ScanReply> {
  const gate = new ReadGate(request.gate);
  const stop = new Int32Array(request.stop);
  const pace = new ScanPace({
    gate,
    isStopped: () => Atomics.load(stop, 0) !== RUNNING,
    nowMs: () => performance.now(),
    waitMs: (durationMs) => void Atomics.wait(stop, 0, RUNNING, durationMs),
  });
  const changed = await changeOf(request, pace);
  if (changed !== undefined) return { kind: "scanned", damage: changed, isComplete: false };
  try {
    using connection = Connection.open(openLibrary(request.library), {
      path: request.path,
      mode: "readonly",
      noFollow: true,
    });
    connection.setBusyTimeoutMs(BUSY_TIMEOUT_MS);
    connection.exec(`PRAGMA cache_size=-${SCAN_CACHE_KIB}`);
    freezeForChecks(connection);
    const [[extensions] = []] = connection.query("SELECT extensions FROM sqlite_dust_state");
    if (extensions !== request.extensions) {
      return { kind: "scanned", damage: undefined, isComplete: false };
    }
    setProgressHandler(connection, SCAN_STEPS, () => pace.mayGoOn());
    let isComplete = true;
    for (const table of tablesToScan(connection)) {
      const scanned = scanInTurns(connection, { table, pace, gate });
      if (scanned?.damage !== undefined || pace.isStopped) {
        return { kind: "scanned", damage: scanned?.damage, isComplete: false };
      }
      if (scanned === undefined) isComplete = false;
    }
    return { kind: "scanned", damage: undefined, isComplete };
  } catch (error) {
    if (!(error instanceof SqliteError)) throw error;
    const damage = error.isUnreadable ? error.message : undefined;
    return { kind: "scanned", damage, isComplete: false };
  }
}

/** What of a copy is not as it was made. One that is gone is in no use. Before SQLite has it open (rule S1). */
async function changeOf({ copy }: ScanRequest, pace: ScanPace): Promise<string | undefined> {
  if (copy === undefined) return undefined;
  // Loaded only where there is a copy: with what it needs of Node's it costs the thread 2 MB.
  const { findCopyDamage } = await import("../storage/copy_checksum.ts");
  try {
    return findCopyDamage(copy, () => pace.rest());
  } catch (error) {
    // What the system refuses otherwise it refuses SQLite too.
    if (error instanceof Error && "code" in error) return undefined;
    throw error;
  }
}

/** @returns what is damaged, if anything; undefined when it had to give way each time. */
function scanInTurns(
  connection: Connection,
  { table, pace, gate }: {
    readonly table: string;
    readonly pace: ScanPace;
    readonly gate: ReadGate;
  },
): { readonly damage: string | undefined } | undefined {
  for (let attempt = 1; attempt <= SCAN_ATTEMPTS_MAX && !pace.isStopped; attempt++) {
    gate.pass(READ_GATE_MS_MAX);
    pace.isHurried = attempt === SCAN_ATTEMPTS_MAX;
    try {
      return { damage: scanTable(connection, table) };
    } catch (error) {
      if (!(error instanceof SqliteError) || error.class !== "interrupted") throw error;
    } finally {
      pace.mayGoOn();
    }
  }
  return undefined;
}

self.onmessage = async (event: MessageEvent<ScanRequest>) => {
  let reply: ScanReply;
  try {
    reply = await scan(event.data);
  } catch (error) {
    reply = fatalReply(error);
  }
  self.postMessage(reply);
  self.close();
};
