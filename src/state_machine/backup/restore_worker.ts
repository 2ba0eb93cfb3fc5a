/**
 * Worker thread that fills a cluster's initial state from a database file (restore_state.ts). The
 * file is converted to SQL like any untrusted load (fault S32), and each part is applied as an
 * entry after the genesis. These entries never appear in a log, so a joining node receives a
 * snapshot instead. The thread handles one request and exits.
 */
import { assert } from "../../base/assert.ts";
import { entryChainText } from "../../base/entry_chain.ts";
import { messageOf, OperatingError } from "../../base/errors.ts";
import { logIndex, term } from "../../base/ids.ts";
import { encodeCommand } from "../../command/command_encoder.ts";
import { encodeExecuteBody } from "../../command/parsing/execute_body.ts";
import type { Value } from "../../command/value.ts";
import { parentPath } from "../../os/files/file_system.ts";
import { Connection } from "../../sqlite/connection.ts";
import type { Library } from "../../sqlite/library.ts";
import { type LibraryLocation, openLibrary } from "../../sqlite/library_location.ts";
import { checkpoint } from "../../sqlite/wal.ts";
import { ApplyBatch, packBatch } from "../writer/apply_batch.ts";
import type { FailedReply } from "../thread_call.ts";
import { writeCopyChecksum } from "../storage/copy_checksum.ts";
import { checkDatabase } from "../integrity/database_check.ts";
import { isDiskFull } from "../disk_full.ts";
import { restoreParts } from "./restore_parts.ts";
import { DUMP_HEAD } from "./sql_dump.ts";
import { generationPath, type GenerationPlace, syncGeneration } from "../storage/state_folders.ts";
import { readState } from "../system_tables/state_record.ts";
import { Writer } from "../writer/writer.ts";

/** The generation to fill and the source file, `from`, which must not be open elsewhere. */
export interface FillJob extends GenerationPlace {
  readonly library: LibraryLocation;
  readonly from: string;
  /** The SQLite extensions that are loaded. */
  readonly extensions: string;
}

/** The position of the state after it has been filled. */
export type FillReply =
  | {
    readonly kind: "filled";
    readonly index: number;
    readonly term: number;
    readonly entryChain: string;
  }
  | FailedReply;

/** Approximate SQL size of a part. Running a part takes up to 100 times as much memory. */
const PART_BYTES = 4 * 1024 * 1024;

/** A part above this size is a single row or a very long view definition. */
const PLAIN_BYTES_MAX = 32 * 1024 * 1024;

/**
 * Matches an INSERT up to its values. The prefix is left alone because a quoted name may contain
 * what looks like a blob literal: single quotes are not doubled in names.
 */
const INSERT_PREFIX = /^(?:"[^"]*"|[^"])*? VALUES\(/;

const sleeper = new Int32Array(new SharedArrayBuffer(4));

function runJob({ library: location, from, extensions, ...place }: FillJob): FillReply {
  const library = openLibrary(location);
  checkDatabase(library, { path: from, origin: "foreign" });
  const path = generationPath(place);
  useExtensions(library, { path, extensions });
  fill(library, { path, from });
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  connection.exec("PRAGMA synchronous=FULL");
  const [[mode] = []] = connection.query("PRAGMA journal_mode=DELETE");
  assert(mode === "delete", "restore_worker: the state is not in rollback mode");
  const { appliedIndex: index, appliedTerm, entryChain } = readState(connection).record;
  connection.close();
  // In RAM mode this file stays the durable copy until the next snapshot.
  writeCopyChecksum(place);
  syncGeneration(place);
  return { kind: "filled", index, term: appliedTerm, entryChain: entryChainText(entryChain) };
}

function useExtensions(
  library: Library,
  { path, extensions }: { readonly path: string; readonly extensions: string },
): void {
  using connection = Connection.open(library, { path, mode: "readwrite", noFollow: true });
  connection.query("UPDATE sqlite_dust_state SET extensions=?", extensions);
}

function fill(
  library: Library,
  { path, from }: { readonly path: string; readonly from: string },
): void {
  using writer = new Writer({
    library,
    path,
    // Each checkpoint syncs what it writes.
    synchronous: "normal",
    temporaryFolder: { path: parentPath(path), isBesideDatabase: true },
    nowMs: () => performance.now(),
    sleepMs: (durationMs) => void Atomics.wait(sleeper, 0, 0, durationMs),
  });
  for (const part of restoreParts(library, { path: from, partBytes: PART_BYTES })) {
    apply(writer, part);
    const { isComplete } = checkpoint(writer.connection, "truncate");
    assert(isComplete, "restore_worker: another connection is reading the state");
  }
}

function encodeSql(sql: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
  const body = { kind: "sql", text: sql } as const;
  const payload = encodeExecuteBody({ body, transaction: false, rows: false, timeoutMs: 0 });
  assert(payload !== undefined, "restore_worker: a part has no SQL");
  return payload;
}

/**
 * Encodes an oversized row with its blobs as bound parameters. A blob that just fits into an entry
 * would be twice as long as a hex literal.
 */
function encodeLarge(part: Uint8Array<ArrayBuffer>): Uint8Array<ArrayBuffer> {
  const text = new TextDecoder().decode(part);
  const [front] = text.startsWith(`${DUMP_HEAD}INSERT `) ? INSERT_PREFIX.exec(text) ?? [] : [];
  if (front === undefined) return encodeSql(part);
  const positional: Value[] = [];
  // This cannot match inside a text literal, where the quote would be doubled.
  const values = text.slice(front.length).replace(/X'([0-9a-f]+)'/gi, (_literal, digits) => {
    positional.push(Uint8Array.fromHex(digits));
    return "?";
  });
  return encodeCommand({
    kind: "execute",
    options: { transaction: false, rows: false, timeoutMs: 0 },
    ...{ nowMs: 0, elapsedMs: 0, seed: 0n },
    statements: [{ sql: front + values, positional, named: [] }],
  });
}

/** @throws {OperatingError} if the SQL fails or the disk is full. */
function apply(writer: Writer, sql: Uint8Array<ArrayBuffer>): void {
  const payload = sql.length > PLAIN_BYTES_MAX ? encodeLarge(sql) : encodeSql(sql);
  const { appliedIndex, appliedTerm } = writer.record;
  const index = logIndex(appliedIndex + 1);
  // No other node runs this entry, so it needs no limits (long writes, A4).
  writer.setDecision({ index, decision: "run", reason: "" });
  const entry = {
    index,
    term: term(appliedTerm),
    kind: "normal",
    payload,
    format: 0,
    configuration: undefined,
  } as const;
  const { answers: [answer], isDiskFull } = writer.apply(new ApplyBatch(packBatch([entry])));
  if (isDiskFull) {
    throw new OperatingError("disk_full", "there is not enough disk space for the database");
  }
  assert(typeof answer === "string", "restore_worker: the entry has no result");
  const [result] = JSON.parse(answer);
  if (typeof result?.error === "string") throw new OperatingError("bad_request", result.error);
}

function failure(error: unknown): FillReply {
  const message = messageOf(error);
  return { kind: "failed", code: isDiskFull(error) ? "disk_full" : "bad_request", message };
}

self.onmessage = ({ data }: MessageEvent<FillJob>) => {
  let reply: FillReply;
  try {
    reply = runJob(data);
  } catch (error) {
    reply = failure(error);
  }
  self.postMessage(reply);
  self.close();
};
