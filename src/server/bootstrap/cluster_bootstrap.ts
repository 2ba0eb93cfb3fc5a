/**
 * How N empty nodes become one cluster (`--bootstrap-expect N`, rule M2). All of them look for others
 * (discovery/discovery.ts) until they see N nodes without data, themselves among them. The one with the lowest name proposes a
 * cluster; each of the others gives it a durable pledge, one at a time, which only its proposer can release.
 * With all pledges the proposer begins the cluster; whoever is pledged asks it how that began. A node that
 * belongs to a cluster already turns forming into joining. So do those above the N lowest, where more come up at once.
 *
 * DATA_DIR/raft/pledge.json: {"clusterId": hex, "proposer": name, "isOwn": boolean, "isJoin": boolean},
 * from the pledge to the birth; where a backup is restored, until the others have its data.
 */
import { FatalError, OperatingError } from "../../base/errors.ts";
import { type NodeId, nodeId } from "../../base/ids.ts";
import { INCARNATION_BYTES, isSameIdentity } from "../../command/member_table.ts";
import type { Config } from "../../config/config.ts";
import type { Clock } from "../../os/clock.ts";
import type { Entropy } from "../../os/entropy.ts";
import { type FileSystem, joinPath } from "../../os/files/file_system.ts";
import { readSmallFile, replaceSmallFile } from "../../os/files/small_file.ts";
import { encodeConfiguration, votersOnly } from "../../raft/membership/configuration.ts";
import { SOFT_LIMIT_STEPS_DEFAULT } from "../../state_machine/determinism/replicated_limits.ts";
import type { Logger } from "../../telemetry/logger.ts";
import type {
  IdentifyAnswer,
  PledgeAnswer,
  PledgedMember,
  PledgeRequest,
} from "../../transport/rpc/peer_calls.ts";
import type { Birth } from "../data_directory/data_directory.ts";
import type { Discovery } from "../../discovery/discovery.ts";
import { assertNoHttp, birthOf, joinRequest } from "./join.ts";
import type { PeerPort } from "../peer_port.ts";

/** Between two looks at the others. */
const LOOK_MS = 200;
const CALL_TIMEOUT_MS = 2_000;

/** How long the log says nothing of those that are not there: they may be started one after the other. */
const QUIET_MS = 10_000;

const TAKEN =
  "is pledged to another node's proposal; if that node is gone for good, remove raft/pledge.json from " +
  "its data directory";

/** A promise that was given. */
interface Pledge {
  readonly clusterId: Uint8Array;
  /** Name of the node that proposed, or of the member that was asked to be let in. */
  readonly proposer: string;
  /** Whether it is this node's own proposal, to be made again. */
  readonly isOwn: boolean;
  /** Whether it only asked to be let in: no majority counts on it, so it may ask another cluster. */
  readonly isJoin: boolean;
}

/** What forming needs. */
export interface FormingOptions {
  readonly config: Config;
  readonly port: Pick<PeerPort, "identity" | "credentials" | "call" | "open">;
  readonly others: Pick<Discovery, "find">;
  readonly clock: Clock;
  readonly entropy: Entropy;
  readonly fileSystem: FileSystem;
  readonly logger: Logger;
  readonly stop: AbortSignal;
}

/** See the file's header. One per process, until it is a member. */
export class Forming {
  readonly #options: FormingOptions;
  readonly #path: string;
  #pledge: Pledge | undefined;
  #lastTurn: Promise<unknown> = Promise.resolve();
  /** Addresses of all who may be pledged to this node's own proposal. */
  readonly #asked = new Set<string>();
  /** Why there is no cluster yet, for the log and the final error. */
  #obstacle = "";
  /** Why this node's last proposal came to nothing, which is in the log. */
  #refusal = "";
  /** Why addresses did not answer at the last look, one by one. */
  #unanswered: readonly string[] = [];
  /** When this node gives up. */
  #untilMs = 0;
  /** How often a member was asked to let this node in. */
  #joinCount = 0;

  constructor(options: FormingOptions) {
    this.#options = options;
    this.#path = pledgePath(options.config.dataDirectory);
  }

