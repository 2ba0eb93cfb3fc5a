/** The settings of a database in JSON, under the names of libSQL's server where it has them. */
import { formatDuration, parseDuration } from "../../../base/formats/duration.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { unlessInvalidJson } from "../../../base/formats/json_syntax.ts";
import type { DatabaseSettings } from "../../../base/names/named_database.ts";

/** The leader puts the limit into 32 bits of each write. */
const WRITE_MS_MAX = 24 * 3_600_000;

const SIZE = /^(\d+(?:\.\d+)?) ?(?:([kmgt])(i?))?b?$/i;
const REASON_LENGTH_MAX = 200;

export function settingsJson(settings: DatabaseSettings): Record<string, unknown> {
  return {
    block_reads: settings.blocksReads,
    block_writes: settings.blocksWrites,
    block_reason: settings.blockReason || null,
    delete_protection: settings.isProtected === true,
    max_db_size: settings.sizeBytesMax || null,
    max_write_time: formatDuration(settings.writeMsMax),
    name_tokens: settings.acceptsNameTokens,
    epoch: settings.epoch,
  };
}

/** A member that is absent or null changes nothing. @throws {OperatingError} `bad_request` */
export function readDatabaseSettings(text: string, newEpoch: string): Partial<DatabaseSettings> {
  const members = Object.entries(objectIn(text)).filter(([, value]) => value !== null);
  return Object.assign({}, ...members.map((member) => settingOf(member, newEpoch)));
}

function objectIn(text: string): object {
  const body: unknown = unlessInvalidJson(text.trim() || "{}");
  if (typeof body === "object" && !Array.isArray(body)) return body ?? {};
  throw new OperatingError("bad_request", "The body must be a JSON object");
}

function settingOf([key, value]: [string, unknown], newEpoch: string): Partial<DatabaseSettings> {
  const wrong = (text: string): never => {
    throw new OperatingError("bad_request", `${key} ${text}`);
  };
  const flag = (): boolean => typeof value === "boolean" ? value : wrong("must be true or false");
  switch (key) {
    case "block_reads":
      return { blocksReads: flag() };
    case "block_writes":
      return { blocksWrites: flag() };
    case "delete_protection":
      return { isProtected: flag() };
    case "name_tokens":
      return { acceptsNameTokens: flag() };
    case "revoke_tokens":
      return flag() ? { epoch: newEpoch, acceptsNameTokens: false } : {};
    case "block_reason":
      if (typeof value === "string" && value.length <= REASON_LENGTH_MAX) {
        return { blockReason: value };
      }
      return wrong(`must be a text of at most ${REASON_LENGTH_MAX} characters`);
    case "max_db_size":
      return {
        sizeBytesMax: sizeOf(String(value)) ??
          wrong("must be a size, such as 100MB, or 0 for no limit"),
      };
    case "max_write_time": {
      const writeMsMax = Math.ceil(parseDuration(String(value)) ?? 0);
      return writeMsMax > 0 && writeMsMax <= WRITE_MS_MAX
        ? { writeMsMax }
        : wrong("must be a duration of up to 24h, such as 5s");
    }
    case "timestamp":
      return wrong("is not supported: use dust db fork --from HISTORY --at TIME");
    case "dump_url":
      return wrong("is not supported: create the database, and then use dust restore --db");
    default:
      // A client may send back the settings that it has read, or switch off what Dust lacks.
      return key === "epoch" || value === false ? {} : wrong("is not supported");
  }
}

function sizeOf(text: string): number | undefined {
  const [, count, unit = " ", binary] = SIZE.exec(text) ?? [];
  const sizeBytes = Math.ceil(
    Number(count) * (binary ? 1024 : 1000) ** " kmgt".indexOf(unit.toLowerCase()),
  );
  return Number.isSafeInteger(sizeBytes) ? sizeBytes : undefined;
}
