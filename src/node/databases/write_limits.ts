/**
 * A named database's quota and time limit, which the leader applies before it proposes a write. Sizes
 * differ between replicas, so apply could not refuse one.
 */
import { OperatingError } from "../../base/errors.ts";
import { blockedText, type DatabaseSettings } from "../../base/named_database.ts";
import { LITTLE_ENDIAN, OFFSET } from "../../command/command_format.ts";
import { CommandReader } from "../../command/command_reader.ts";
import { findStatement } from "../../sql_text/statements.ts";
import type { NamedDatabase } from "../ports.ts";

/** The statements that can add data. */
const GROWING: ReadonlySet<string> = new Set([
  "INSERT",
  "REPLACE",
  "UPDATE",
  "CREATE",
  "ALTER",
  "WITH",
]);

/** Caps the command's time limit in place. @returns the refusal, if it must not be proposed. */
export function limitWrite(
  payload: Uint8Array,
  database: NamedDatabase,
): OperatingError | undefined {
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
  const timeoutMs = view.getUint32(OFFSET.timeoutMs, LITTLE_ENDIAN) || Infinity;
  view.setUint32(
    OFFSET.timeoutMs,
    Math.min(timeoutMs, database.settings.writeMsMax),
    LITTLE_ENDIAN,
  );
  return writeRefusal(database, sqlOf(payload));
}

/** Reads `writes` only if the database is blocked or full. */
export function writeRefusal(
  { settings, sizeBytes }: NamedDatabase,
  writes: Iterable<string>,
): OperatingError | undefined {
  const refusal = settings.blocksWrites
    ? new OperatingError("bad_request", blockedText("Writes", settings))
    : quotaRefusal(sizeBytes, settings);
  if (refusal === undefined) return undefined;
  for (const sql of writes) {
    if (settings.blocksWrites || findStatement(sql, GROWING) !== undefined) return refusal;
  }
  return undefined;
}

export function quotaRefusal(
  sizeBytes: number,
  { sizeBytesMax }: DatabaseSettings,
): OperatingError | undefined {
  if (sizeBytesMax === 0 || sizeBytes <= sizeBytesMax) return undefined;
  return new OperatingError(
    "disk_full",
    `Cannot accept write: ${sizeBytes} bytes exceed this database's max_db_size of ${sizeBytesMax}; DELETE, DROP and VACUUM still work`,
  );
}

function* sqlOf(payload: Uint8Array): Generator<string> {
  const reader = new CommandReader();
  reader.open(payload);
  while (reader.nextStatement()) {
    yield new TextDecoder().decode(payload.subarray(reader.sqlFrom, reader.sqlTo));
  }
}
