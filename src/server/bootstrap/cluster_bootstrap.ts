/**
 * Bootstrap (M2): how N empty nodes become one cluster (`--bootstrap-expect N`).
 *
 * Each node polls the discovered addresses (discovery/discovery.ts) until it sees N nodes without
 * data, including itself. The node with the lowest name proposes a cluster. Each of the others
 * gives it a durable bootstrap promise; a node holds one promise at a time, and only the proposer
 * can release it. With all promises the proposer creates the cluster, and the others fetch its
 * initial state with a join request. A node joins instead of bootstrapping if it finds a member of
 * an existing cluster, or if more than N nodes start at once and it is not among the N lowest
 * names. A removed member is evidence of a cluster too: neither it nor a node that finds it proposes one.
 *
 * The promise is stored in DATA_DIR/raft/pledge.json until the data directory is initialized or,
 * when a backup is restored, until the other nodes have replicated it:
 * {"clusterId": hex, "proposer": name, "isOwn": boolean, "isJoin": boolean}
 */
import { failureOf, FatalError, OperatingError } from "../../base/errors/errors.ts";
import { type NodeId, nodeId } from "../../base/names/ids.ts";
import { INCARNATION_BYTES, isSameIdentity } from "../../command/member_table.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../base/os/clock.ts";
import type { Entropy } from "../../base/os/entropy.ts";
import { type FileSystem, joinPath } from "../../base/os/files/file_system.ts";
import { readSmallFile, replaceSmallFile } from "../../base/os/files/small_file.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../../state_machine/shared/determinism/replicated_limits.ts";
import type { Logger } from "../../base/telemetry/logger.ts";
import { TaskQueue } from "../../base/async/task_queue.ts";
import { buildRefusal } from "../../transport/fingerprint.ts";
import type {
  BootstrapPromiseRequest,
  BootstrapPromiseResponse,
  IdentifyResponse,
  InitialMember,
} from "../../transport/rpc/peer_calls.ts";
import type { Initialization } from "../../data_directory/data_directory.ts";
import type { Discovery } from "../../services/discovery/discovery.ts";
import { isOpenByDefault, joinRefusal } from "../access/access_control.ts";
import { assertNoHttp, initializationFrom, joinRequest } from "./join.ts";
import type { PeerPort } from "../network/peer_port.ts";

/** The interval between polls of the other nodes. */
const POLL_MS = 200;
const CALL_TIMEOUT_MS = 2_000;

/** Missing nodes are not logged for this long: they may be started one after another. */
const QUIET_MS = 10_000;

const TAKEN =
  "has given its bootstrap promise to another node; if that node is permanently gone, remove raft/pledge.json from " +
  "the promising node's data directory";

const WAITS_TO_REJOIN = "was removed from a cluster, and waits for one of its members; see its log";

/** A bootstrap promise: this node's commitment to one cluster id. */
interface BootstrapPromise {
  readonly clusterId: Uint8Array;
  /** The name of the proposer, or of the member that received this node's join request. */
  readonly proposer: string;
  /** Whether this node is the proposer, and so must repeat the proposal after a restart. */
  readonly isOwn: boolean;
  /** Whether this is only a join request. No quorum depends on it, so another may replace it. */
  readonly isJoin: boolean;
}

/** The cluster that this node proposes. */
interface Proposal {
  readonly clusterId: Uint8Array;
  readonly members: readonly InitialMember[];
  /** This node's position in `members`. */
  readonly own: number;
  /** The lowest feature level (F1) among the members' builds. */
  readonly featureLevel: number;
}

export interface ClusterBootstrapOptions {
  readonly config: Config;
  readonly port: Pick<PeerPort, "identity" | "credentials" | "call" | "open">;
  readonly others: Pick<Discovery, "find">;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly fileSystem: FileSystem;
  readonly logger: Logger;
  readonly stop: AbortSignal;
  /** Set for a removed member: why it takes no part in a new cluster. */
  readonly onlyJoins?: string | undefined;
}

/** One per process, used until the node is a member. */
export class ClusterBootstrap {
  readonly #options: ClusterBootstrapOptions;
  readonly #path: string;
  #promise: BootstrapPromise | undefined;
  readonly #steps = new TaskQueue();
  /** Addresses of all nodes that may have promised to this node's proposal. */
  readonly #asked = new Set<string>();
  /** Why there is no cluster yet, for the log and the final error. */
  #obstacle = "";
  /** Why this node's last proposal failed. Already logged. */
  #refusal = "";
  /** The error for each address that did not respond in the last poll. */
  #unanswered: readonly string[] = [];
  /** When this node gives up. */
  #untilMs = 0;
  /** The number of join requests sent, to rotate among the members. */
  #joinCount = 0;

