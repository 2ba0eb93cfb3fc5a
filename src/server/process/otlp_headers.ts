/**
 * Reads the headers of OTLP requests from the environment, as OpenTelemetry's exporter specification
 * defines them: `name=value,name=value`, with percent-encoded values.
 */

/** The first one that is set replaces the other. An empty variable counts as unset. */
const VARIABLES = ["OTEL_EXPORTER_OTLP_METRICS_HEADERS", "OTEL_EXPORTER_OTLP_HEADERS"] as const;

/** What gRPC allows in text metadata. A name that ends in `-bin` needs a binary value. */
const NAME = /^[0-9a-z_.-]+(?<!-bin)$/;
const VALUE = /^[ -~]*$/;

export interface OtlpHeaders {
  readonly headers: Readonly<Record<string, string>>;
  /** The entries that are left out. They are named by position, because they may hold secrets. */
  readonly invalid: readonly { readonly variable: string; readonly position: number }[];
}

export function otlpHeaders(environment: Readonly<Record<string, string>>): OtlpHeaders {
  const variable = VARIABLES.find((name) => environment[name]?.trim()) ?? VARIABLES[0];
  const headers: [string, string][] = [];
  const invalid: { variable: string; position: number }[] = [];
  for (const [at, entry] of (environment[variable] ?? "").split(",").entries()) {
    if (entry.trim() === "") continue;
    const header = parseEntry(entry);
    if (header === undefined) invalid.push({ variable, position: at + 1 });
    else headers.push(header);
  }
  return { headers: Object.fromEntries(headers), invalid };
}

function parseEntry(entry: string): [string, string] | undefined {
  // Later equals signs belong to the value, as in Base64.
  const split = entry.indexOf("=");
  if (split < 0) return undefined;
  const name = entry.slice(0, split).trim().toLowerCase();
  const value = entry.slice(split + 1).trim()
    .replaceAll(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(Number.parseInt(hex, 16)));
  return NAME.test(name) && VALUE.test(value) ? [name, value] : undefined;
}
