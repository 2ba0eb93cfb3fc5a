/**
 * Nodes that find each other by one key of etcd or Consul (`--disco-mode`), which says where a member of their cluster
 * is. It is rqlite's, with the cluster added: {"id": name, "api_addr": URL, "addr": Raft address, "cluster": hex}.
 *
 * Of several empty nodes the one that creates the key begins the cluster, and the others join it (rule M6). The cluster
 * gets the incarnation of that node as its id: it is durable before the key is there, so that a node that ended too
 * early knows its own registration, and begins after all. Who leads keeps the key up to date. Nobody replaces that of
 * another cluster.
 */
import { OperatingError } from "../../base/errors.ts";
import type { FactTree } from "../../telemetry/status_tree.ts";
import type { Membership } from "../../node/membership/membership.ts";
import type { Node } from "../../node/node.ts";
import type { NodeIdentity } from "../../node/status/node_report.ts";
import type { Clock } from "../../os/clock.ts";
import type { SharedKey, SharedValue } from "../../discovery/shared_key.ts";
import type { Logger } from "../../telemetry/logger.ts";
import type { Discovery } from "../../discovery/discovery.ts";
import type { PeerPort } from "../peer_port.ts";

/** Between two looks at the key. */
const LOOK_MS = 2_000;

/**
 * How long there must be no key until an empty node creates it. A store may have lost it, and the leader of a cluster
 * that runs needs a look to write it again.
 */
const MISSING_MS_MIN = 3 * LOOK_MS;

/** How long a registered node may take to say who it is. */
const ANSWER_MS_MAX = 2_000;

const NO_STORE =
  "The store by which nodes find each other cannot be used for now: this one goes on, and tries again";

const OTHER_CLUSTER =
  "The key by which nodes find this cluster is another's: give each a -disco-key of its own, or delete the key if that " +
  "one is gone for good";

/** What the key says. */
interface Registered {
  readonly name: string;
  readonly address: string;
  /** Id of the cluster, in hex. */
  readonly cluster: string;
  readonly value: SharedValue;
}

/** What a registration needs. */
export interface RegistrationOptions {
  readonly key: SharedKey;
  readonly mode: string;
  readonly self: Pick<NodeIdentity, "nodeId" | "apiUrl" | "raftAddress">;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stop: AbortSignal;
}

/** This node, once it is a member. */
export interface RegisteredMember {
  readonly node: Pick<Node, "id" | "isLeader">;
  readonly membership: Pick<Membership, "leader" | "table">;
  readonly port: Pick<PeerPort, "identity" | "isClosed" | "lookAt">;
}

/** See the file's header. One per process. All that asks the store rejects with `not_ready` while it cannot be used. */
export class Registration implements Discovery {
  readonly isGiven = true;
  readonly #options: RegistrationOptions;
  #addresses: readonly string[] = [];
  #lastError = "";
  /** The cluster that was found in this one's place, and told of. */
  #stranger = "";

  constructor(options: RegistrationOptions) {
    this.#options = options;
  }

