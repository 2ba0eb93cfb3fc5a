/**
 * Where a node looks for the others: at the addresses of --join, or at those that a DNS name has at the moment
 * (--disco-mode), as rqlite's manifests for Kubernetes say it. Each look asks anew, since nodes come and go.
 * Not here: nodes that find each other by a key of etcd or Consul (server/bootstrap/registration.ts).
 */
import { OperatingError } from "../base/errors.ts";
import { addressText } from "../config/address.ts";
import type { Config } from "../config/config.ts";
import type { FactTree } from "../telemetry/status_tree.ts";
import type { NameService } from "./name_service.ts";
import { type DiscoverySettings, readDiscoverySettings, unusable } from "./discovery_settings.ts";

/** rqlite's, for names and services that are not given. */
const NAME_DEFAULT = "rqlite";

/** See the file's header. */
export interface Discovery {
  /** Whether there is anywhere to look. */
  readonly isGiven: boolean;
  /** Raft addresses, in --join this node's own among them. @throws {OperatingError} `not_ready` when a name has none. */
  find(): Promise<readonly string[]>;
  /** For /status; undefined where no name is looked up. */
  facts(): FactTree | undefined;
}

/** Finds always the same. */
export function fixedAddresses(addresses: readonly string[]): Discovery {
  return {
    isGiven: addresses.length > 0,
    find: () => Promise.resolve(addresses),
    facts: () => undefined,
  };
}

/** As the flags have it. @throws {FatalError} (1) when the settings cannot be read. */
export async function openDiscovery(
  { cluster, raft }: Config,
  names: NameService,
): Promise<Discovery> {
  if (cluster.discovery === undefined) return fixedAddresses(cluster.join);
  const { mode, settings: text } = cluster.discovery;
  const { name = NAME_DEFAULT, port = raft.listen.port, service = NAME_DEFAULT } = namesOf(
    await readDiscoverySettings(text),
  );
  const findAt = async (host: string, port: number): Promise<readonly string[]> => {
    const addresses = await names.addressesOf(host);
    return addresses.map((address) => addressText(address, port));
  };
  const own = (): readonly string[] => [
    raft.advertised.text,
    ...names.ownAddresses().map((address) => addressText(address, raft.listen.port)),
  ];
  return mode === "dns"
    ? new NameDiscovery({ mode, name, port }, { look: () => findAt(name, port), own })
    : new NameDiscovery({ mode, name, service }, {
      look: async () => {
        const servers = await names.serversOf(`_${service}._tcp.${name}`);
        return await findAny(servers.map(({ host, port }) => findAt(host, port)));
      },
      own,
    });
}

/** What was found, though some are not: a host that is gone may be in the records of its service for long. */
async function findAny(lookups: readonly Promise<readonly string[]>[]): Promise<readonly string[]> {
  const outcomes = await Promise.allSettled(lookups);
  const found = outcomes.flatMap((each) => each.status === "fulfilled" ? each.value : []);
  return found.length > 0 ? found : (await Promise.all(lookups)).flat();
}

class NameDiscovery implements Discovery {
  readonly isGiven = true;
  readonly #query: { readonly mode: string; readonly name: string };
  readonly #look: () => Promise<readonly string[]>;
  readonly #own: () => readonly string[];
  #found: readonly string[] = [];
  #lastError = "";

  constructor(
    query: { readonly mode: string; readonly name: string } & { readonly [key: string]: FactTree },
    { look, own }: {
      readonly look: () => Promise<readonly string[]>;
      /** Under which this node itself may be found. */
      readonly own: () => readonly string[];
    },
  ) {
    this.#query = query;
    this.#look = look;
    this.#own = own;
  }

  async find(): Promise<readonly string[]> {
    try {
      this.#found = [...new Set(await this.#look())].sort();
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

  facts(): FactTree {
    return { ...this.#query, last_addresses: this.#found, last_error: this.#lastError };
  }
}

/** Members that are empty count as missing, and unknown ones are passed over, as with rqlite. */
function namesOf({ name, port, service }: DiscoverySettings): {
  readonly name?: string;
  readonly port?: number;
  readonly service?: string;
} {
  const isName = (value: unknown): boolean => value === undefined || typeof value === "string";
  const isPort = port === undefined ||
    (typeof port === "number" && Number.isInteger(port) && port >= 0 && port <= 65_535);
  if (!isName(name) || !isName(service) || !isPort) {
    throw unusable(
      'it must be like {"name": "rqlite", "port": 4002}, or ' +
        '{"name": "rqlite", "service": "raft"} with dns-srv',
    );
  }
  return Object.fromEntries(Object.entries({ name, port, service }).filter(([, value]) => value));
}
