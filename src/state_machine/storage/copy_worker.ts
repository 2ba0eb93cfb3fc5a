/**
 * A thread for one copy of the state, or one look at a copy that came from elsewhere (rules Q15, S1):
 * copying, checks and their fsyncs must not hold up the writer or a reader. One request, one reply, and
 * the thread has ended.
 */
import { rmSync } from "node:fs";
import { entryChainText } from "../../base/entry_chain.ts";
import { messageOf, OperatingError } from "../../base/errors.ts";
import { encodeMemberTable } from "../../command/member_table.ts";
import { isOutOfFiles } from "../../os/deno_workarounds/deno_out_of_files.ts";
import { Connection } from "../../sqlite/connection.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import type { Library } from "../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { writeCopyChecksum } from "./copy_checksum.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { isDiskFull } from "../disk_full.ts";
import {
  type GenerationPlace,
  prepareGeneration,
  removeGeneration,
  syncGeneration,
} from "./state_folders.ts";
import { copyState } from "./state_file.ts";
import { readState, type StateIdentity, type StateRecord } from "../system_tables/state_record.ts";

/** How often, and how far apart, it is tried again where no file is left. Milliseconds. */
const FILES_TRIES = 200;
const FILES_RETRY_MS = 50;

const SLEEPER = new Int32Array(new SharedArrayBuffer(4));

/** What to do. */
export type CopyRequest = { readonly library: LibraryLocation; readonly from: string } & CopyTarget;

/** Where a copy goes. */
export type CopyTarget =
  /** A new generation: checked, durable. */
  | ({ readonly to: "generation" } & GenerationPlace)
  /** A file to be sent, or a live file that need not survive a power cut. It must not exist. */
  | { readonly to: "file"; readonly path: string; readonly isDurable: boolean }
  /** Nowhere: `from` is a generation's file that came from elsewhere, to be checked and synced. */
  | ({
    readonly to: "nowhere";
    /** Whether it is to be a durable copy of a state in memory, rather than a live file. */
    readonly isCopy: boolean;
    /** Of SQLite, that are loaded (command/extension_list.ts): it may be ahead of a change. */
    readonly extensions: string;
  } & GenerationPlace);

/** What came of it. */
export type CopyReply =
  | {
    readonly kind: "copied";
    readonly index: number;
    readonly term: number;
    readonly entryChain: string;
    readonly configuration: Uint8Array;
    readonly members: Uint8Array;
    readonly featureLevel: number;
    readonly timeMs: number;
    readonly clusterId: Uint8Array;
  }
  | { readonly kind: "disk_full"; readonly message: string }
  | {
    readonly kind: "failed";
    readonly message: string;
    /** Whether it is the state that was copied, and can be read no more. */
    readonly isStateDamaged: boolean;
  };

interface State {
  readonly record: StateRecord;
  readonly identity: StateIdentity;
}

function carryOut(request: CopyRequest): CopyReply {
  const { record, identity } = runWithFiles(openLibrary(request.library), request);
  return {
    kind: "copied",
    index: record.appliedIndex,
    term: record.appliedTerm,
    entryChain: entryChainText(record.entryChain),
    configuration: identity.configuration,
    members: encodeMemberTable(identity.members),
    featureLevel: record.featureLevel,
    timeMs: record.lastTimeMs,
    clusterId: identity.clusterId,
  };
}

/**
 * Connections may have taken what was lent for this (os/deno_workarounds/deno_file_reserve.ts). Where they have taken all files, the
 * server lets them go, and there are some again for a moment.
 */
function runWithFiles(library: Library, request: CopyRequest): State {
  for (let triesLeft = FILES_TRIES;; triesLeft--) {
    try {
      return run(library, request);
    } catch (error) {
      if (triesLeft === 0 || !isForWantOfFiles(error)) throw error;
    }
    Atomics.wait(SLEEPER, 0, 0, FILES_RETRY_MS);
    if (request.to === "file") rmSync(request.path, { force: true });
  }
}

/** SQLite has one code for whatever it cannot open. */
function isForWantOfFiles(error: unknown): boolean {
  return error instanceof SqliteError
    ? (error.extendedCode & 0xff) === ResultCode.CANTOPEN
    : isOutOfFiles(error);
}

function run(library: Library, request: CopyRequest): State {
  const { from } = request;
  switch (request.to) {
    case "generation": {
      const to = prepareGeneration(request);
      const state = copyState(library, { from, to, isDurable: true });
      // The log's entries will go on the strength of this copy.
      checkDatabase(library, { path: to, origin: "state" });
      writeCopyChecksum(request);
      syncGeneration(request);
      return state;
    }
    case "file":
      return copyState(library, { from, to: request.path, isDurable: request.isDurable });
    case "nowhere": {
      const state = stateOf(library, from);
      const isOfOtherExtensions = state.record.extensions !== request.extensions;
      checkDatabase(library, { path: from, origin: "state", isOfOtherExtensions });
      if (request.isCopy) writeCopyChecksum(request);
      syncGeneration(request);
      return state;
    }
  }
}

function stateOf(library: Library, path: string): State {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  return readState(connection);
}

/** What there is of the copy goes: on a full disk it would take the last room. */
function failure(request: CopyRequest, error: unknown): CopyReply {
  if (request.to === "file") rmSync(request.path, { force: true });
  else removeGeneration(request);
  const message = messageOf(error);
  if (isDiskFull(error)) return { kind: "disk_full", message };
  return {
    kind: "failed",
    message,
    isStateDamaged: request.to === "generation" && isDamage(error),
  };
}

/** In SQLite's words, or in those of `checkDatabase`. */
function isDamage(error: unknown): boolean {
  return error instanceof SqliteError ? error.isDamage : error instanceof OperatingError;
}

self.onmessage = (event: MessageEvent<CopyRequest>) => {
  let reply: CopyReply;
  try {
    reply = carryOut(event.data);
  } catch (error) {
    reply = failure(event.data, error);
  }
  self.postMessage(reply);
  self.close();
};
