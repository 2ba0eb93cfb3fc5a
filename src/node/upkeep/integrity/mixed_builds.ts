/**
 * The consistency check (V1) during a rolling upgrade. An upgrade begins when members run different
 * builds (build fingerprint, Q16). It ends when all run the same build and a check finds all voters
 * equal. Until then the health record says so, because any node may restart meanwhile.
 *
 * If the builds compute different results, every node changes its behavior at a different log index,
 * so all replicas may differ although none is damaged. The leader then breaks the tie in favor of
 * its own database, from which clients got their latest results. It has one voter re-seeded per
 * check, and only one that runs the leader's build, since any other would differ again. As soon as
 * a majority agrees, the ordinary rule applies.
 */
import type { NodeId } from "../../../base/names/ids.ts";
import type { MemberDigest } from "../../../command/command.ts";
import { allMembers, allVoters } from "../../../raft/membership/configuration.ts";
import type { ConfState } from "../../../raft/types.ts";
import {
  evaluateDigests,
  tieBreakNote,
  UPGRADED_NOTE,
} from "../../member/health/consistency_result.ts";
import type { ReplicaHealth } from "../../member/health/replica_health.ts";

/**
 * The pause before a member is re-seeded again while its build differs from the majority's. It will
 * probably keep diverging until the upgrade is complete.
 */
export const RESEED_PAUSE_MS = 300_000;

export interface MixedBuildsOptions {
  readonly self: NodeId;
  readonly configuration: () => ConfState;
  readonly health: ReplicaHealth;
  /** The build fingerprint that a member last announced, including this node's own. */
  readonly buildOf: (member: NodeId) => string | undefined;
  readonly isAlive: (member: NodeId) => boolean;
  /** False if the operator prefers stopping to a choice without a majority (`--on-divergence`). */
  readonly mayBreakTies: boolean;
  /** Stores in the health record that an upgrade has begun or ended. */
  readonly setUpgrading: (state: { readonly isUpgrading: boolean }) => void;
}

/** The members' digests of one check, of their contents and of their result chains. */
export interface CheckDigests {
  readonly contents: readonly MemberDigest[];
  readonly chains: readonly MemberDigest[];
}

/** One per node. */
export class MixedBuilds {
  readonly #options: MixedBuildsOptions;
  #builds: ReadonlyMap<NodeId, string> = new Map();
  /** When each member was last found to have diverged, since a build last changed. */
  readonly #divergedMs = new Map<NodeId, number>();

  constructor(options: MixedBuildsOptions) {
    this.#options = options;
  }

  /** The known builds of the voters and the running learners, as of the last `poll`. */
  get builds(): ReadonlyMap<NodeId, string> {
    return this.#builds;
  }

  get isMixed(): boolean {
    return new Set(this.#builds.values()).size > 1;
  }

  /** Whether builds are mixed, or were and the replicas have not been found equal since. */
  get isUpgrading(): boolean {
    return this.#options.health.record.isUpgrading === true;
  }

  /** Whether the leader resolves a check without a majority itself. */
  get breaksTies(): boolean {
    return this.isUpgrading && this.#options.mayBreakTies;
  }

  /** Reads the members' builds. @returns whether one has changed during an upgrade. */
  poll(): boolean {
    const { self, buildOf, isAlive } = this.#options;
    const configuration = this.#options.configuration();
    const voters = allVoters(configuration);
    const builds = new Map<NodeId, string>();
    for (const id of allMembers(configuration)) {
      const build = id === self || voters.includes(id) || isAlive(id) ? buildOf(id) : undefined;
      if (build !== undefined) builds.set(id, build);
    }
    const hasChanged = [...builds].some(([id, build]) => this.#builds.get(id) !== build);
    this.#builds = builds;
    if (hasChanged) this.#divergedMs.clear();
    if (this.isMixed) this.begin();
    return hasChanged && this.isUpgrading;
  }

  /**
   * Records that an upgrade is in progress. The node that is upgraded last never sees another build,
   * so as leader it learns this from the members' reports.
   */
  begin(): void {
    if (!this.isUpgrading) this.#options.setUpgrading({ isUpgrading: true });
  }

  /** Called when a check result declares the upgrade complete. The next may have begun already. */
  end(): void {
    if (this.isUpgrading && !this.isMixed) this.#options.setUpgrading({ isUpgrading: false });
  }

  /** Called when a check result orders members to be re-seeded. */
  onDiverged(members: readonly NodeId[], nowMs: number): void {
    for (const id of members) this.#divergedMs.set(id, nowMs);
  }

  /**
   * The leader's conclusion from a check during an upgrade.
   * @returns the digests to commit as the check result, or undefined to commit nothing.
   */
  conclude({ contents, chains }: CheckDigests, nowMs: number): readonly MemberDigest[] | undefined {
    const { health, mayBreakTies } = this.#options;
    const configuration = this.#options.configuration();
    if (!this.isMixed && this.#hasAllVoters(contents) && areEqual(contents)) {
      if (areEqual(chains)) return [...contents, UPGRADED_NOTE];
      // Only results differed, such as an error message. The chains would differ, and raise an
      // alarm, at every check from now on; re-seeding replaces them too.
      const isDecided = evaluateDigests(chains, configuration).kind === "decided";
      return isDecided ? chains : this.#breakTie(chains);
    }
    const result = evaluateDigests(contents, configuration);
    // An undecided result is not committed, because it would block the snapshots for re-seeding.
    if (result.kind === "undecided" && mayBreakTies) return this.#breakTie(contents);
    const paused = result.kind === "decided"
      ? result.diverged.filter((id) => this.#isPaused(id, { healthy: result.healthy, nowMs }))
      : [];
    const digests = contents.filter(({ nodeId }) => !paused.some((id) => id === nodeId));
    return health.isWorthCommitting(evaluateDigests(digests, configuration)) ? digests : undefined;
  }

  /** Never true of the leader, whose results clients receive: its quarantine moves the leadership. */
  #isPaused(
    member: NodeId,
    { healthy, nowMs }: { readonly healthy: readonly NodeId[]; readonly nowMs: number },
  ): boolean {
    return member !== this.#options.self &&
      nowMs < (this.#divergedMs.get(member) ?? -Infinity) + RESEED_PAUSE_MS &&
      !healthy.some((id) => this.#builds.get(id) === this.#builds.get(member));
  }

  /** Needs every voter's report: one that is missing may be in quarantine, or complete a majority. */
  #breakTie(digests: readonly MemberDigest[]): readonly MemberDigest[] | undefined {
    const { self, configuration } = this.#options;
    if (!this.#hasAllVoters(digests)) return undefined;
    const digestOf = (id: NodeId): string | undefined =>
      digests.find(({ nodeId }) => nodeId === id)?.digest;
    // A damaged database is no reference (state_machine/jobs/integrity/digest_worker.ts).
    if (digestOf(self)?.startsWith("unreadable") !== false) return digests;
    const member = allVoters(configuration()).find((id) =>
      digestOf(id) !== digestOf(self) && this.#builds.get(id) === this.#builds.get(self)
    );
    return member === undefined ? undefined : [...digests, tieBreakNote({ leader: self, member })];
  }

  #hasAllVoters(digests: readonly MemberDigest[]): boolean {
    return allVoters(this.#options.configuration()).every((id) =>
      this.#builds.has(id) && digests.some(({ nodeId }) => nodeId === id)
    );
  }
}

function areEqual(digests: readonly MemberDigest[]): boolean {
  return new Set(digests.map(({ digest }) => digest)).size === 1;
}