  /**
   * Ends as a member. @throws {FatalError} (1) when that does not come to be in time.
   * @throws {OperatingError} `conflict` when the peer port cannot be opened, so that nobody will ever come.
   */
  async form(): Promise<Birth> {
    const { config, port, clock, stop, logger } = this.#options;
    const { bootstrapExpect, bootstrapTimeoutMs } = config.cluster;
    await this.#inTurn(async () => {
      this.#pledge = await readPledge(this.#options.fileSystem, this.#path);
    });
    await port.open();
    const startedMs = clock.monotonicMs();
    this.#untilMs = startedMs + bootstrapTimeoutMs;
    let isTold = false;
    while (!stop.aborted && clock.monotonicMs() < this.#untilMs) {
      const birth = await this.#attempt();
      if (birth !== undefined) return birth;
      if (!isTold && clock.monotonicMs() - startedMs >= QUIET_MS) {
        isTold = true;
        const facts = { expected: bootstrapExpect, reason: this.#obstacle };
        logger.warn("Waits for others to form a cluster with", facts);
      }
      await clock.sleep(LOOK_MS);
    }
    const text = `Cannot form a cluster of ${bootstrapExpect} nodes in time: ${this.#obstacle}`;
    throw new FatalError(1, text);
  }

  /** Looks at the others, and does what is its part. @returns undefined when it has to look again. */
  async #attempt(): Promise<Birth | undefined> {
    let addresses: readonly string[];
    try {
      addresses = await this.#options.others.find();
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#obstacle = error.message;
      return undefined;
    }
    const others = await this.#look(addresses);
    this.#obstacle = this.#obstacleOf(others);
    const member = this.#memberToAsk(others);
    return member === undefined ? await this.#propose(others) : await this.#join(member);
  }

  /** Why the nodes that answer cannot form a cluster yet. */
  #obstacleOf(others: readonly IdentifyAnswer[]): string {
    const names = others.map(({ identity }) => identity.name);
    const all = [this.#options.port.identity.name, ...names];
    const twice = all.find((name, place) => all.indexOf(name) < place);
    if (twice !== undefined) {
      return `several nodes are called ${twice}; give each a -node-id of its own`;
    }
    const present = names.length === 0
      ? "nobody else has answered"
      : `besides this node there are ${names.join()}`;
    const [lowest] = all.toSorted();
    // All are there, and each waits for the one that should begin.
    const isIdle = this.#areEnough(all.length) && lowest !== all[0];
    const idle = `${lowest} has the lowest name and proposes no cluster: start it with the same ` +
      "-bootstrap-expect and -join";
    return [present, ...(isIdle ? [idle] : []), ...this.#unanswered].join("; ");
  }

  /** Another node proposes. */
  async pledge({ clusterId, members }: PledgeRequest): Promise<PledgeAnswer["outcome"]> {
    const { incarnation } = this.#options.port.identity;
    const [proposer] = members;
    if (!members.some((each) => isSameIdentity(each.incarnation, incarnation))) {
      throw new OperatingError("conflict", "Cannot pledge: this node is not among the members");
    }
    const held = await this.#pledgeTo({
      clusterId,
      proposer: proposer?.name ?? "",
      isOwn: false,
      isJoin: false,
    });
    return held === undefined ? { kind: "pledged" } : { kind: "taken", clusterId: held.clusterId };
  }

  /** The proposer of `clusterId` has given up. */
  async abort(clusterId: Uint8Array): Promise<void> {
    await this.#inTurn(async () => {
      if (this.#pledge === undefined || !isSameIdentity(this.#pledge.clusterId, clusterId)) return;
      await this.#release();
    });
  }

  /** All others that answer, by name. */
  async #look(addresses: readonly string[]): Promise<readonly IdentifyAnswer[]> {
    const { port } = this.#options;
    const found = new Map<string, IdentifyAnswer>();
    const unanswered: string[] = [];
    const ask = async (address: string): Promise<void> => {
      try {
        const options = { timeoutMs: CALL_TIMEOUT_MS };
        const answer = await port.call<"identify">(address, { kind: "identify" }, options);
        const { incarnation } = answer.identity;
        if (isSameIdentity(incarnation, port.identity.incarnation)) return;
        found.set(incarnation.toHex(), answer);
      } catch (error) {
        // Not there yet.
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
   * A node that has data, another one each time. Those that know a leader come first: one that was removed, or does
   * not reach the leader, lets nobody join. @returns undefined when none has data.
   */
  #memberToAsk(others: readonly IdentifyAnswer[]): IdentifyAnswer | undefined {
    const members = others.filter(({ hasData }) => hasData);
    const led = members.filter(({ leader }) => leader !== undefined);
    const able = led.length > 0 ? led : members;
    return able.length === 0 ? undefined : able[this.#joinCount++ % able.length];
  }

  /** @returns undefined while it cannot be had. @throws {FatalError} when this node is pledged elsewhere. */
  async #join({ identity }: IdentifyAnswer): Promise<Birth | undefined> {
    const { config, port, clock, logger } = this.#options;
    const { clusterId, raftAddress, name } = identity;
    // From the question on: a member of one cluster must not be counted on by another proposer.
    const pledged = clusterId === undefined
      ? undefined
      : await this.#pledgeTo({ clusterId, proposer: name, isOwn: false, isJoin: true });
    if (pledged !== undefined) {
      throw new FatalError(
        1,
        `Cannot join the cluster of ${name}: this node is pledged to another one, which ` +
          `${pledged.proposer} proposed; remove ${this.#path} if that one never came to be`,
      );
    }
    try {
      const options = { timeoutMs: config.cluster.connectTimeoutMs };
      const answer = await port.call<"join">(raftAddress, joinRequest(port, config), options);
      return this.#restored(birthOf(answer));
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (error.code === "conflict" || error.code === "unauthorized") {
        throw new FatalError(1, error.message, { cause: error });
      }
      // It answers, and opens its data, or fills that from a backup, which takes as long as there is of it.
      if (error.code === "not_ready") {
        this.#untilMs = clock.monotonicMs() + config.cluster.bootstrapTimeoutMs;
      }
      this.#obstacle = `${name} has data already, and does not let this node in: ${error.message}`;
      logger.info("Cannot join yet", { member: name, reason: error.message });
      return undefined;
    }
  }

  /**
   * A cluster that begins with a backup begins with one node. Where this one is another of the first, all are empty, and must
   * not become a majority: they would take writes, and their next automatic backup would replace the one that was meant.
   */
  #restored(birth: Birth): Birth {
    const { config, port } = this.#options;
    const [first, ...others] = birth.genesis.members.members;
    const isFirst = others.some((row) =>
      isSameIdentity(row.incarnation, port.identity.incarnation)
    );
    if (config.autoRestorePath === undefined || !isFirst) return birth;
    throw new FatalError(
      1,
      `Cannot restore a backup: ${first?.name} has begun the cluster without one; give all nodes -auto-restore and empty ` +
        "data directories",
    );
  }

  /** Proposes, when all are there and it is this node's part. @returns undefined when it was not to be. */
  async #propose(others: readonly IdentifyAnswer[]): Promise<Birth | undefined> {
    const { config, port, entropy } = this.#options;
    if (!this.#areEnough(others.length + 1)) return undefined;
    const known = this.#pledge?.isOwn === true ? this.#pledge.clusterId : undefined;
    const all = [port.identity, ...others.map(({ identity }) => identity)];
    // What was proposed is gone on with, also where a lower name has come up: some may be pledged to it.
    if (known === undefined) all.sort((left, right) => left.name < right.name ? -1 : 1);
    const members = all.slice(0, config.cluster.bootstrapExpect)
      .map(({ name, incarnation, raftAddress, apiUrl }) => {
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
    if (await this.#pledgeTo(proposal) !== undefined) return undefined;
    return await this.#begin({ clusterId, members, own });
  }

  /**
   * More than are expected will do only where those left out could not be a cluster of their own by now. And one is
   * enough by itself only where nobody is left out: who does not answer may be a member that starts again.
   */
  #areEnough(count: number): boolean {
    const { bootstrapExpect } = this.#options.config.cluster;
    const leftOut = count + this.#unanswered.length - bootstrapExpect;
    return (count === bootstrapExpect && count > 1) ||
      (count >= bootstrapExpect && leftOut < bootstrapExpect);
  }

  /** @returns undefined when somebody is pledged elsewhere, or not to be reached. */
  async #begin({ clusterId, members, own }: {
    readonly clusterId: Uint8Array;
    readonly members: readonly PledgedMember[];
    readonly own: number;
  }): Promise<Birth | undefined> {
    const { config, logger, port: { credentials } } = this.#options;
    const refusal = await this.#collect({ kind: "pledge", clusterId, members, credentials });
    if (refusal === undefined) return foundingBirth({ clusterId, members, own, config });
    if (refusal !== this.#refusal) logger.warn("Cannot form a cluster yet", { reason: refusal });
    this.#obstacle = refusal;
    this.#refusal = refusal;
    return undefined;
  }

  /** Asks all for their pledge. @returns why not; then all who may have given theirs are released. */
  async #collect(request: PledgeRequest): Promise<string | undefined> {
    const { port } = this.#options;
    const options = { timeoutMs: CALL_TIMEOUT_MS };
    const members = request.members.slice(1);
    for (const { raftAddress } of members) this.#asked.add(raftAddress);
    let refusal: string | undefined;
    for (const member of members) {
      try {
        const { outcome } = await port.call<"pledge">(member.raftAddress, request, options);
        if (outcome.kind === "taken") refusal = `${member.name} ${TAKEN}`;
        if (outcome.kind === "member") refusal = `${member.name} is a member elsewhere`;
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        // It may be pledged or not: it stays so, and is asked again for the same cluster.
        return `${member.name}: ${error.message}`;
      }
      if (refusal !== undefined) break;
    }
    if (refusal === undefined) return undefined;
    const { clusterId } = request;
    for (const address of this.#asked) {
      try {
        await port.call(address, { kind: "abort_pledge", clusterId }, options);
      } catch (error) {
        if (!(error instanceof OperatingError)) throw error;
        // Not known to be released: so this proposal stays, and is made again.
        return refusal;
      }
    }
    this.#asked.clear();
    await this.abort(clusterId);
    return refusal;
  }

  /**
   * Pledges this node, durably, unless it is pledged to another cluster. One after the other, since each of two
   * proposers that ask at the same moment would else find it free.
   * @returns the pledge that holds already, to another cluster.
   */
  #pledgeTo(pledge: Pledge): Promise<Pledge | undefined> {
    return this.#inTurn(async () => {
      const held = this.#pledge;
      if (held !== undefined && isSameIdentity(held.clusterId, pledge.clusterId)) return undefined;
      if (held !== undefined && !this.#isFree(held, pledge)) return held;
      await this.#keep(pledge);
      return undefined;
    });
  }

  /**
   * Whether a pledge binds no more. That to be let in never does. And a cluster that begins with a backup is nothing yet
   * without all of its members: who proposes another one under the same name has lost its disk while it restored, and
   * nobody else would ever release the others.
   */
  #isFree(held: Pledge, next: Pledge): boolean {
    const isProposedAgain = this.#options.config.autoRestorePath !== undefined && !held.isOwn &&
      held.proposer === next.proposer;
    return isProposedAgain || (held.isJoin && next.isJoin);
  }

  async #inTurn<Result>(work: () => Promise<Result>): Promise<Result> {
    const before = this.#lastTurn;
    const { promise, resolve } = Promise.withResolvers<void>();
    this.#lastTurn = promise;
    await before;
    try {
      return await work();
    } finally {
      resolve();
    }
  }

  /** Durable before anybody is told. */
  async #keep(pledge: Pledge): Promise<void> {
    const text = JSON.stringify({ ...pledge, clusterId: pledge.clusterId.toHex() });
    await replaceSmallFile(this.#options.fileSystem, { path: this.#path, text });
    this.#pledge = pledge;
  }

  async #release(): Promise<void> {
    const { fileSystem, config } = this.#options;
    this.#pledge = undefined;
    if (!(await fileSystem.exists(this.#path))) return;
    fileSystem.removeSync(this.#path);
    await fileSystem.syncDirectory(joinPath(config.dataDirectory, "raft"));
  }
}

/** For a node that is a member now: an old pledge must not keep it from joining another cluster later. */
export async function forgetPledge(fileSystem: FileSystem, path: string): Promise<void> {
  const pledge = pledgePath(path);
  if (!(await fileSystem.exists(pledge))) return;
  fileSystem.removeSync(pledge);
  await fileSystem.syncDirectory(joinPath(path, "raft"));
}

/**
 * Whether a node has begun this cluster with others, and has not forgotten its proposal since: then it may be the only
 * one that has the data. @throws {FatalError} (65)
 */
export async function hasProposed(
  fileSystem: FileSystem,
  { path, clusterId }: { readonly path: string; readonly clusterId: Uint8Array },
): Promise<boolean> {
  const pledge = await readPledge(fileSystem, pledgePath(path));
  return pledge?.isOwn === true && isSameIdentity(pledge.clusterId, clusterId);
}

async function readPledge(fileSystem: FileSystem, path: string): Promise<Pledge | undefined> {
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

function pledgePath(dataDirectory: string): string {
  return joinPath(joinPath(dataDirectory, "raft"), "pledge.json");
}

/** The cluster that all have pledged themselves to, as its proposer begins it. */
function foundingBirth({ clusterId, members, own, config }: {
  readonly clusterId: Uint8Array;
  readonly members: readonly PledgedMember[];
  readonly own: number;
  readonly config: Config;
}): Birth {
  // What a backup fills is this node's state: the others join, and take it over.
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
    },
  };
}