  /**
   * Whether this node, which has no data, is the one that begins the cluster. Waits for the store, for as long as it
   * takes; false once it is told to stop.
   */
  async mayBegin(incarnation: Uint8Array): Promise<boolean> {
    const { clock, stop } = this.#options;
    const cluster = incarnation.toHex();
    let missingSinceMs: number | undefined;
    for (; !stop.aborted; await clock.sleep(LOOK_MS)) {
      try {
        const found = await this.#read();
        if (found !== undefined) return found.cluster === cluster;
        missingSinceMs ??= clock.monotonicMs();
        if (clock.monotonicMs() - missingSinceMs < MISSING_MS_MIN) continue;
        if (await this.#write(undefined, cluster)) return true;
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        missingSinceMs = undefined;
      }
    }
    return false;
  }

  /** Whoever is registered, whether there or not; this node, maybe. */
  async find(): Promise<readonly string[]> {
    const found = await this.#read();
    return found === undefined ? [] : [found.address];
  }

  /**
   * As `find`, for a node that joins: its address may be somebody else's by now. @throws {OperatingError} `not_ready`
   * when nobody of the registered cluster is there.
   */
  async findMember(port: Pick<PeerPort, "lookAt">): Promise<readonly string[]> {
    const { place } = this.#options.key;
    const found = await this.#read();
    if (found === undefined) throw new OperatingError("not_ready", `There is no key ${place} yet`);
    const { name, address } = found;
    const absence = await absenceOf(found, port);
    if (absence === undefined) return [address];
    throw new OperatingError(
      "not_ready",
      `The cluster of ${name} at ${address} is registered, and not there: ${absence}; if all of its nodes are gone ` +
        `for good, delete the key ${place}`,
    );
  }

  /** Keeps the key up to date while this node is a member, until its port is closed. */
  async keep(member: RegisteredMember): Promise<void> {
    const { clock, stop } = this.#options;
    for (;;) {
      await clock.sleep(LOOK_MS);
      if (stop.aborted || member.port.isClosed) return;
      try {
        if (member.node.isLeader || this.#isLost(member)) await this.#renew(member);
      } catch (error) {
        // It was logged, and the next look comes.
        if (!(error instanceof OperatingError)) throw error;
      }
    }
  }

  facts(): FactTree {
    const { mode, key } = this.#options;
    const last = { last_addresses: this.#addresses, last_error: this.#lastError };
    return { mode, key: key.place, ...last };
  }

  /** Whether there is no leader, and the others do not know where this node is: all may have new addresses. */
  #isLost({ node, membership }: RegisteredMember): boolean {
    const own = membership.table.members.find(({ nodeId }) => nodeId === node.id);
    return membership.leader === undefined && own !== undefined &&
      own.raftAddress !== this.#options.self.raftAddress;
  }

  async #renew({ node, port }: RegisteredMember): Promise<void> {
    const { logger, key } = this.#options;
    const cluster = port.identity.clusterId?.toHex() ?? "";
    const found = await this.#read();
    if (found !== undefined && found.cluster !== cluster) {
      const { name, address } = found;
      if (this.#stranger !== found.cluster) {
        logger.error(OTHER_CLUSTER, { key: key.place, name, address });
      }
      this.#stranger = found.cluster;
      return;
    }
    if (found?.value.text === this.#textFor(cluster)) return;
    // Those without a leader meet at one of them.
    const isMeeting = found !== undefined && !node.isLeader;
    if (isMeeting && await absenceOf(found, port) === undefined) return;
    await this.#write(found, cluster);
  }

  async #read(): Promise<Registered | undefined> {
    const { key } = this.#options;
    const value = await this.#ask(async () => {
      const value = await key.read();
      return value === undefined ? undefined : parseRegistered(value);
    });
    this.#addresses = value === undefined ? [] : [value.address];
    return value;
  }

  /** @returns false when somebody else was faster. */
  #write(before: Registered | undefined, cluster: string): Promise<boolean> {
    return this.#ask(() => this.#options.key.replace(before?.value, this.#textFor(cluster)));
  }

  #textFor(cluster: string): string {
    const { nodeId: id, apiUrl, raftAddress } = this.#options.self;
    return JSON.stringify({ id, api_addr: apiUrl, addr: raftAddress, cluster });
  }

  async #ask<Result>(question: () => Promise<Result>): Promise<Result> {
    const { key, logger } = this.#options;
    try {
      const result = await question();
      this.#lastError = "";
      return result;
    } catch (cause) {
      if (!(cause instanceof Error)) throw cause;
      const reason = `Cannot use the key ${key.place}: ${cause.message}`;
      if (reason !== this.#lastError) logger.warn(NO_STORE, { reason });
      this.#lastError = reason;
      throw new OperatingError("not_ready", reason, { cause });
    }
  }
}

/** @throws {Error} for what no node of Dust has written: it is not this one's to replace. */
function parseRegistered(value: SharedValue): Registered {
  try {
    const { id, addr, cluster } = Object(JSON.parse(value.text));
    if (typeof addr === "string" && typeof cluster === "string") {
      return { name: String(id), address: addr, cluster, value };
    }
  } catch (error) {
    if (!(error instanceof SyntaxError)) throw error;
  }
  throw new Error("it is another program's; delete it, or choose another -disco-key");
}

/** @returns why a registered member cannot be found where it should be; undefined when it is there. */
async function absenceOf(
  { address, cluster }: Registered,
  port: Pick<PeerPort, "lookAt">,
): Promise<string | undefined> {
  try {
    const { name, clusterId } = await port.lookAt(address, { timeoutMs: ANSWER_MS_MAX });
    return clusterId?.toHex() === cluster ? undefined : `${name} at that address is not of it`;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return error.message;
  }
}
