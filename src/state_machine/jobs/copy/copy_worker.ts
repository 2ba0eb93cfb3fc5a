/**
 * Worker thread that makes one copy of the replicated database with SQLite's backup API (Q15;
 * SQLite owns its files, S1), or verifies one copy received from another node. Copies, checks and
 * their fsyncs must not block the writer or a reader. A thread handles one cut, or one request at a time.
 */
import { rmSync, truncateSync } from "node:fs";
import { FatalError, messageOf, OperatingError } from "../../../base/errors/errors.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import { serveThread } from "../../../base/os/deno_worker_thread.ts";
import { fileBytes } from "../../../base/os/files/deno_disk_space.ts";
import { syncPath } from "../../../base/os/files/deno_published_file.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { SqliteError } from "../../../sqlite/errors.ts";
import type { Library } from "../../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../../sqlite/library_location.ts";
import { hasChecksums } from "../../../sqlite/page_checksums.ts";
import { cutService, pinFile } from "../cut/cut_reader.ts";
import { EXPORT, unpackGeneration } from "./exported_cut.ts";
import { DamagedFile, openChecked, requireDamage } from "../../shared/files/file_damage.ts";
import { SCAN_LARGE_BYTES } from "../../shared/limits.ts";
import { asFatal, asRefusal } from "../../shared/files/thread_errors.ts";
import { type CopiedState, copiedState } from "./copied_state.ts";
import { writeCopyChecksum } from "../files/copy_checksum.ts";
import { fileHasChecksums, verifyPages } from "../files/file_checksums.ts";
import { assertIntact, checkDatabase } from "../files/database_check.ts";
import { isDiskFull } from "../../shared/files/disk_full.ts";
import {
  type GenerationPlace,
  prepareGeneration,
  removeGeneration,
  syncGeneration,
} from "../../shared/files/state_folders.ts";
import { copyState } from "../files/state_file.ts";
import { readState } from "../../system_tables/state_record.ts";

export type CopyRequest = { readonly library: LibraryLocation; readonly from: string } & CopyTarget;

/** The destination of a copy. */
export type CopyTarget =
  /** A new generation, which is verified and made durable. */
  | ({ readonly to: "generation"; readonly cacheBytes?: number | undefined } & GenerationPlace)
  /** A live file, or a self-contained one to send. It must not exist, and is not synced. */
  | {
    readonly to: "file" | "export";
    readonly path: string;
    /** Shared memory that is notified once later writes can no longer get into the copy. */
    readonly begun?: Int32Array<SharedArrayBuffer>;
  }
  /** A named database for another member (healing, V3). It is verified, and not synced. */
  | { readonly to: "member"; readonly path: string }
  /** No copy: `from` is a named database, and is verified. One that was received is also synced. */
  | { readonly to: "check"; readonly isReceived?: boolean }
  /** No copy: `from` is a generation's file that was received, and is only verified and synced. */
  | ({
    readonly to: "nowhere";
    /** True if it will be the durable copy in RAM mode, false if it will be the live file. */
    readonly isCopy: boolean;
    /** The loaded SQLite extensions (command/extension_list.ts). The file may use newer ones. */
    readonly extensions: string;
  } & GenerationPlace);

export function copy(request: CopyRequest): CopiedState {
  try {
    const library = openLibrary(request.library);
    const catalog = request.to === "nowhere"
      ? unpackGeneration(request, (path) => emptyIfDamaged(library, path))
      : undefined;
    return { ...copiedState(run(library, request)), ...catalog && { catalog } };
  } catch (error) {
    throw failure(request, error);
  }
}

function run(library: Library, request: CopyRequest): ReturnType<typeof readState> {
  const { from } = request;
  switch (request.to) {
    case "generation": {
      const to = prepareGeneration(request);
      const state = copyState(library, { from, to, isDurable: true });
      // Log entries will be discarded on the strength of this copy. Its source's checksums have been verified.
      if (!fileHasChecksums(library, to)) {
        checkDatabase(library, { path: to, cacheBytes: request.cacheBytes });
      }
      writeCopyChecksum(request);
      syncGeneration(request);
      return state;
    }
    case "file":
    case "export": {
      const isSelfContained = request.to === "export";
      const onBegun = (): unknown => request.begun && Atomics.notify(request.begun, 0);
      return copyState(library, {
        from,
        to: request.path,
        isDurable: false,
        isSelfContained,
        onBegun,
      });
    }
    case "member": {
      const state = copyState(library, { from, to: request.path, isDurable: false });
      assertIntact(library, { path: request.path });
      return state;
    }
    case "check": {
      using pinned = pinFile(library, { id: DEFAULT_DATABASE, path: from }, Infinity);
      const state = readState(pinned.connection);
      const { isReceived = false } = request;
      // The sender has checked the structure, and compared the indexes.
      const isSummed = isReceived && hasChecksums(pinned.connection);
      if (!isSummed) assertIntact(library, { path: from, skipsIndexes: isReceived });
      pinned.connection.close();
      if (isSummed) verifyPages(library, from);
      if (isReceived) syncPath(from);
      return state;
    }
    case "nowhere": {
      const state = checkReceived(library, from, request);
      if (request.isCopy) writeCopyChecksum(request);
      syncGeneration(request);
      return state;
    }
  }
}

function checkReceived(
  library: Library,
  path: string,
  request: { readonly extensions: string },
): ReturnType<typeof readState> {
  const state = stateOf(library, path);
  // Other extensions give other index keys. In a large file, the scan compares them later.
  const skipsIndexes = state.record.extensions !== request.extensions ||
    fileBytes(path) > SCAN_LARGE_BYTES;
  // A bug of SQLite leaves an index wrong on all replicas. A refusal would then stop each node that
  // is re-seeded, so it is left to the scan wherever checksums vouch for the pages.
  const allowsWrongIndexes = fileHasChecksums(library, path);
  checkDatabase(library, {
    path,
    skipsIndexes: skipsIndexes || allowsWrongIndexes,
    allowsWrongIndexes,
  });
  return state;
}

/** The node goes on without a named database that has arrived damaged (catalog/staged_catalog.ts). */
function emptyIfDamaged(library: Library, path: string): void {
  try {
    openChecked(path, () => stateOf(library, path));
    assertIntact(library, { path, skipsIndexes: fileBytes(path) > SCAN_LARGE_BYTES });
  } catch (error) {
    requireDamage(error);
    truncateSync(path);
  }
}

function stateOf(library: Library, path: string): ReturnType<typeof readState> {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  return readState(connection);
}

/** Removes the partial copy, which would use up the last space on a full disk. */
function failure(request: CopyRequest, error: unknown): Error {
  if ("path" in request) rmSync(request.path, { force: true });
  else if ("generation" in request) removeGeneration(request);
  if (error instanceof DamagedFile) return new FatalError(74, error.finding, error);
  const message = `Cannot copy the state: ${messageOf(error)}`;
  if (isDiskFull(error)) return new OperatingError("disk_full", message);
  const isStateDamaged = request.to === "generation" && isCorruption(error);
  return new FatalError(74, message, { isStateDamaged });
}

/** Whether SQLite or `checkDatabase` reported corruption. */
function isCorruption(error: unknown): boolean {
  return error instanceof SqliteError ? error.isCorruption : error instanceof OperatingError;
}

serveThread({
  service: { run: copy, ...cutService(EXPORT, () => performance.now()) },
  explain: (error) => isDiskFull(error) ? asRefusal(error) : asFatal(error),
});
