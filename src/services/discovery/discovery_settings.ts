/**
 * Reads -disco-config: inline JSON or the path of a JSON file. Environment variables are expanded.
 */
import { FatalError } from "../../base/errors/errors.ts";
import { type JsonFields, parseSettings } from "../../base/formats/settings_file.ts";
import type { DiscoveryConfig } from "../../config/config.ts";
import { readSettingsSource } from "../../base/os/deno_settings_file.ts";

/** The parsed JSON object, not yet validated. */
export type DiscoverySettings = JsonFields;

/** Receives the warnings about unset variables. */
export interface SettingsLogger {
  warn(message: string): void;
}

/** Options of etcd's Go client, which rqlite takes and which have no effect here. */
const ETCD_TUNING = [
  "auto-sync-interval",
  "dial-timeout",
  "dial-keep-alive-time",
  "dial-keep-alive-timeout",
  "reject-old-cluster",
  "permit-without-stream",
  "max-unary-retries",
  "backoff-wait-between",
  "backoff-jitter-fraction",
];

const KEYS: Readonly<Record<DiscoveryConfig["mode"], readonly string[]>> = {
  "dns": ["name", "port"],
  "dns-srv": ["name", "service"],
  "etcd-kv": ["endpoints", "username", "password", "scheme", "tls_config", ...ETCD_TUNING],
  "consul-kv": [
    "address",
    "scheme",
    "datacenter",
    "namespace",
    "partition",
    "token",
    "token_file",
    "basic_auth",
    "tls_config",
  ],
};

const NESTED_KEYS = {
  basic_auth: ["username", "password"],
  tls_config: [
    "address",
    "ca_file",
    "ca_path",
    "ca_pem",
    "cert_file",
    "cert_pem",
    "key_file",
    "key_pem",
    "insecure_skip_verify",
  ],
};

/** @throws {FatalError} (status 1) if the file cannot be read or the JSON is invalid. */
export async function readDiscoverySettings(
  { mode, settings: text }: DiscoveryConfig,
  logger: SettingsLogger,
): Promise<DiscoverySettings> {
  if (text === "") return {};
  const source = text.trim().startsWith("{")
    ? {
      subject: "-disco-config",
      content: text,
      environment: Deno.env.toObject(),
      warn: (message: string): void => logger.warn(message),
    }
    : await readSettingsSource(text, "-disco-config", logger);
  return parseSettings(source, (file) => {
    const settings = { ...file.fields(file.json ?? {}, "the settings", KEYS[mode]) };
    for (const [name, known] of Object.entries(NESTED_KEYS)) {
      if (KEYS[mode].includes(name)) {
        settings[name] = file.fields(settings[name] ?? {}, name, known);
      }
    }
    return settings;
  });
}

/** Creates the error for an invalid -disco-config. */
export function invalidSettings(reason: string): FatalError {
  return new FatalError(1, `Cannot use -disco-config: ${reason}`);
}

/** Reads a string field; "" if it is missing. */
export function textOf(settings: DiscoverySettings, name: string): string {
  const value = settings[name] ?? "";
  if (typeof value !== "string") throw invalidSettings(`${name} must be a string`);
  return value;
}

/** Reads an object field, without its empty members. */
export function membersOf(settings: DiscoverySettings, name: string): DiscoverySettings {
  const value = settings[name] ?? {};
  if (typeof value !== "object" || Array.isArray(value)) {
    throw invalidSettings(`${name} must be an object`);
  }
  return withoutEmpty({ ...value });
}

export function withoutEmpty<Value>(
  members: Readonly<Record<string, Value>>,
): Record<string, Value> {
  return Object.fromEntries(Object.entries(members).filter(([, value]) => value));
}
