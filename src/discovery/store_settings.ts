/**
 * Builds the etcd or Consul key through which nodes find each other from `-disco-config`. The
 * fields are rqlite's: `endpoints`, `username` and `password` for etcd; `address`, `scheme`,
 * `datacenter`, `namespace`, `partition`, `token` and `basic_auth` for Consul; `tls_config` for
 * both. Empty fields count as missing. Unknown fields are ignored, except in `tls_config`.
 */
import { formatAuthorization } from "../auth/credentials.ts";
import type { DiscoveryConfig } from "../config/config.ts";
import { tlsFetch } from "../os/deno_tls_fetch.ts";
import type { Fetch } from "../os/fetch.ts";
import { loadPem } from "../transport/tls/pem_files.ts";
import { ConsulKey } from "./consul_key.ts";
import { EtcdKey } from "./etcd_key.ts";
import type { SharedKey } from "./shared_key.ts";
import {
  type DiscoverySettings,
  invalidSettings,
  readDiscoverySettings,
} from "./discovery_settings.ts";

const ETCD_DEFAULT = "localhost:2379";
const CONSUL_DEFAULT = "localhost:8500";

/** Reads files but does not connect. @throws {FatalError} (status 1) naming the invalid setting. */
export async function openSharedKey(
  { mode, key, settings: text }: DiscoveryConfig,
): Promise<SharedKey> {
  const settings = await readDiscoverySettings(text);
  const tls = membersOf(settings, "tls_config");
  const hasTls = Object.keys(tls).length > 0;
  const scheme = textOf(settings, "scheme") || (hasTls ? "https" : "http");
  const fetch = hasTls ? await fetchWith(tls) : globalThis.fetch;
  if (mode === "consul-kv") {
    const endpoint = urlOf(textOf(settings, "address") || CONSUL_DEFAULT, scheme);
    return new ConsulKey(`${key}/leader`, { endpoint, ...consulScope(settings) }, fetch);
  }
  const { endpoints = [ETCD_DEFAULT] } = settings;
  if (!Array.isArray(endpoints) || endpoints.length === 0) {
    throw invalidSettings('endpoints must look like ["localhost:2379"]');
  }
  const name = textOf(settings, "username");
  return new EtcdKey(`/${key}/leader`, {
    endpoints: endpoints.map((each) => urlOf(String(each), scheme)),
    login: name === "" ? undefined : { name, password: textOf(settings, "password") },
  }, fetch);
}

/** Builds Consul's scope parameters and authentication headers. */
function consulScope(
  settings: DiscoverySettings,
): Pick<ConstructorParameters<typeof ConsulKey>[1], "scope" | "headers"> {
  const login = membersOf(settings, "basic_auth");
  const [name, password] = [textOf(login, "username"), textOf(login, "password")];
  return {
    scope: withoutEmpty({
      dc: textOf(settings, "datacenter"),
      ns: textOf(settings, "namespace"),
      partition: textOf(settings, "partition"),
    }),
    headers: withoutEmpty({
      "x-consul-token": textOf(settings, "token"),
      authorization: name === "" ? "" : formatAuthorization(`${name}:${password}`),
    }),
  };
}

/** Creates a `fetch` that uses the CA and the client certificate in the given PEM files. */
async function fetchWith(tls: DiscoverySettings): Promise<Fetch> {
  const { ca_file: ca, cert_file: certificate, key_file: key, ...others } = tls;
  const [other] = Object.keys(others);
  if (other !== undefined) {
    throw invalidSettings(`tls_config supports only ca_file, cert_file and key_file, not ${other}`);
  }
  if ((certificate === undefined) !== (key === undefined)) {
    throw invalidSettings("cert_file and key_file of tls_config must be given together");
  }
  try {
    return await tlsFetch(
      await loadPem({
        caPath: pathOf(ca),
        certificatePath: pathOf(certificate),
        keyPath: pathOf(key),
      }),
    );
  } catch (cause) {
    if (!(cause instanceof Error)) throw cause;
    throw invalidSettings(`tls_config: ${cause.message}`);
  }
}

function pathOf(setting: unknown): string | undefined {
  return setting === undefined ? undefined : String(setting);
}

/** Accepts `host:port` or a complete URL. */
function urlOf(text: string, scheme: string): string {
  const url = text.includes("://") ? text : `${scheme}://${text}`;
  if (!URL.canParse(url)) {
    throw invalidSettings(`${JSON.stringify(text)} must be host:port or a URL`);
  }
  return url.replace(/\/+$/, "");
}

function textOf(settings: DiscoverySettings, name: string): string {
  const value = settings[name] ?? "";
  if (typeof value !== "string") throw invalidSettings(`${name} must be a string`);
  return value;
}

function membersOf(settings: DiscoverySettings, name: string): DiscoverySettings {
  const value = settings[name] ?? {};
  if (typeof value !== "object" || Array.isArray(value)) {
    throw invalidSettings(`${name} must be an object`);
  }
  return withoutEmpty({ ...value });
}

function withoutEmpty<Value>(members: Readonly<Record<string, Value>>): Record<string, Value> {
  return Object.fromEntries(Object.entries(members).filter(([, value]) => value));
}
