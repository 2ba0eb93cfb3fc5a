/**
 * Which voters are in quarantine, as they say themselves (rule V2). A node whose disk has damaged its state is the only
 * one to know, as no verdict in the log tells of it; so where several disks are damaged, nodes ask each other who is
 * left whose state is right. Not here: what follows from that (quarantine.ts).
 */
import { OperatingError } from "../../base/errors.ts";
import type { NodeId } from "../../base/ids.ts";
import type { ConfState } from "../../raft/types.ts";

/** For whoever looks after the nodes, where nobody is left who could renew a state. */
export const STRANDED_ADVICE =
  "Nobody serves: a majority of the voters is in quarantine, and none that answers has a right state. Start one that " +
  "has, if there is any; or stop all nodes, and choose whose state goes on: dust recover, with the directories of all";

/** What the census needs. */
export interface QuarantineCensusOptions {
  readonly self: NodeId;
  readonly configuration: () => ConfState;
  /** Whether a member is in quarantine. @throws {OperatingError} when it does not answer. */
  readonly ask: (member: NodeId) => Promise<boolean>;
}

/** See the file's header. One per node; what it knows is of the last time that it was taken. */
export class QuarantineCensus {
  readonly #options: QuarantineCensusOptions;
  #out: ReadonlySet<NodeId> = new Set();
  #right: ReadonlySet<NodeId> = new Set();

  constructor(options: QuarantineCensusOptions) {
    this.#options = options;
  }

  /** Asks all other voters at once. */
  async take(): Promise<void> {
    const { self, configuration } = this.#options;
    const { voters, votersOutgoing } = configuration();
    const others = [...new Set([...voters, ...votersOutgoing])].filter((id) => id !== self);
    const asked = others.map(async (id) => [id, await this.#ask(id)] as const);
    const answers = new Map(await Promise.all(asked));
    this.#out = new Set(others.filter((id) => answers.get(id) === true));
    this.#right = new Set(others.filter((id) => answers.get(id) === false));
  }

  /** Whether a member has said that it is in quarantine. */
  isOut(member: NodeId): boolean {
    return this.#out.has(member);
  }

  /** Whether others are out, and of those who answered nobody is left who could renew this node's state. */
  get isNobodyLeft(): boolean {
    return this.#out.size > 0 && this.#right.size === 0;
  }

  /** Whether those who are out are a majority of the voters, this node being one of them, and nobody is left. */
  get isStranded(): boolean {
    const { self, configuration } = this.#options;
    const { voters, votersOutgoing } = configuration();
    return this.isNobodyLeft && [voters, votersOutgoing].some((set) => {
      const out = set.filter((id) => id === self || this.#out.has(id));
      return 2 * out.length > set.length;
    });
  }

  /** Whether somebody could renew this node's state, and is not needed by another one for that. */
  get isNobodyOut(): boolean {
    return this.#out.size === 0 && this.#right.size > 0;
  }

  /** Undefined: it does not answer. */
  async #ask(member: NodeId): Promise<boolean | undefined> {
    try {
      return await this.#options.ask(member);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return undefined;
    }
  }
}
