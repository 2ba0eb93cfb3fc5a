/**
 * Polls the other voters to learn which are in quarantine (V2). When a disk corrupts a node's
 * database, only that node knows, because no consistency check result in the log records it. So if
 * several disks are corrupt, nodes must ask each other which replicas are still healthy.
 * quarantine.ts acts on the result.
 */
import { unlessFailed } from "../../../base/errors/errors.ts";
import type { NodeId } from "../../../base/names/ids.ts";
import type { ConfState } from "../../../raft/types.ts";

/** Advice for the operator when no healthy replica is left to re-seed from. */
export const NO_HEALTHY_REPLICA_ADVICE =
  "No healthy replica is reachable, and this node is in quarantine. Start a healthy node if one exists; otherwise " +
  "restore a backup, or stop all nodes and run dust recover on all data directories to choose which database to keep";

export interface QuarantineCensusOptions {
  readonly self: NodeId;
  readonly configuration: () => ConfState;
  /**
   * Asks a member whether it is in quarantine. `damaged`: it is not, but has found its default database damaged.
   * @throws {OperatingError} if it does not respond.
   */
  readonly ask: (member: NodeId) => Promise<boolean | "damaged">;
}

/** Holds the result of the most recent poll. One per node. */
export class QuarantineCensus {
  readonly #options: QuarantineCensusOptions;
  #quarantined: ReadonlySet<NodeId> = new Set();
  #healthy: ReadonlySet<NodeId> = new Set();
  #intact: ReadonlySet<NodeId> = new Set();

  constructor(options: QuarantineCensusOptions) {
    this.#options = options;
  }

  /** Polls all other voters in parallel. */
  async poll(): Promise<void> {
    const { self, configuration } = this.#options;
    const { voters, votersOutgoing } = configuration();
    const others = [...new Set([...voters, ...votersOutgoing])].filter((id) => id !== self);
    const asked = others.map(async (id) =>
      [id, await unlessFailed(this.#options.ask(id))] as const
    );
    const responses = new Map(await Promise.all(asked));
    this.#quarantined = new Set(others.filter((id) => responses.get(id) === true));
    this.#intact = new Set(others.filter((id) => responses.get(id) === false));
    this.#healthy = this.#intact.union(
      new Set(others.filter((id) => responses.get(id) === "damaged")),
    );
  }

  /** The healthy voters that know of no damage to their default database either. */
  get intact(): ReadonlySet<NodeId> {
    return this.#intact;
  }

  /** The other voters that reported that they are not in quarantine. */
  get healthy(): ReadonlySet<NodeId> {
    return this.#healthy;
  }

  /** Whether the member reported that it is in quarantine. */
  isOutOfService(member: NodeId): boolean {
    return this.#quarantined.has(member);
  }

  /** Whether other voters are in quarantine and none that responded can re-seed this node. */
  get hasNoReseedSource(): boolean {
    return this.#quarantined.size > 0 && this.#healthy.size === 0;
  }

  /**
   * Whether the quarantined voters, including this node, are a majority, and no healthy voter
   * responded.
   */
  get hasNoHealthyReplica(): boolean {
    const { self, configuration } = this.#options;
    const { voters, votersOutgoing } = configuration();
    return this.hasNoReseedSource && [voters, votersOutgoing].some((set) => {
      const out = set.filter((id) => id === self || this.#quarantined.has(id));
      return 2 * out.length > set.length;
    });
  }

  /** Whether a healthy voter can re-seed this node, and no other voter needs re-seeding. */
  get hasFreeReseedSource(): boolean {
    return this.#quarantined.size === 0 && this.#healthy.size > 0;
  }
}
