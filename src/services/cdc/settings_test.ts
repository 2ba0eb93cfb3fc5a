import { deepStrictEqual, fail, throws } from "node:assert/strict";
import type { SettingsSource } from "../../base/formats/settings_file.ts";
import { isEndpoint, parseFeedSettings } from "./settings.ts";

function sourceOf(content: string, environment: Record<string, string>): SettingsSource {
  return { subject: "cdc.json", content, environment, warn: fail };
}

const NO_TLS = {
  caPath: undefined,
  certificatePath: undefined,
  keyPath: undefined,
  serverName: undefined,
  isUnverified: false,
};

Deno.test("parseFeedSettings() reads rqlite's file, and expands environment variables", () => {
  const text = `{"endpoint": "https://host/$TOKEN", "service_id": "s", "row_ids_only": true,
    "table_filter": "^(a|b)$", "tls": {"ca_cert_file": "ca", "cert_file": "c", "key_file": "k",
      "server_name": "n", "insecure_skip_verify": true},
    "max_batch_size": 5, "max_batch_delay": "50ms", "high_watermark_interval": "2s",
    "transmit_timeout": "3s", "transmit_max_retries": 0, "transmit_min_backoff": "100ms",
    "transmit_retry_policy": "ExponentialRetryPolicy", "transmit_max_backoff": "5s"}`;
  deepStrictEqual(parseFeedSettings(sourceOf(text, { TOKEN: "secret" })), {
    endpoint: "https://host/secret",
    serviceId: "s",
    rowIdsOnly: true,
    tableFilter: "^(a|b)$",
    batchCountMax: 5,
    batchDelayMs: 50,
    deliveredIntervalMs: 2000,
    timeoutMs: 3000,
    timestampUnit: "us",
    retriesMax: 0,
    backoffMsMin: 100,
    backoffMsMax: 5000,
    tls: {
      caPath: "ca",
      certificatePath: "c",
      keyPath: "k",
      serverName: "n",
      isUnverified: true,
    },
  });
});

Deno.test("parseFeedSettings() requires only an endpoint, and retries forever by default", () => {
  const { retriesMax, backoffMsMin, backoffMsMax, tls } = parseFeedSettings(sourceOf(
    '{"endpoint": "stdout"}',
    {},
  ));
  deepStrictEqual([retriesMax, backoffMsMin, backoffMsMax, tls], [Infinity, 1000, 1000, NO_TLS]);
});

const REFUSED: readonly (readonly [members: string, reason: RegExp])[] = [
  ['"endpoint": "host"', /: endpoint must be a URL that begins with http/],
  [
    '"endpoint": "http://a:%@b"',
    /: a % in the endpoint's user name or password must be written as %25$/,
  ],
  ['"endpoint": "stdout", "table_filter": "("', /: table_filter: .*missing closing/],
  ['"endpoint": "stdout", "max_batch_size": 1.5', /: max_batch_size must be a whole number of at/],
  ['"endpoint": "stdout", "max_batch_delay": "1"', /: max_batch_delay must be a duration such as/],
  [
    '"endpoint": "stdout", "high_watermark_interval": "2h"',
    /: high_watermark_interval .* up to 10m/,
  ],
  ['"endpoint": "stdout", "transmit_retry_policy": "x"', /: transmit_retry_policy must be linear/],
  [
    '"endpoint": "stdout", "tls": {"cert_file": "c"}',
    /: tls.cert_file and tls.key_file must be given together/,
  ],
];

Deno.test("parseFeedSettings() names the invalid field", () => {
  for (const [members, reason] of REFUSED) {
    throws(() => parseFeedSettings(sourceOf(`{${members}}`, {})), reason);
  }
  throws(() => parseFeedSettings(sourceOf("[]", {})), /: the file must be a JSON object$/);
});

Deno.test("isEndpoint() distinguishes a URL from a file path", () => {
  const flags = ["http://a", "HTTPS://a", "stdout", "./http.json"];
  deepStrictEqual(flags.map(isEndpoint), [true, true, true, false]);
});

Deno.test("parseFeedSettings() accepts rqlite's -1 for endless retries, and its unit of time on request", () => {
  const parse = (more: string) => parseFeedSettings(sourceOf(`{"endpoint": "stdout"${more}}`, {}));
  const { retriesMax, timestampUnit } = parse(
    ', "transmit_max_retries": -1, "timestamp_unit": "ms"',
  );
  deepStrictEqual([retriesMax, timestampUnit, parse("").timestampUnit], [Infinity, "ms", "us"]);
  throws(() => parse(', "transmit_max_retries": -2'), /at least -1/);
  throws(() => parse(', "timestamp_unit": "s"'), /timestamp_unit must be us or ms/);
});
