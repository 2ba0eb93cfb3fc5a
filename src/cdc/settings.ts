/**
 * The file of `--cdc-config`, in rqlite's form: where changes go, which ones, and how often it is tried.
 */
import { parseDuration } from "../base/duration.ts";
import {
  isOn,
  type Members,
  membersOf,
  parseSettingsText,
  textOf,
  UnusableSettings,
  useSettings,
} from "../base/settings_text.ts";
import { tableFilterFault } from "../command/table_filter.ts";

/** The endpoint that is the process's own output. */
export const STDOUT = "stdout";

/**
 * The longest of the durations: all of them together must be over well before changes are no longer kept, which is an
 * hour after the log has last heard that they are wanted.
 */
const DURATION_MS_MAX = 10 * 60_000;

/** What the file says. Durations are in milliseconds. */
export interface FeedSettings {
  /** A URL, which may hold secrets, or `STDOUT`. */
  readonly endpoint: string;
  /** "" for none. */
  readonly serviceId: string;
  readonly rowIdsOnly: boolean;
  /** A regular expression; "" for all tables. */
  readonly tableFilter: string;
  /** Entries of the log that go in one request. */
  readonly batchCountMax: number;
  /** How often it is looked for changes. */
  readonly batchDelayMs: number;
  /** How often the others hear what has arrived. */
  readonly deliveredIntervalMs: number;
  readonly timeoutMs: number;
  /** After so many further attempts a request is given up; infinite unless told. */
  readonly retriesMax: number;
  readonly backoffMsMin: number;
  /** The pause doubles up to here; equal to the least one where it stays as it is. */
  readonly backoffMsMax: number;
  readonly tls: FeedTls;
}

/** Paths of files in PEM; undefined where there is none. */
export interface FeedTls {
  readonly caPath: string | undefined;
  readonly certificatePath: string | undefined;
  readonly keyPath: string | undefined;
  /** For whom the endpoint's certificate has to be; undefined: for its host. */
  readonly serverName: string | undefined;
  /** Whether any certificate will do. */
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

/** rqlite has had two names for each. */
const POLICIES: ReadonlyMap<string, "linear" | "exponential"> = new Map([
  ["", "linear"],
  ["linear", "linear"],
  ["LinearRetryPolicy", "linear"],
  ["exponential", "exponential"],
  ["ExponentialRetryPolicy", "exponential"],
]);

/** Whether `--cdc-config` is an endpoint by itself, and not the path of a file. */
export function isEndpoint(flag: string): boolean {
  return flag === STDOUT || /^https?:/i.test(flag);
}

/** The settings in a file's text. @throws {FatalError} (1) that names the member which cannot be used. */
export function parseFeedSettings(
  text: string,
  environment: Readonly<Record<string, string>>,
): FeedSettings {
  return readFeedSettings(parseSettingsText(text, environment));
}

/** The settings in a file's JSON. @throws as `parseFeedSettings`. */
export function readFeedSettings(json: unknown): FeedSettings {
  return useSettings("-cdc-config", () => settingsOf(json));
}

function settingsOf(json: unknown): FeedSettings {
  const file = membersOf(json, "the file");
  const unknown = Object.keys(file).find((name) => !KNOWN.has(name));
  if (unknown !== undefined) throw new UnusableSettings(`it has no member ${unknown}`);
  const policy = POLICIES.get(textOf(file, "transmit_retry_policy"));
  if (policy === undefined) {
    throw new UnusableSettings("transmit_retry_policy must be linear or exponential");
  }
  const backoffMsMin = durationOf(file, "transmit_min_backoff", "1s");
  const backoffMsMax = durationOf(file, "transmit_max_backoff", "30s");
  return {
    endpoint: checkEndpoint(textOf(file, "endpoint")),
    serviceId: textOf(file, "service_id"),
    rowIdsOnly: isOn(file, "row_ids_only"),
    tableFilter: checkFilter(textOf(file, "table_filter")),
    batchCountMax: countOf(file, "max_batch_size", { initial: 100, min: 1 }),
    batchDelayMs: durationOf(file, "max_batch_delay", "200ms"),
    deliveredIntervalMs: durationOf(file, "high_watermark_interval", "1s"),
    timeoutMs: durationOf(file, "transmit_timeout", "5s"),
    retriesMax: countOf(file, "transmit_max_retries", { initial: Infinity, min: 0 }),
    backoffMsMin,
    backoffMsMax: policy === "linear" ? backoffMsMin : Math.max(backoffMsMin, backoffMsMax),
    tls: tlsOf(membersOf(file.tls ?? {}, "tls")),
  };
}

function checkEndpoint(endpoint: string): string {
  if (endpoint === STDOUT) return endpoint;
  // What it is may be a secret, so it is not repeated.
  if (!/^https?:/i.test(endpoint) || !URL.canParse(endpoint)) {
    throw new UnusableSettings(
      "endpoint must be a URL that begins with http:// or https://, or stdout",
    );
  }
  const { username, password } = new URL(endpoint);
  try {
    decodeURIComponent(username + password);
    return endpoint;
  } catch (error) {
    if (!(error instanceof URIError)) throw error;
    throw new UnusableSettings("a % in the name or password of endpoint must be %25");
  }
}

function checkFilter(filter: string): string {
  const fault = tableFilterFault(filter);
  if (fault === undefined) return filter;
  throw new UnusableSettings(`table_filter: ${fault}`);
}

function tlsOf(tls: Members): FeedTls {
  const settings = {
    caPath: textOf(tls, "ca_cert_file") || undefined,
    certificatePath: textOf(tls, "cert_file") || undefined,
    keyPath: textOf(tls, "key_file") || undefined,
    serverName: textOf(tls, "server_name") || undefined,
    isUnverified: isOn(tls, "insecure_skip_verify"),
  };
  if ((settings.certificatePath === undefined) !== (settings.keyPath === undefined)) {
    throw new UnusableSettings("tls.cert_file and tls.key_file go together");
  }
  return settings;
}

function durationOf(members: Members, name: string, initial: string): number {
  const durationMs = parseDuration(textOf(members, name) || initial) ?? 0;
  if (!(durationMs >= 1 && durationMs <= DURATION_MS_MAX)) {
    throw new UnusableSettings(`${name} must be a duration such as ${initial}, up to 10m`);
  }
  return durationMs;
}

function countOf(
  members: Members,
  name: string,
  { initial, min }: { readonly initial: number; readonly min: number },
): number {
  const value = members[name] ?? initial;
  const isCount = value === initial || (Number.isSafeInteger(value) && Number(value) >= min);
  if (!isCount) throw new UnusableSettings(`${name} must be a whole number of at least ${min}`);
  return Number(value);
}
