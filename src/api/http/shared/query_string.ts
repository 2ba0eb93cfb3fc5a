/**
 * Parses and validates query strings. The API does this for every path, before routing. A flag is
 * true if present, whatever its value. For a repeated key the first value wins. Unknown keys are
 * ignored.
 *
 * `QueryStrings` caches the results for short strings, because clients repeat the same few.
 */
import { OperatingError } from "../../../base/errors/errors.ts";
import { parseDuration } from "../../../base/formats/duration.ts";
import {
  type BackupRequest,
  FORMAT,
  type ReadLevel,
  type ResultFormat,
} from "../../../command/request.ts";
import {
  DURATION_MS_MAX,
  LINEARIZABLE_TIMEOUT_MS_DEFAULT,
  QUERY_STRING_CACHED_LENGTH_MAX,
  QUERY_STRINGS_CACHED_MAX,
  TIMEOUT_MS_DEFAULT,
} from "../limits.ts";

/** The parsed query string. Durations are whole milliseconds, at least 0. */
export interface RequestOptions {
  readonly q: string | undefined;
  readonly pretty: boolean;
  readonly timings: boolean;
  readonly transaction: boolean;
  readonly raftIndex: boolean;
  readonly stateIndex: boolean;
  /** Combines `associative`, `timings`, `blob_array`, `qualify_columns` and `errors`. */
  readonly format: ResultFormat;
  /** For /db/query: results in the form of libSQL's protocol. */
  readonly typed: boolean;
  /** Undefined if the requested level is unknown. */
  readonly level: ReadLevel | undefined;
  readonly freshnessMs: number;
  readonly freshnessStrict: boolean;
  readonly linearizableTimeoutMs: number;
  readonly timeoutMs: number;
  readonly dbTimeoutMs: number;
  readonly redirect: boolean;
  readonly queue: boolean;
  readonly wait: boolean;
  readonly noLeader: boolean;
  /** For /readyz: what a proxy asks of the node. */
  readonly leader: boolean;
  readonly open: boolean;
  readonly trailingLogs: number;
  /** The index that this node must have applied before a read; 0 for none. */
  readonly minIndex: number;
  /** Not validated, because only DELETE /running-write uses it and other routes ignore it. */
  readonly index: string | undefined;
  readonly nonVoters: boolean;
  readonly health: boolean;
  readonly version: string | undefined;
  readonly sync: boolean;
  /** Never empty: an empty `key` selects everything, so it becomes undefined. */
  readonly key: string | undefined;
  readonly backup: BackupRequest;
}

/** The read consistency levels, for validation and for the error message that lists them. */
export const READ_LEVELS: readonly ReadLevel[] = [
  "none",
  "weak",
  "linearizable",
  "strong",
  "auto",
];

/** A caching parser of query strings. */
export class QueryStrings {
  readonly #cache = new Map<string, RequestOptions>();

