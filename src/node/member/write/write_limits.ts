/**
 * A named database's quota and time limit, which the leader applies before it proposes a write. Sizes
 * differ between replicas, so apply could not refuse one.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { blockedText, type DatabaseSettings } from "../../../base/names/named_database.ts";
import { decodeCommand } from "../../../command/command_decoder.ts";
import { KIND, LITTLE_ENDIAN, OFFSET } from "../../../command/command_format.ts";
import { CommandReader } from "../../../command/command_reader.ts";
import { findStatement } from "../../../base/sql_text/statements.ts";
import type { NamedDatabase, NamedList } from "../../ports/named_databases.ts";

/** The statements that can add data. */
const GROWING: ReadonlySet<string> = new Set([
  "INSERT",
  "REPLACE",
  "UPDATE",
  "CREATE",
  "ALTER",
  "WITH",
]);

/** What each full MB adds to the time limit for the SQL of a load. */
const SCRIPT_MS_PER_MB = 5_000;

/** Caps the command's time limit in place. @returns the refusal, if it must not be proposed. */
export function limitWrite(
  payload: Uint8Array,
  database: NamedDatabase,
): OperatingError | undefined {
  const view = new DataView(payload.buffer, payload.byteOffset, payload.length);
  const timeoutMs = view.getUint32(OFFSET.timeoutMs, LITTLE_ENDIAN) || Infinity;
  view.setUint32(
    OFFSET.timeoutMs,
    Math.min(timeoutMs, timeLimitMs(payload, database.settings)),
    LITTLE_ENDIAN,
  );
  return writeRefusal(database, sqlOf(payload));
}

/** The SQL of a load gets time for its size, or no large dump could be restored. */
function timeLimitMs(payload: Uint8Array, { writeMsMax }: DatabaseSettings): number {
  const megabytes = Math.floor(payload.length / 1e6);
  if (megabytes === 0) return writeMsMax;
  const reader = new CommandReader();
  reader.open(payload);
  if (!reader.nextStatement() || !reader.isScript) return writeMsMax;
  return writeMsMax + megabytes * SCRIPT_MS_PER_MB;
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

export function dropRefusal(database: NamedDatabase | undefined): OperatingError | undefined {
  if (database?.settings.isProtected !== true) return undefined;
  return new OperatingError(
    "bad_request",
    `Cannot drop the database ${database.name}: first set its delete_protection to false`,
  );
}

/** Refuses a drop here and not in apply, because a history and healing take every drop in the log for done. */
export function limitDrop(
  payload: Uint8Array,
  named: Pick<NamedList, "find">,
): OperatingError | undefined {
  const command = payload[OFFSET.kind] === KIND.dropDatabase ? decodeCommand(payload) : undefined;
  return command?.kind === "drop_database" ? dropRefusal(named.find(command.id)) : undefined;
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
