/**
 * Parses the `--cdc-config` file, in rqlite's format: the endpoint, the filter and the retry policy
 * for change events.
 */
import { AssertionError } from "../../base/errors/assert.ts";
import { formatDuration } from "../../base/formats/duration.ts";
import {
  booleanField,
  durationField,
  InvalidSettingsError,
  type JsonFields,
  parseSettings,
  type SettingsFile,
  type SettingsSource,
  stringField,
} from "../../base/formats/settings_file.ts";
import { tableFilterError } from "../../command/table_filter.ts";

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
  /** Of `commit_timestamp`. */
  readonly timestampUnit: "us" | "ms";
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

const TLS_KEYS = ["ca_cert_file", "cert_file", "key_file", "server_name", "insecure_skip_verify"];
const KEYS = [
  "endpoint",
  "service_id",
  "row_ids_only",
  "table_filter",
  "timestamp_unit",
  "tls",
  "max_batch_size",
  "max_batch_delay",
  "high_watermark_interval",
  "transmit_timeout",
  "transmit_max_retries",
  "transmit_retry_policy",
  "transmit_min_backoff",
  "transmit_max_backoff",
];

/** rqlite has used two names and a number for each policy. */
const POLICIES = new Map<unknown, "linear" | "exponential">([
  [0, "linear"],
  [1, "exponential"],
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

/** @throws {FatalError} that names the invalid field. */
export function parseFeedSettings(source: SettingsSource): FeedSettings {
  return parseSettings(source, settingsOf);
}

/** The settings of a file with just these fields. Variables are not expanded. */
export function readFeedSettings(fields: JsonFields): FeedSettings {
  const content = JSON.stringify(fields);
  return parseFeedSettings({
    subject: "-cdc-config",
    content,
    warn: (text) => {
      throw new AssertionError(text);
    },
  });
}

function settingsOf({ json, fields }: SettingsFile): FeedSettings {
  const file = fields(json, "the file", KEYS);
  const policy = POLICIES.get(file.transmit_retry_policy ?? "");
  if (policy === undefined) {
    throw new InvalidSettingsError("transmit_retry_policy must be linear or exponential");
  }
  const timestampUnit = stringField(file, "timestamp_unit") || "us";
  if (timestampUnit !== "us" && timestampUnit !== "ms") {
    throw new InvalidSettingsError("timestamp_unit must be us or ms");
  }
  const retriesMax = countOf(file, "transmit_max_retries", { initial: -1, min: -1 });
  const backoffMsMin = durationOf(file, "transmit_min_backoff", 1000);
  const backoffMsMax = durationOf(file, "transmit_max_backoff", 30_000);
  return {
    endpoint: checkEndpoint(stringField(file, "endpoint")),
    serviceId: stringField(file, "service_id"),
    rowIdsOnly: booleanField(file, "row_ids_only"),
    timestampUnit,
    tableFilter: checkFilter(stringField(file, "table_filter")),
    // As in rqlite, 0 selects the default.
    batchCountMax: countOf(file, "max_batch_size", { initial: 100, min: 0 }) || 100,
    batchDelayMs: durationOf(file, "max_batch_delay", 200),
    deliveredIntervalMs: durationOf(file, "high_watermark_interval", 1000),
    timeoutMs: durationOf(file, "transmit_timeout", 5000),
    retriesMax: retriesMax < 0 ? Infinity : retriesMax,
    backoffMsMin,
    backoffMsMax: policy === "linear" ? backoffMsMin : Math.max(backoffMsMin, backoffMsMax),
    tls: tlsOf(fields(file.tls ?? {}, "tls", TLS_KEYS)),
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

function durationOf(fields: JsonFields, name: string, initialMs: number): number {
  const durationMs = durationField(fields, name) ?? initialMs;
  if (!(durationMs >= 1 && durationMs <= DURATION_MS_MAX)) {
    throw new InvalidSettingsError(
      `${name} must be a duration such as "${
        formatDuration(initialMs)
      }" or a number of nanoseconds, from 1ms up to 10m`,
    );
  }
  return durationMs;
}

function countOf(
  fields: JsonFields,
  name: string,
  { initial, min }: { readonly initial: number; readonly min: number },
): number {
  const value = fields[name] ?? initial;
  const isCount = Number.isSafeInteger(value) && Number(value) >= min;
  if (!isCount) throw new InvalidSettingsError(`${name} must be a whole number of at least ${min}`);
  return Number(value);
}
