/**
 * Parses the `--cdc-config` file, in rqlite's format: the endpoint, the filter and the retry policy
 * for change events.
 */
import { parseDuration } from "../base/duration.ts";
import {
  asJsonFields,
  booleanField,
  InvalidSettingsError,
  type JsonFields,
  parseSettingsOrFail,
  parseSettingsText,
  stringField,
} from "../base/settings_text.ts";
import { tableFilterError } from "../command/table_filter.ts";

/** The endpoint value that writes events to standard output. */
export const STDOUT = "stdout";

/**
 * Upper limit for each duration. Their sum must stay well below the retention of change events,
 * which ends one hour after the feed last renewed its registration in the log.
 */
const DURATION_MS_MAX = 10 * 60_000;

/** The contents of the `--cdc-config` file. Durations are in milliseconds. */
export interface FeedSettings {
  /** A URL, which may hold secrets, or `STDOUT`. */
  readonly endpoint: string;
  /** "" for none. */
  readonly serviceId: string;
  readonly rowIdsOnly: boolean;
  /** A regular expression; "" for all tables. */
  readonly tableFilter: string;
  /** Maximum number of log entries per request. */
  readonly batchCountMax: number;
  /** How long a partial batch waits for more entries. */
  readonly batchDelayMs: number;
  /** How often the delivered index (the high watermark) is written to the log. */
  readonly deliveredIntervalMs: number;
  readonly timeoutMs: number;
  /** A batch is dropped after this many retries. Infinite by default. */
  readonly retriesMax: number;
  readonly backoffMsMin: number;
  /** The backoff doubles up to this limit. Equals `backoffMsMin` for the linear policy. */
  readonly backoffMsMax: number;
  readonly tls: FeedTls;
}

/** TLS settings. The paths name PEM files, and are undefined if not set. */
export interface FeedTls {
  readonly caPath: string | undefined;
  readonly certificatePath: string | undefined;
  readonly keyPath: string | undefined;
  /** The name to verify in the endpoint's certificate; undefined for its host name. */
  readonly serverName: string | undefined;
  /** Whether certificate verification is disabled. */
  readonly isUnverified: boolean;
}

const KNOWN: ReadonlySet<string> = new Set([
  "endpoint",
  "service_id",
  "row_ids_only",
  "table_filter",
  "tls",
  "max_batch_size",
  "max_batch_delay",
  "high_watermark_interval",
  "transmit_timeout",
  "transmit_max_retries",
  "transmit_retry_policy",
  "transmit_min_backoff",
  "transmit_max_backoff",
]);

/** rqlite has used two names for each policy. */
const POLICIES: ReadonlyMap<string, "linear" | "exponential"> = new Map([
  ["", "linear"],
  ["linear", "linear"],
  ["LinearRetryPolicy", "linear"],
  ["exponential", "exponential"],
  ["ExponentialRetryPolicy", "exponential"],
]);

/** Whether the value of `--cdc-config` is an endpoint rather than the path of a file. */
export function isEndpoint(flag: string): boolean {
  return flag === STDOUT || /^https?:/i.test(flag);
}

/** Parses the file's text. @throws {FatalError} (status 1) that names the invalid field. */
export function parseFeedSettings(
  text: string,
  environment: Readonly<Record<string, string>>,
): FeedSettings {
  return readFeedSettings(parseSettingsText(text, environment));
}

/** Like `parseFeedSettings`, for JSON that is already parsed. */
export function readFeedSettings(json: unknown): FeedSettings {
  return parseSettingsOrFail("-cdc-config", () => settingsOf(json));
}

function settingsOf(json: unknown): FeedSettings {
  const file = asJsonFields(json, "the file");
  const unknown = Object.keys(file).find((name) => !KNOWN.has(name));
  if (unknown !== undefined) throw new InvalidSettingsError(`unknown field ${unknown}`);
  const policy = POLICIES.get(stringField(file, "transmit_retry_policy"));
  if (policy === undefined) {
    throw new InvalidSettingsError("transmit_retry_policy must be linear or exponential");
  }
  const backoffMsMin = durationOf(file, "transmit_min_backoff", "1s");
  const backoffMsMax = durationOf(file, "transmit_max_backoff", "30s");
  return {
    endpoint: checkEndpoint(stringField(file, "endpoint")),
    serviceId: stringField(file, "service_id"),
    rowIdsOnly: booleanField(file, "row_ids_only"),
    tableFilter: checkFilter(stringField(file, "table_filter")),
    batchCountMax: countOf(file, "max_batch_size", { initial: 100, min: 1 }),
    batchDelayMs: durationOf(file, "max_batch_delay", "200ms"),
    deliveredIntervalMs: durationOf(file, "high_watermark_interval", "1s"),
    timeoutMs: durationOf(file, "transmit_timeout", "5s"),
    retriesMax: countOf(file, "transmit_max_retries", { initial: Infinity, min: 0 }),
    backoffMsMin,
    backoffMsMax: policy === "linear" ? backoffMsMin : Math.max(backoffMsMin, backoffMsMax),
    tls: tlsOf(asJsonFields(file.tls ?? {}, "tls")),
  };
}

function checkEndpoint(endpoint: string): string {
  if (endpoint === STDOUT) return endpoint;
  // The URL may contain secrets, so the errors do not quote it.
  if (!/^https?:/i.test(endpoint) || !URL.canParse(endpoint)) {
    throw new InvalidSettingsError(
      "endpoint must be a URL that begins with http:// or https://, or stdout",
    );
  }
  const { username, password } = new URL(endpoint);
  try {
    decodeURIComponent(username + password);
    return endpoint;
  } catch (error) {
    if (!(error instanceof URIError)) throw error;
    throw new InvalidSettingsError(
      "a % in the endpoint's user name or password must be written as %25",
    );
  }
}

function checkFilter(filter: string): string {
  const fault = tableFilterError(filter);
  if (fault === undefined) return filter;
  throw new InvalidSettingsError(`table_filter: ${fault}`);
}

function tlsOf(tls: JsonFields): FeedTls {
  const settings = {
    caPath: stringField(tls, "ca_cert_file") || undefined,
    certificatePath: stringField(tls, "cert_file") || undefined,
    keyPath: stringField(tls, "key_file") || undefined,
    serverName: stringField(tls, "server_name") || undefined,
    isUnverified: booleanField(tls, "insecure_skip_verify"),
  };
  if ((settings.certificatePath === undefined) !== (settings.keyPath === undefined)) {
    throw new InvalidSettingsError("tls.cert_file and tls.key_file must be given together");
  }
  return settings;
}

function durationOf(fields: JsonFields, name: string, initial: string): number {
  const durationMs = parseDuration(stringField(fields, name) || initial) ?? 0;
  if (!(durationMs >= 1 && durationMs <= DURATION_MS_MAX)) {
    throw new InvalidSettingsError(`${name} must be a duration such as ${initial}, up to 10m`);
  }
  return durationMs;
}

function countOf(
  fields: JsonFields,
  name: string,
  { initial, min }: { readonly initial: number; readonly min: number },
): number {
  const value = fields[name] ?? initial;
  const isCount = value === initial || (Number.isSafeInteger(value) && Number(value) >= min);
  if (!isCount) throw new InvalidSettingsError(`${name} must be a whole number of at least ${min}`);
  return Number(value);
}