  constructor(options: ClusterBootstrapOptions) {
    this.#options = options;
    this.#path = promisePath(options.config.dataDirectory);
  }

  get isRemovedMember(): boolean {
    return this.#options.onlyJoins !== undefined;
  }

  /**
   * Resolves once this node is a member. @throws {FatalError} (1) on timeout.
   * @throws {OperatingError} `conflict` if the peer port cannot be opened.
   */
  async form(): Promise<Initialization> {
    const { config, port, clock, stop, logger } = this.#options;
    const { bootstrapExpect, bootstrapTimeoutMs } = config.cluster;
    await this.#steps.run(async () => {
      this.#promise = await readPromise(this.#options.fileSystem, this.#path);
    });
    await port.open();
    const startedMs = clock.monotonicMs();
    this.#untilMs = startedMs + bootstrapTimeoutMs;
    let isReported = false;
    while (!stop.aborted && clock.monotonicMs() < this.#untilMs) {
      const initialization = await this.#attempt();
      if (initialization !== undefined) return initialization;
      if (!isReported && clock.monotonicMs() - startedMs >= QUIET_MS) {
        isReported = true;
        const fields = { expected: bootstrapExpect, reason: this.#obstacle };
        logger.warn("Waiting for other nodes to bootstrap the cluster", fields);
      }
      await clock.sleep(POLL_MS);
    }
    const text = `Timed out bootstrapping a cluster of ${bootstrapExpect} nodes: ${this.#obstacle}`;
    throw new FatalError(1, text);
  }

  /** Polls the other nodes, then proposes or joins. @returns undefined if it must be retried. */
  async #attempt(): Promise<Initialization | undefined> {
    let addresses: readonly string[];
    try {
      addresses = await this.#options.others.find();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#obstacle = error.message;
      return undefined;
    }
    const others = await this.#poll(addresses);
    const { config, port } = this.#options;
    if (isOpenByDefault(config) && others.some(({ hasAccessControl }) => hasAccessControl)) {
      throw new FatalError(1, joinRefusal(port.identity.name));
    }
    this.#obstacle = this.#obstacleOf(others);
    const member = this.#memberToAsk(others);
    if (member !== undefined) return await this.#join(member);
    const removed = others.find(({ hasData }) => hasData)?.identity.name;
    const obstacle = this.#options.onlyJoins ?? (removed && `${removed} ${WAITS_TO_REJOIN}`);
    if (obstacle === undefined) return await this.#propose(others);
    this.#obstacle = [obstacle, ...this.#unanswered].join("; ");
    return undefined;
  }

  /** Why the responding nodes cannot bootstrap a cluster yet. */
  #obstacleOf(others: readonly IdentifyResponse[]): string {
    const names = others.map(({ identity }) => identity.name);
    const all = [this.#options.port.identity.name, ...names];
    const twice = all.find((name, place) => all.indexOf(name) < place);
    if (twice !== undefined) {
      return `several nodes are named ${twice}; give each a unique -node-id`;
    }
    const present = names.length === 0
      ? "no other node has responded"
      : `other nodes found: ${names.join()}`;
    const [lowest] = all.toSorted();
    // All nodes are up, and are waiting for the one that should propose.
    const isIdle = this.#areEnough(all.length) && lowest !== all[0];
    const idle =
      `${lowest} has the lowest name but is not proposing a cluster: start it with the same ` +
      "-bootstrap-expect and -join";
    return [present, ...(isIdle ? [idle] : []), ...this.#unanswered].join("; ");
  }

  /** Handles another node's request for a bootstrap promise. */
  async promise(
    { clusterId, members }: BootstrapPromiseRequest,
  ): Promise<BootstrapPromiseResponse["outcome"]> {
    const { onlyJoins, port: { identity: { incarnation } } } = this.#options;
    if (onlyJoins !== undefined) {
      throw new OperatingError("conflict", `Cannot give a bootstrap promise: ${onlyJoins}`);
    }
    const [proposer] = members;
    if (!members.some((each) => isSameIdentity(each.incarnation, incarnation))) {
      throw new OperatingError(
        "conflict",
        "Cannot give a bootstrap promise: this node is not among the proposed members",
      );
    }
    const held = await this.#promiseTo({
      clusterId,
      proposer: proposer?.name ?? "",
      isOwn: false,
      isJoin: false,
    });
    return held === undefined ? { kind: "pledged" } : { kind: "taken", clusterId: held.clusterId };
  }

  /** Releases the promise for `clusterId`, whose proposer has given up. */
  async abort(clusterId: Uint8Array): Promise<void> {
    await this.#steps.run(async () => {
      if (this.#promise === undefined || !isSameIdentity(this.#promise.clusterId, clusterId)) {
        return;
      }
      await this.#release();
    });
  }

  /** All other nodes that respond, sorted by name, except empty ones of an unrelated build. */
  async #poll(addresses: readonly string[]): Promise<readonly IdentifyResponse[]> {
    const { port } = this.#options;
    const found = new Map<string, IdentifyResponse>();
    const unanswered: string[] = [];
    const ask = async (address: string): Promise<void> => {
      try {
        const options = { timeoutMs: CALL_TIMEOUT_MS };
        const answer = await port.call<"identify">(address, { kind: "identify" }, options);
        const { incarnation } = answer.identity;
        if (isSameIdentity(incarnation, port.identity.incarnation)) return;
        // A node that has data gives its own reason when this node asks to join.
        const refusal = buildRefusal(answer.identity, port.identity);
        if (refusal === undefined || answer.hasData) found.set(incarnation.toHex(), answer);
        else unanswered.push(refusal);
      } catch (error) {
        // The node is not up yet.
        if (!(error instanceof OperatingError)) throw error;
        assertNoHttp(address, error);
        unanswered.push(error.message);
      }
    };
    await Promise.all(addresses.map(ask));
    this.#unanswered = unanswered;
    return [...found.values()].sort((left, right) =>
      left.identity.name < right.identity.name ? -1 : 1
    );
  }

  /**
   * Picks a node that has data, rotating on each call. Nodes that know a leader are preferred: one
   * that was removed or cannot reach the leader admits no one. @returns undefined if none has data.
   */
  #memberToAsk(others: readonly IdentifyResponse[]): IdentifyResponse | undefined {
    const members = others.filter(({ identity }) => identity.clusterId !== undefined);
    const led = members.filter(({ leader }) => leader !== undefined);
    const able = led.length > 0 ? led : members;
    return able.length === 0 ? undefined : able[this.#joinCount++ % able.length];
  }

  /**
   * @returns undefined if joining is not possible yet.
   * @throws {FatalError} if this node has promised to another cluster, or is rejected for good.
   */
  async #join({ identity }: IdentifyResponse): Promise<Initialization | undefined> {
    const { config, port, clock, logger } = this.#options;
    const { clusterId, raftAddress, name } = identity;
    // Promise before asking: no other proposer may count on a node that might be a member already.
    const promised = clusterId === undefined
      ? undefined
      : await this.#promiseTo({ clusterId, proposer: name, isOwn: false, isJoin: true });
    if (promised !== undefined) {
      throw new FatalError(
        1,
        `Cannot join the cluster of ${name}: this node has given its bootstrap promise to another cluster, proposed by ` +
          `${promised.proposer}; remove ${this.#path} if that cluster was never created`,
      );
    }
    try {
      const options = { timeoutMs: config.cluster.connectTimeoutMs };
      const answer = await port.call<"join">(raftAddress, joinRequest(port, config), options);
      return this.#restored(initializationFrom(answer));
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (error.code === "conflict" || error.code === "unauthorized") {
        throw new FatalError(1, error.message, { cause: error });
      }
      // The member is up but still opening its data or restoring a backup, which may take long.
      if (error.code === "not_ready") {
        this.#untilMs = clock.monotonicMs() + config.cluster.bootstrapTimeoutMs;
      }
      this.#obstacle = `${name} already has data but has not admitted this node: ${error.message}`;
      logger.info("Cannot join yet", { member: name, reason: error.message });
      return undefined;
    }
  }

  /**
   * Checks that the cluster was created from the backup, if this node has `-auto-restore`. Such a
   * cluster starts with one member. If this node is another initial member, all are empty and must
   * not reach a quorum: they would accept writes, and their next automatic backup would overwrite
   * the one that was to be restored.
   */
  #restored(initialization: Initialization): Initialization {
    const { config, port } = this.#options;
    const [first, ...others] = initialization.genesis.members.members;
    const isFirst = others.some((row) =>
      isSameIdentity(row.incarnation, port.identity.incarnation)
    );
    if (config.autoRestorePath === undefined || !isFirst) return initialization;
    throw new FatalError(
      1,
      `Cannot restore a backup: ${first?.name} created the cluster without one; start all nodes with -auto-restore and empty ` +
        "data directories",
    );
  }

  /**
   * Proposes a cluster if enough nodes are up and this one is first.
   * @returns undefined otherwise.
   */
  async #propose(others: readonly IdentifyResponse[]): Promise<Initialization | undefined> {
    const { config, port, entropy } = this.#options;
    if (!this.#areEnough(others.length + 1)) return undefined;
    const known = this.#promise?.isOwn === true ? this.#promise.clusterId : undefined;
    const all = [port.identity, ...others.map(({ identity }) => identity)];
    // Keep an existing proposal even if a lower name has appeared: nodes may have promised to it.
    if (known === undefined) all.sort((left, right) => left.name < right.name ? -1 : 1);
    const chosen = all.slice(0, config.cluster.bootstrapExpect);
    const members = chosen.map(({ name, incarnation, raftAddress, apiUrl }) => {
      return { name, incarnation, raftAddress, apiUrl };
    });
    const own = members.findIndex(({ incarnation }) =>
      isSameIdentity(incarnation, port.identity.incarnation)
    );
    if (own !== 0 || new Set(members.map(({ name }) => name)).size < members.length) {
      return undefined;
    }
    const clusterId = known ?? entropy.bytes(INCARNATION_BYTES);
    const proposal = { clusterId, proposer: port.identity.name, isOwn: true, isJoin: false };
    if (await this.#promiseTo(proposal) !== undefined) return undefined;
    const featureLevel = Math.min(...chosen.map((identity) => identity.featureLevel));
    return await this.#begin({ clusterId, members, own, featureLevel });
  }

  /**
   * More nodes than expected are acceptable only if those left out could not have bootstrapped a
   * cluster of their own. A single node is enough only if no address is left out: one that does not
   * respond may be a member that is restarting.
   */
  #areEnough(count: number): boolean {
    const { bootstrapExpect } = this.#options.config.cluster;
    const leftOut = count + this.#unanswered.length - bootstrapExpect;
    return (count === bootstrapExpect && count > 1) ||
      (count >= bootstrapExpect && leftOut < bootstrapExpect);
  }

  /** @returns undefined if a member has promised elsewhere or is unreachable. */
  async #begin(proposal: Proposal): Promise<Initialization | undefined> {
    const { clusterId, members } = proposal;
    const { config, logger, port: { credentials } } = this.#options;
    const refusal = await this.#collect({ kind: "pledge", clusterId, members, credentials });
    if (refusal === undefined) return proposerInitialization(proposal, config);
    if (refusal !== this.#refusal) {
      logger.warn("Cannot bootstrap the cluster yet", { reason: refusal });
    }
    this.#obstacle = refusal;
    this.#refusal = refusal;
    return undefined;
  }

  /**
   * Asks every member for its promise. If one refuses, releases all that may have given theirs.
   * @returns the reason for failure; undefined on success.
   */
  async #collect(request: BootstrapPromiseRequest): Promise<string | undefined> {
    const { port } = this.#options;
    const options = { timeoutMs: CALL_TIMEOUT_MS };
    const members = request.members.slice(1);
    for (const { raftAddress } of members) this.#asked.add(raftAddress);
    let refusal: string | undefined;
    for (const member of members) {
      try {
        const { outcome } = await port.call<"pledge">(member.raftAddress, request, options);
        if (outcome.kind === "taken") refusal = `${member.name} ${TAKEN}`;
        if (outcome.kind === "member") refusal = `${member.name} is a member of another cluster`;
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        // The node may or may not have promised. Keep the proposal and ask again with the same id.
        return `${member.name}: ${error.message}`;
      }
      if (refusal !== undefined) break;
    }
    if (refusal === undefined) return undefined;
    const { clusterId } = request;
    for (const address of this.#asked) {
      const failure = await failureOf(
        port.call(address, { kind: "abort_pledge", clusterId }, options),
      );
      // The node may still hold its promise, so keep the proposal and repeat it.
      if (failure !== undefined) return refusal;
    }
    this.#asked.clear();
    await this.abort(clusterId);
    return refusal;
  }

  /**
   * Durably records a promise, unless this node has promised to another cluster. Calls are
   * serialized; otherwise two simultaneous proposers would both find the node free.
   * @returns the existing promise to another cluster, if there is one.
   */
  #promiseTo(promise: BootstrapPromise): Promise<BootstrapPromise | undefined> {
    return this.#steps.run(async () => {
      const held = this.#promise;
      if (held !== undefined && isSameIdentity(held.clusterId, promise.clusterId)) return undefined;
      if (held !== undefined && !this.#isFree(held, promise)) return held;
      await this.#save(promise);
      return undefined;
    });
  }

  /**
   * Whether `next` may replace `held`. One join request may replace another. Also, a cluster that
   * is restored from a backup serves nothing until it has all its members: a proposer that proposes
   * a new one under the same name lost its disk during the restore, and no other node would ever
   * release the promises.
   */
  #isFree(held: BootstrapPromise, next: BootstrapPromise): boolean {
    const isProposedAgain = this.#options.config.autoRestorePath !== undefined && !held.isOwn &&
      held.proposer === next.proposer;
    return isProposedAgain || (held.isJoin && next.isJoin);
  }

  /** The promise must be durable before any peer learns of it. */
  async #save(promise: BootstrapPromise): Promise<void> {
    const text = JSON.stringify({ ...promise, clusterId: promise.clusterId.toHex() });
    await replaceSmallFile(this.#options.fileSystem, { path: this.#path, text });
    this.#promise = promise;
  }

  async #release(): Promise<void> {
    const { fileSystem, config } = this.#options;
    this.#promise = undefined;
    if (!(await fileSystem.exists(this.#path))) return;
    fileSystem.removeSync(this.#path);
    await fileSystem.syncDirectory(joinPath(config.dataDirectory, "raft"));
  }
}

/** Deletes a member's promise, which would otherwise keep it from joining another cluster later. */
export async function deletePromise(fileSystem: FileSystem, path: string): Promise<void> {
  const promise = promisePath(path);
  if (!(await fileSystem.exists(promise))) return;
  fileSystem.removeSync(promise);
  await fileSystem.syncDirectory(joinPath(path, "raft"));
}

/**
 * Whether this node proposed `clusterId` and still holds that proposal. If so, it may be the only
 * node that has the data. @throws {FatalError} (65) if the file is corrupt.
 */
export async function hasProposed(
  fileSystem: FileSystem,
  { path, clusterId }: { readonly path: string; readonly clusterId: Uint8Array },
): Promise<boolean> {
  const promise = await readPromise(fileSystem, promisePath(path));
  return promise?.isOwn === true && isSameIdentity(promise.clusterId, clusterId);
}

async function readPromise(
  fileSystem: FileSystem,
  path: string,
): Promise<BootstrapPromise | undefined> {
  const text = await readSmallFile(fileSystem, path);
  if (text === undefined) return undefined;
  try {
    const { clusterId, proposer, isOwn, isJoin } = JSON.parse(text);
    const held = { clusterId: Uint8Array.fromHex(clusterId), proposer: String(proposer) };
    return { ...held, isOwn: isOwn === true, isJoin: isJoin === true };
  } catch (error) {
    if (!(error instanceof SyntaxError || error instanceof TypeError)) throw error;
    throw new FatalError(65, `Cannot read ${path}: ${error.message}`, { cause: error });
  }
}

function promisePath(dataDirectory: string): string {
  return joinPath(joinPath(dataDirectory, "raft"), "pledge.json");
}

/** The proposer's initial state for the cluster that all members have promised to. */
function proposerInitialization(
  { clusterId, members, own, featureLevel }: Proposal,
  config: Config,
): Initialization {
  // A backup is restored into this node's database only. The other nodes join and copy it.
  const isAlone = members.length === 1 || config.autoRestorePath !== undefined;
  const founders = isAlone ? members.slice(own, own + 1) : members;
  const rows = founders.map((member, place) => {
    return { ...member, nodeId: place + 1, isReadOnly: false };
  });
  const ids = rows.map((row): NodeId => nodeId(row.nodeId));
  return {
    clusterId,
    nodeId: nodeId(own + 1),
    isAlone,
    genesis: {
      configuration: encodeConfiguration(votersOnly(ids)),
      members: { nextNodeId: rows.length + 1, members: rows },
      foreignKeys: config.storage.foreignKeys,
      softLimitSteps: SOFT_LIMIT_STEPS_DEFAULT,
      featureLevel,
    },
  };
}
