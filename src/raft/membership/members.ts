/**
 * Tracks this node's active configuration and, on a leader, the replication progress of each
 * member. Invariant: there is a `Progress` for exactly the members of the configuration. Members
 * are iterated in ascending id order, so that the output is deterministic.
 */
import { type LogIndex, logIndex, type NodeId } from "../../base/names/ids.ts";
import {
  allMembers,
  allVoters,
  assertConfiguration,
  EMPTY_CONFIGURATION,
  isVoter,
} from "./configuration.ts";
import { Progress, type WindowLimits } from "../replication/progress.ts";
import { jointIndex, jointVote } from "./quorum.ts";
import type { ConfState } from "../types.ts";

/** The arguments of `Members.switchTo`. */
export interface MembersChange {
  readonly configuration: ConfState;
  /** Members whose progress is reset, even if they were members before. */
  readonly resetIds: readonly NodeId[];
  readonly lastIndex: LogIndex;
}

/** The equivalent of etcd's ProgressTracker. */
export class Members {
  readonly #window: WindowLimits;
  #configuration: ConfState = EMPTY_CONFIGURATION;
  #progress = new Map<NodeId, Progress>();
  #ids: readonly NodeId[] = [];
  #voters: readonly NodeId[] = [];

  /** Starts without members. */
  constructor(window: WindowLimits) {
    this.#window = window;
  }

  get configuration(): ConfState {
    return this.#configuration;
  }

  /** All members, ascending. */
  get ids(): readonly NodeId[] {
    return this.#ids;
  }

  /** Voters of both halves, ascending. */
  get voters(): readonly NodeId[] {
    return this.#voters;
  }

  progress(id: NodeId): Progress | undefined {
    return this.#progress.get(id);
  }

  has(id: NodeId): boolean {
    return this.#progress.has(id);
  }

  isVoter(id: NodeId): boolean {
    return isVoter(this.#configuration, id);
  }

  isLearner(id: NodeId): boolean {
    return this.#configuration.learners.includes(id);
  }

  /**
   * Activates a configuration. Remaining members keep their progress. New members start as active,
   * so that the quorum check does not count them as lost before they can respond.
   */
  switchTo(change: MembersChange): void {
    assertConfiguration(change.configuration);
    this.#configuration = change.configuration;
    this.#ids = allMembers(change.configuration);
    this.#voters = allVoters(change.configuration);
    const next = logIndex(Math.max(change.lastIndex, 1));
    const progress = new Map<NodeId, Progress>();
    for (const id of this.#ids) {
      const known = change.resetIds.includes(id) ? undefined : this.#progress.get(id);
      progress.set(id, known ?? new Progress({ next, isActive: true, window: this.#window }));
    }
    this.#progress = progress;
  }

  /** Resets all progress for a new term. Only this node's own match index is known. */
  resetProgress(options: { readonly self: NodeId; readonly lastIndex: LogIndex }): void {
    const next = logIndex(options.lastIndex + 1);
    for (const id of this.#ids) {
      const progress = new Progress({ next, isActive: false, window: this.#window });
      if (id === options.self) progress.match = options.lastIndex;
      this.#progress.set(id, progress);
    }
  }

  /** The highest index replicated on a quorum; infinity if there are no voters. */
  quorumMatch(): number {
    return jointIndex(this.#configuration, (id) => this.#progress.get(id)?.match ?? 0);
  }

  /** Whether a quorum was heard from since `markInactive`. The caller marks itself active. */
  isQuorumActive(): boolean {
    return jointVote(this.#configuration, (id) => this.#progress.get(id)?.isActive === true) ===
      "won";
  }

  /** Begins a new round of the quorum check. */
  markInactive(options: { readonly except: NodeId }): void {
    for (const [id, progress] of this.#progress) progress.isActive = id === options.except;
  }
}
