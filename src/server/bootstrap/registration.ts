/**
 * Key-based discovery (M6): nodes find each other through one key in etcd or Consul
 * (`--disco-mode`) that holds a member's address. The value is rqlite's, plus the cluster id:
 * {"id": name, "api_addr": URL, "addr": Raft address, "cluster": hex}
 *
 * Among several empty nodes, the one that creates the key creates the cluster, and the others join
 * it. That node's incarnation becomes the cluster id. It is durable before the key is written, so a
 * node that crashes in between recognizes its own registration and still creates the cluster. The
 * leader keeps the key up to date. No node overwrites the key of another cluster.
 */
import { OperatingError, unlessFailed } from "../../base/errors/errors.ts";
import { unlessInvalidJson } from "../../base/formats/json_syntax.ts";
import type { NodeStatus } from "../../node/member/status/node_status.ts";
import type { NodeIdentity } from "../../node/upkeep/status/store_status.ts";
import type { StatusTree } from "../../base/telemetry/status_tree.ts";
import type { Membership } from "../../node/upkeep/membership/membership.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { SharedKey, SharedValue } from "../../services/discovery/shared_key.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import type { Discovery } from "../../services/discovery/discovery.ts";
import type { PeerPort } from "../network/peer_port.ts";

/** The interval between polls of the key. */
const POLL_MS = 2_000;

/**
 * How long the key must be missing before an empty node creates it. The store may have lost the
 * key, and the leader of a running cluster needs one poll to write it again.
 */
const MISSING_MS_MIN = 3 * POLL_MS;

/** How long the key may still name a failed leader: an election, and the new leader's next poll. */
const SUCCESSION_MS = 4_000 + POLL_MS;

/** Timeout for identifying the registered node. */
const ANSWER_MS_MAX = 2_000;

const STORE_UNAVAILABLE =
  "The discovery store is unavailable; this node keeps running and will retry";

const OTHER_CLUSTER =
  "The discovery key belongs to another cluster: give each cluster its own -disco-key, or delete the key if that " +
  "cluster is permanently gone";

/** The parsed value of the key. */
interface Registered {
  readonly name: string;
  readonly address: string;
  /** Id of the cluster, in hex. */
  readonly cluster: string;
  readonly value: SharedValue;
}

export interface RegistrationOptions {
  readonly key: SharedKey;
  readonly mode: string;
  readonly self: NodeIdentity;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly stop: AbortSignal;
}

/** This node, once it is a member. */
export interface RegisteredMember {
  readonly status: Pick<NodeStatus, "id" | "isLeader">;
  readonly membership: Pick<Membership, "leader" | "table">;
  readonly port: Pick<PeerPort, "identity" | "isClosed" | "identify">;
}

/** One per process. Lookups reject with `not_ready` while the store is unavailable. */
export class Registration implements Discovery {
  readonly isConfigured = true;
  readonly #options: RegistrationOptions;
  #addresses: readonly string[] = [];
  #lastError = "";
  /** The id of the other cluster found in the key, so that it is logged only once. */
  #otherCluster = "";

  constructor(options: RegistrationOptions) {
    this.#options = options;
  }

