/**
 * Builds the etcd or Consul key through which nodes find each other from `-disco-config`. The
 * fields are rqlite's, plus `scheme` and `tls_config` for etcd. Empty fields count as missing. For
 * Consul, missing fields fall back to the environment variables of Consul's own client.
 */
import { formatAuthorization } from "../../api/auth/credentials.ts";
import type { DiscoveryConfig } from "../../config/config.ts";
import { readSettings } from "../../base/os/deno_settings_file.ts";
import { socketFetch } from "../../base/os/deno_socket_fetch.ts";
import { tlsFetch } from "../../base/os/deno_tls_fetch.ts";
import { ConsulKey } from "./consul_key.ts";
import type { SharedKey } from "./shared_key.ts";
import {
  type DiscoverySettings,
  invalidSettings,
  membersOf,
  readDiscoverySettings,
  type SettingsLogger,
  textOf,
  withoutEmpty,
} from "./discovery_settings.ts";
import { loadStoreTls } from "./store_tls.ts";

const ETCD_DEFAULT = "localhost:2379";
const CONSUL_DEFAULT = "localhost:8500";
const UNIX = "unix:";

/** Go's spellings of booleans. */
const TRUE = /^(1|t|true)$/i;
const FALSE = /^(0|f|false)$/i;

/** Reads files but does not connect. @throws {FatalError} (status 1) naming the invalid setting. */
export async function openSharedKey(
  config: DiscoveryConfig,
  logger: SettingsLogger,
): Promise<SharedKey> {
  const { mode, key } = config;
  const settings = await readDiscoverySettings(config, logger);
  return mode === "consul-kv"
    ? await openConsulKey(`${key}/leader`, settings)
    : await openEtcdKey(`/${key}/leader`, settings);
}

async function openEtcdKey(key: string, settings: DiscoverySettings): Promise<SharedKey> {
  const { endpoints = [ETCD_DEFAULT] } = settings;
  if (!Array.isArray(endpoints) || endpoints.length === 0) {
    throw invalidSettings('endpoints must look like ["localhost:2379"]');
  }
  const fields = membersOf(settings, "tls_config");
  const scheme = textOf(settings, "scheme") || (Object.keys(fields).length > 0 ? "https" : "http");
  const { ca, cert, key: privateKey, serverName, isUnverified } = await loadStoreTls(fields);
  const tls = {
    settings: { serverName, verifiesServers: isUnverified !== true },
    material: { ca, certificate: cert, key: privateKey },
  };
  const servers = endpoints.map((each) => {
    const url = urlOf(String(each), scheme);
    const { protocol, hostname, port } = url;
    if (protocol === UNIX) return { address: socketPathOf(url), isSocket: true, tls: undefined };
    // Ignoring the path could reach another etcd on the same host, and start a second cluster.
    if (/[^/]/.test(url.pathname)) {
      throw invalidSettings("endpoints must not have a path, because etcd is called over gRPC");
    }
    return protocol === "https:"
      ? { address: `${hostname}:${port || 443}`, tls }
      : { address: `${hostname}:${port || 80}`, tls: undefined };
  });
  const name = textOf(settings, "username");
  const login = name === "" ? undefined : { name, password: textOf(settings, "password") };
  // Imported lazily, since it loads grpc-js.
  const { EtcdKey } = await import("./etcd_key.ts");
  return new EtcdKey(key, { endpoints: servers, login });
}

async function openConsulKey(key: string, settings: DiscoverySettings): Promise<SharedKey> {
  const tls = membersOf(settings, "tls_config");
  const isSecure = "ca_file" in tls || "cert_file" in tls || TRUE.test(variable("HTTP_SSL"));
  const url = urlOf(
    textOf(settings, "address") || variable("HTTP_ADDR") || CONSUL_DEFAULT,
    textOf(settings, "scheme") || (isSecure ? "https" : "http"),
  );
  const fetch = url.protocol === UNIX
    ? socketFetch(socketPathOf(url))
    : url.protocol === "https:"
    ? await tlsFetch(await loadStoreTls({ ...consulTlsVariables(), ...tls }))
    : globalThis.fetch;
  const basic = membersOf(settings, "basic_auth");
  const [name, password] = [textOf(basic, "username"), textOf(basic, "password")];
  const login = name === "" ? variable("HTTP_AUTH") : `${name}:${password}`;
  return new ConsulKey(key, {
    endpoint: url.protocol === UNIX ? "http://localhost" : url.href.replace(/\/+$/, ""),
    scope: withoutEmpty({
      dc: textOf(settings, "datacenter"),
      ns: textOf(settings, "namespace") || variable("NAMESPACE"),
      partition: textOf(settings, "partition") || variable("PARTITION"),
    }),
    headers: withoutEmpty({
      "x-consul-token": await consulToken(settings),
      authorization: login && formatAuthorization(login.includes(":") ? login : `${login}:`),
    }),
  }, fetch);
}

function consulTlsVariables(): DiscoverySettings {
  return withoutEmpty({
    address: variable("TLS_SERVER_NAME"),
    ca_file: variable("CACERT"),
    ca_path: variable("CAPATH"),
    cert_file: variable("CLIENT_CERT"),
    key_file: variable("CLIENT_KEY"),
    insecure_skip_verify: FALSE.test(variable("HTTP_SSL_VERIFY")),
  });
}

/** As in Consul's client, settings take precedence over variables, and a file over a token. */
async function consulToken(settings: DiscoverySettings): Promise<string> {
  const read = async (path: string, source: string): Promise<string> =>
    path && (await readSettings(path, source)).trim();
  return await read(textOf(settings, "token_file"), "token_file in -disco-config") ||
    textOf(settings, "token") ||
    await read(variable("HTTP_TOKEN_FILE"), "CONSUL_HTTP_TOKEN_FILE") ||
    variable("HTTP_TOKEN");
}

/** Reads the environment variable `CONSUL_<name>`; "" if it is not set. */
function variable(name: string): string {
  return Deno.env.get(`CONSUL_${name}`) ?? "";
}

/** Accepts `host:port` or a complete URL. */
function urlOf(text: string, scheme: string): URL {
  const url = URL.parse(text.includes("://") ? text : `${scheme}://${text}`);
  if (url !== null && ["http:", "https:", UNIX].includes(url.protocol)) return url;
  throw invalidSettings(
    `${JSON.stringify(text)} must be host:port or a URL with http, https or unix`,
  );
}

/** `unix:///run/a` is an absolute path, and `unix://a` a relative one. */
function socketPathOf({ host, pathname }: URL): string {
  return decodeURIComponent(host + pathname);
}
