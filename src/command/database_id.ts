/** Which database a command is for. Commands of the default database and of the cluster name none. */
import { assert } from "../base/errors/assert.ts";
import { ReasonError } from "../base/errors/error_reasons.ts";
import type { OperatingError } from "../base/errors/errors.ts";
import { ENTRY_SIZE_BYTES_MAX } from "../base/limits.ts";
import { entryTooLarge } from "./command_encoder.ts";
import {
  DATABASE_ID_BYTES,
  FORMAT_VERSION,
  FORMAT_VERSION_NAMED,
  KIND,
  LITTLE_ENDIAN,
  OFFSET,
} from "./command_format.ts";
import { ROWID_RUN_BYTES } from "./rowid_runs.ts";

/** Named databases count from 1, and no id is used twice. */
export const DEFAULT_DATABASE = 0;

/** @param bytes hold a valid command in `[from, to)`, or nothing. */
export function databaseOf(bytes: Uint8Array, from = 0, to = bytes.length): number {
  if (bytes[from + OFFSET.formatVersion] !== FORMAT_VERSION_NAMED) return DEFAULT_DATABASE;
  const view = new DataView(bytes.buffer, bytes.byteOffset + from, to - from);
  return view.getUint32(runsOffset(view) - DATABASE_ID_BYTES, LITTLE_ENDIAN);
}

/**
 * Addresses an `execute` command. @returns a copy, unless it is for the default database.
 * @throws {OperatingError} `too_large`
 */
export function withDatabase(payload: Uint8Array, database = DEFAULT_DATABASE): Uint8Array {
  if (database === DEFAULT_DATABASE) return payload;
  assert(payload[OFFSET.formatVersion] === FORMAT_VERSION, "withDatabase: another format");
  if (payload.length + DATABASE_ID_BYTES > ENTRY_SIZE_BYTES_MAX) throw entryTooLarge();
  const at = runsOffset(new DataView(payload.buffer, payload.byteOffset, payload.length));
  const bytes = new Uint8Array(payload.length + DATABASE_ID_BYTES);
  bytes.set(payload.subarray(0, at));
  new DataView(bytes.buffer).setUint32(at, database, LITTLE_ENDIAN);
  bytes.set(payload.subarray(at), at + DATABASE_ID_BYTES);
  bytes[OFFSET.formatVersion] = FORMAT_VERSION_NAMED;
  return bytes;
}

/** Whether a command writes or creates a named database. */
export function isForNamedDatabase(payload: Uint8Array): boolean {
  return databaseOf(payload) !== DEFAULT_DATABASE || payload[OFFSET.kind] === KIND.createDatabase;
}

export function unknownDatabase(): OperatingError {
  return new ReasonError("no_database");
}

function runsOffset(command: DataView): number {
  return command.byteLength -
    command.getUint32(OFFSET.rowidRunCount, LITTLE_ENDIAN) * ROWID_RUN_BYTES;
}