  /** @param query The text after the question mark. @throws {OperatingError} `bad_request` */
  parse(query: string): RequestOptions {
    const cached = this.#cache.get(query);
    if (cached !== undefined) return cached;
    const options = parseQueryString(query);
    if (query.length <= QUERY_STRING_CACHED_LENGTH_MAX) {
      if (this.#cache.size === QUERY_STRINGS_CACHED_MAX) this.#cache.clear();
      this.#cache.set(query, options);
    }
    return options;
  }
}

/** Parses a query string. @throws {OperatingError} `bad_request`, with rqlite's error text. */
export function parseQueryString(query: string): RequestOptions {
  const values = decodePairs(query);
  if (values.has("freshness_strict") && !values.has("freshness")) {
    throw new OperatingError("bad_request", "freshness_strict requires freshness");
  }
  const timeoutMs = duration(values, { name: "timeout", fallbackMs: TIMEOUT_MS_DEFAULT });
  const freshnessMs = duration(values, { name: "freshness", fallbackMs: 0 });
  const dbTimeoutMs = duration(values, { name: "db_timeout", fallbackMs: 0 });
  const linearizableTimeoutMs = duration(values, {
    name: "linearizable_timeout",
    fallbackMs: LINEARIZABLE_TIMEOUT_MS_DEFAULT,
  });
  integer(values, "retries");
  const trailingLogs = integer(values, "trailing_logs");
  const minIndex = integer(values, "min_index");
  const q = values.get("q");
  if (q === "") throw new OperatingError("bad_request", "query parameter not set");
  return {
    q,
    pretty: values.has("pretty"),
    timings: values.has("timings"),
    transaction: values.has("transaction"),
    raftIndex: values.has("raft_index"),
    stateIndex: values.has("state_index"),
    format: resultFormat(values),
    typed: values.has("typed"),
    level: readLevel(values.get("level")),
    freshnessMs,
    freshnessStrict: values.has("freshness_strict"),
    linearizableTimeoutMs,
    timeoutMs,
    dbTimeoutMs,
    redirect: values.has("redirect"),
    queue: values.has("queue"),
    wait: values.has("wait"),
    noLeader: values.has("noleader"),
    leader: values.has("leader"),
    open: values.has("open"),
    trailingLogs,
    minIndex,
    index: values.get("index"),
    nonVoters: values.has("nonvoters"),
    health: values.has("health"),
    version: values.get("ver"),
    sync: values.has("sync"),
    key: values.get("key") || undefined,
    backup: backupRequest(values),
  };
}

/** An unknown `fmt` means binary. `tables` is comma-separated. */
function backupRequest(values: Values): BackupRequest {
  const requested = values.get("fmt")?.toLowerCase();
  const tables = (values.get("tables") ?? "").split(",").map((name) => name.trim());
  return {
    format: requested === "sql" || requested === "delete" || requested === "tar"
      ? requested
      : "binary",
    vacuum: values.has("vacuum"),
    compress: values.has("compress"),
    tables: tables.filter((name) => name !== ""),
  };
}

type Values = ReadonlyMap<string, string>;

function decodePairs(query: string): Values {
  const values = new Map<string, string>();
  for (const pair of query.split("&")) {
    if (pair === "") continue;
    if (pair.includes(";")) {
      throw new OperatingError("bad_request", "invalid semicolon separator in query");
    }
    const equals = pair.indexOf("=");
    const key = decodeComponent(equals === -1 ? pair : pair.slice(0, equals));
    const value = equals === -1 ? "" : decodeComponent(pair.slice(equals + 1));
    if (!values.has(key)) values.set(key, value);
  }
  return values;
}

/** `+` is a space. Escapes encode UTF-8 bytes, and invalid UTF-8 becomes U+FFFD. */
function decodeComponent(text: string): string {
  const spaced = text.includes("+") ? text.replaceAll("+", " ") : text;
  const percent = spaced.indexOf("%");
  if (percent === -1) return spaced;
  const bad = /%(?![0-9a-fA-F]{2})/.exec(spaced);
  if (bad !== null) {
    const escape = JSON.stringify(spaced.slice(bad.index, bad.index + 3));
    throw new OperatingError("bad_request", `invalid URL escape ${escape}`);
  }
  try {
    return decodeURIComponent(spaced);
  } catch (error) {
    if (error instanceof URIError) return decodeLeniently(spaced);
    throw error;
  }
}

function decodeLeniently(text: string): string {
  const bytes: number[] = [];
  for (const part of text.split(/(%..)/)) {
    if (part.startsWith("%")) bytes.push(Number.parseInt(part.slice(1), 16));
    else for (const byte of new TextEncoder().encode(part)) bytes.push(byte);
  }
  return new TextDecoder().decode(Uint8Array.from(bytes));
}

function duration(
  values: Values,
  options: { readonly name: string; readonly fallbackMs: number },
): number {
  const text = values.get(options.name);
  if (text === undefined) return options.fallbackMs;
  const durationMs = parseDuration(text);
  if (durationMs === undefined) {
    throw new OperatingError("bad_request", `${options.name} is not a valid duration`);
  }
  // Round up, so that a duration under a millisecond does not become 0, which means "no limit".
  return Math.min(Math.max(Math.ceil(durationMs), 0), DURATION_MS_MAX);
}

function integer(values: Values, name: string): number {
  const text = values.get(name);
  if (text === undefined) return 0;
  if (!/^[+-]?\d{1,19}$/.test(text) || BigInt.asIntN(64, BigInt(text)) !== BigInt(text)) {
    throw new OperatingError("bad_request", `${name} is not a valid integer`);
  }
  return Math.min(Math.max(Number(text), 0), Number.MAX_SAFE_INTEGER);
}

function readLevel(text: string | undefined): ReadLevel | undefined {
  if (text === undefined || text === "") return "default";
  const lower = text.toLowerCase();
  return READ_LEVELS.find((level) => level === lower);
}

function resultFormat(values: Values): ResultFormat {
  let format = 0;
  if (values.has("associative")) format |= FORMAT.associative;
  if (values.has("timings")) format |= FORMAT.timings;
  if (values.has("blob_array")) format |= FORMAT.blobArray;
  if (values.has("qualify_columns")) format |= FORMAT.qualifyColumns;
  const errors = values.get("errors")?.toLowerCase();
  if (errors !== "v1") format |= errors === "v2" ? FORMAT.errorCodes : FORMAT.bothErrors;
  return format;
}
