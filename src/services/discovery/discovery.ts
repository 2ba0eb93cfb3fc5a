/**
 * Finds the addresses of other nodes: either the fixed list of --join, or the current records of a
 * DNS name (--disco-mode), configured as in rqlite's Kubernetes manifests. Every call resolves the
 * name again, since nodes come and go. Discovery through a key in etcd or Consul is in
 * server/bootstrap/registration.ts.
 */
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { addressText } from "../../config/address.ts";
import type { Config } from "../../config/config.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";
import type { NameService } from "./name_service.ts";
import {
  type DiscoverySettings,
  invalidSettings,
  readDiscoverySettings,
  type SettingsLogger,
} from "./discovery_settings.ts";

/** rqlite's default for both the DNS name and the service name. */
const NAME_DEFAULT = "rqlite";

const HOSTS_VARIABLE = "RQLITE_DISCO_DNS_HOSTS";

/** A source of peer addresses for joining or bootstrapping a cluster. */
export interface Discovery {
  /** Whether any addresses or a DNS name are configured. */
  readonly isConfigured: boolean;
  /**
   * Returns Raft addresses. With --join, they can include this node's own.
   * @throws {OperatingError} `not_ready` if the name does not resolve.
   */
  find(): Promise<readonly string[]>;
  /** Fields for /status; undefined unless DNS is used. */
  status(): StatusTree | undefined;
}

/** A `Discovery` that always returns `addresses`. */
export function fixedAddresses(addresses: readonly string[]): Discovery {
  return {
    isConfigured: addresses.length > 0,
    find: () => Promise.resolve(addresses),
    status: () => undefined,
  };
}

/** Creates the configured `Discovery`. @throws {FatalError} (status 1) for invalid settings. */
export async function openDiscovery(
  { cluster, raft }: Config,
  names: NameService,
  logger: SettingsLogger,
): Promise<Discovery> {
  if (cluster.discovery === undefined) return fixedAddresses(cluster.join);
  const { mode } = cluster.discovery;
  const { name = NAME_DEFAULT, port = raft.listen.port, service = NAME_DEFAULT } = namesOf(
    await readDiscoverySettings(cluster.discovery, logger),
  );
  const findAt = async (host: string, port: number): Promise<readonly string[]> => {
    const addresses = await names.addressesOf(host);
    return addresses.map((address) => addressText(address, port));
  };
  const own = (): readonly string[] => [
    raft.advertised.text,
    ...names.ownAddresses().map((address) => addressText(address, raft.listen.port)),
  ];
  const hosts = mode === "dns" ? overriddenHosts() : undefined;
  const resolve = (): Promise<readonly string[]> =>
    hosts === undefined ? findAt(name, port) : Promise.resolve(hosts);
  return mode === "dns"
    ? new DnsDiscovery({ mode, name, port }, { resolve, own })
    : new DnsDiscovery(
      { mode, name, service },
      {
        resolve: async () => {
          const servers = await names.serversOf(`_${service}._tcp.${name}`);
          return await findAny(servers.map(({ host, port }) => findAt(host, port)));
        },
        own,
      },
    );
}

/** Returns the addresses that replace the DNS lookup, if the environment lists any. */
function overriddenHosts(): readonly string[] | undefined {
  const text = Deno.env.get(HOSTS_VARIABLE);
  if (!text) return undefined;
  const hosts = text.split(",").map((each) => each.trim());
  const invalid = hosts.find((each) => !/:\d+$/.test(each) || !URL.canParse(`tcp://${each}`));
  if (invalid === undefined) return hosts;
  throw new FatalError(
    1,
    `Cannot use ${HOSTS_VARIABLE}: ${JSON.stringify(invalid)} must be host:port`,
  );
}

/**
 * Ignores failed lookups unless all fail, because a removed host can stay in the SRV records for a
 * long time.
 */
async function findAny(lookups: readonly Promise<readonly string[]>[]): Promise<readonly string[]> {
  const outcomes = await Promise.allSettled(lookups);
  const found = outcomes.flatMap((each) => each.status === "fulfilled" ? each.value : []);
  return found.length > 0 ? found : (await Promise.all(lookups)).flat();
}

class DnsDiscovery implements Discovery {
  readonly isConfigured = true;
  readonly #query: { readonly mode: string; readonly name: string };
  readonly #resolve: () => Promise<readonly string[]>;
  readonly #own: () => readonly string[];
  #found: readonly string[] = [];
  #lastError = "";

  constructor(
    query: { readonly mode: string; readonly name: string } & {
      readonly [key: string]: StatusTree;
    },
    { resolve, own }: {
      readonly resolve: () => Promise<readonly string[]>;
      /** Returns this node's own addresses, which are excluded from the result. */
      readonly own: () => readonly string[];
    },
  ) {
    this.#query = query;
    this.#resolve = resolve;
    this.#own = own;
  }

  async find(): Promise<readonly string[]> {
    try {
      this.#found = [...new Set(await this.#resolve())].sort();
      this.#lastError = "";
      const own = new Set(this.#own());
      return this.#found.filter((address) => !own.has(address));
    } catch (cause) {
      if (!(cause instanceof Error)) throw cause;
      this.#lastError = cause.message;
      const text = `Cannot look up ${this.#query.name}: ${cause.message}`;
      throw new OperatingError("not_ready", text, { cause });
    }
  }

  status(): StatusTree {
    return { ...this.#query, last_addresses: this.#found, last_error: this.#lastError };
  }
}

/** As in rqlite, empty fields count as missing. */
function namesOf({ name, port, service }: DiscoverySettings): {
  readonly name?: string;
  readonly port?: number;
  readonly service?: string;
} {
  const isName = (value: unknown): boolean => value === undefined || typeof value === "string";
  const isPort = port === undefined ||
    (typeof port === "number" && Number.isInteger(port) && port >= 0 && port <= 65_535);
  if (!isName(name) || !isName(service) || !isPort) {
    throw invalidSettings(
      'it must look like {"name": "rqlite", "port": 4002}, or ' +
        '{"name": "rqlite", "service": "raft"} with dns-srv',
    );
  }
  return Object.fromEntries(Object.entries({ name, port, service }).filter(([, value]) => value));
}