  /**
   * Whether this node, which has no data, should create the cluster. Waits indefinitely for the
   * store; returns false on a stop signal.
   */
  async shouldCreateCluster(incarnation: Uint8Array): Promise<boolean> {
    const { clock, stop } = this.#options;
    const cluster = incarnation.toHex();
    let missingSinceMs: number | undefined;
    for (; !stop.aborted; await clock.sleep(POLL_MS)) {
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

  /** The registered address, whether reachable or not. It may be this node's own. */
  async find(): Promise<readonly string[]> {
    const found = await this.#read();
    return found === undefined ? [] : [found.address];
  }

  /**
   * Like `find`, for a joining node: verifies the address, which another node may have by now.
   * @param onlyJoins why this node does not create a missing key, if it is a removed member.
   * @throws {OperatingError} `not_ready` if no member of the registered cluster is there.
   */
  async findMember(
    port: Pick<PeerPort, "identify">,
    onlyJoins?: string,
  ): Promise<readonly string[]> {
    const { place } = this.#options.key;
    const found = await this.#read();
    if (found === undefined) {
      const reason = onlyJoins === undefined ? "" : `; ${onlyJoins}`;
      throw new OperatingError("not_ready", `Discovery key ${place} does not exist yet${reason}`);
    }
    const { name, address } = found;
    const absence = await absenceOf(found, port);
    if (absence === undefined) return [address];
    throw new OperatingError(
      "not_ready",
      `The cluster of ${name} at ${address} is registered but unreachable: ${absence}; if all of its nodes are ` +
        `permanently gone, delete the key ${place}`,
    );
  }

  /** The rounds of joining, `intervalMs` apart, that outlast the replacement of a failed leader. */
  joinAttemptsMin(intervalMs: number): number {
    return 1 + Math.ceil(SUCCESSION_MS / Math.max(intervalMs, 1));
  }

  /** Keeps the key up to date while this node is a member, until its port is closed. */
  async keep(member: RegisteredMember): Promise<void> {
    const { clock, stop } = this.#options;
    for (;;) {
      await clock.sleep(POLL_MS);
      if (stop.aborted || member.port.isClosed) return;
      // A failure is already logged, and the next poll retries.
      if (member.status.isLeader || this.#isLost(member)) await unlessFailed(this.#refresh(member));
    }
  }

  status(): StatusTree {
    const { mode, key } = this.#options;
    const last = { last_addresses: this.#addresses, last_error: this.#lastError };
    return { mode, key: key.place, ...last };
  }

  /**
   * Whether there is no leader and this node's address has changed, as those of all nodes may have.
   */
  #isLost({ status, membership }: RegisteredMember): boolean {
    const own = membership.table.members.find(({ nodeId }) => nodeId === status.id);
    return membership.leader === undefined && own !== undefined &&
      own.raftAddress !== this.#options.self.raftAddress;
  }

  async #refresh({ status, port }: RegisteredMember): Promise<void> {
    const { logger, key } = this.#options;
    const cluster = port.identity.clusterId?.toHex() ?? "";
    const found = await this.#read();
    if (found !== undefined && found.cluster !== cluster) {
      const { name, address } = found;
      if (this.#otherCluster !== found.cluster) {
        logger.error(OTHER_CLUSTER, { key: key.place, name, address });
      }
      this.#otherCluster = found.cluster;
      return;
    }
    if (found?.value.text === this.#textFor(cluster)) return;
    // Leaderless nodes meet at whichever of them is registered, as long as it is reachable.
    const isMeeting = found !== undefined && !status.isLeader;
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

  /** @returns false if another node changed the key first. */
  #write(before: Registered | undefined, cluster: string): Promise<boolean> {
    return this.#ask(() => this.#options.key.replace(before?.value, this.#textFor(cluster)));
  }

  #textFor(cluster: string): string {
    const { name: id, apiUrl, raftAddress } = this.#options.self;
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
      if (reason !== this.#lastError) logger.warn(STORE_UNAVAILABLE, { reason });
      this.#lastError = reason;
      throw new OperatingError("not_ready", reason, { cause });
    }
  }
}

/** @throws {Error} if the value was not written by Dust, in which case it must not be replaced. */
function parseRegistered(value: SharedValue): Registered {
  const { id, addr, cluster } = Object(unlessInvalidJson(value.text));
  if (typeof addr === "string" && typeof cluster === "string") {
    return { name: String(id), address: addr, cluster, value };
  }
  throw new Error("it belongs to another program; delete it, or choose another -disco-key");
}

/** @returns why the registered cluster is not at its address; undefined if it is. */
async function absenceOf(
  { address, cluster }: Registered,
  port: Pick<PeerPort, "identify">,
): Promise<string | undefined> {
  try {
    const { name, clusterId } = await port.identify(address, { timeoutMs: ANSWER_MS_MAX });
    return clusterId?.toHex() === cluster
      ? undefined
      : `${name} at that address is not a member of it`;
  } catch (error) {
    if (!(error instanceof OperatingError)) throw error;
    return error.message;
  }
}
