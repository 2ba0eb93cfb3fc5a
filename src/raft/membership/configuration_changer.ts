/**
 * Pure functions that apply a change to a configuration and return the next configuration, or the
 * reason why the change is invalid. Single changes are applied in order and are idempotent.
 * members.ts updates the leader's progress tracking to match.
 *
 * An outgoing voter that is demoted to learner stays in `learnersNext` until the joint
 * configuration is left, because its vote counts until then.
 */
import type { NodeId } from "../../base/names/ids.ts";
import {
  type ConfChange,
  type ConfChangeSingle,
  isAutoLeave,
  isEnterJoint,
  isLeaveJoint,
} from "./conf_change.ts";
import { ascending, isJoint } from "./configuration.ts";
import type { ConfState } from "../types.ts";

/** The result of a valid change. */
export interface ConfigurationChanged {
  readonly kind: "changed";
  readonly configuration: ConfState;
  /** Members that are new, or were removed and added again. Their progress starts from scratch. */
  readonly resetIds: readonly NodeId[];
}

/** The next configuration, or the reason why the change is invalid. */
export type ChangeOutcome = ConfigurationChanged | {
  readonly kind: "impossible";
  /** In lower case, as the last part of a sentence. */
  readonly reason: string;
};

/** A mutable configuration to which single changes are applied. */
class Draft {
  readonly voters: Set<NodeId>;
  readonly outgoing: ReadonlySet<NodeId>;
  readonly learners: Set<NodeId>;
  readonly learnersNext: Set<NodeId>;
  readonly resetIds = new Set<NodeId>();

  constructor(from: ConfState, outgoing: readonly NodeId[]) {
    this.voters = new Set(from.voters);
    this.outgoing = new Set(outgoing);
    this.learners = new Set(from.learners);
    this.learnersNext = new Set(from.learnersNext);
  }

  apply(change: ConfChangeSingle): void {
    const id = change.nodeId;
    if (id === 0) return;
    switch (change.type) {
      case "add_voter":
        this.#resetUnlessMember(id);
        this.#forget(id);
        this.voters.add(id);
        return;
      case "add_learner":
        if (this.learners.has(id)) return;
        this.#resetUnlessMember(id);
        this.#forget(id);
        (this.outgoing.has(id) ? this.learnersNext : this.learners).add(id);
        return;
      case "remove":
        this.#forget(id);
        return;
      case "update":
        return;
    }
  }

  #resetUnlessMember(id: NodeId): void {
    const isMember = this.voters.has(id) || this.outgoing.has(id) || this.learners.has(id);
    if (!isMember) this.resetIds.add(id);
  }

  #forget(id: NodeId): void {
    this.voters.delete(id);
    this.learners.delete(id);
    this.learnersNext.delete(id);
  }

  finish(options: { readonly autoLeave: boolean }): ChangeOutcome {
    if (this.voters.size === 0) return impossible("removed all voters");
    return {
      kind: "changed",
      configuration: {
        voters: ascending(this.voters),
        votersOutgoing: ascending(this.outgoing),
        learners: ascending(this.learners),
        learnersNext: ascending(this.learnersNext),
        autoLeave: options.autoLeave,
      },
      resetIds: ascending(this.resetIds),
    };
  }
}

function impossible(reason: string): ChangeOutcome {
  return { kind: "impossible", reason };
}

/** Applies `change` to `current`, dispatching by its transition to one of the functions below. */
export function changeConfiguration(current: ConfState, change: ConfChange): ChangeOutcome {
  if (isLeaveJoint(change)) return leaveJoint(current);
  if (!isEnterJoint(change)) return applySimpleChange(current, change.changes);
  return enterJoint(current, { changes: change.changes, autoLeave: isAutoLeave(change) });
}

/** Applies changes that affect at most one voter, so that old and new majorities overlap. */
export function applySimpleChange(
  current: ConfState,
  changes: readonly ConfChangeSingle[],
): ChangeOutcome {
  if (isJoint(current)) return impossible("can't apply simple config change in joint config");
  const draft = new Draft(current, []);
  for (const change of changes) draft.apply(change);
  const removed = current.voters.filter((id) => !draft.voters.has(id)).length;
  const added = draft.voters.size - (current.voters.length - removed);
  const outcome = draft.finish({ autoLeave: false });
  if (outcome.kind === "changed" && removed + added > 1) {
    return impossible("more than one voter changed without entering joint config");
  }
  return outcome;
}

/** Keeps the voters as the outgoing half and applies the changes to the incoming one. */
export function enterJoint(
  current: ConfState,
  options: { readonly changes: readonly ConfChangeSingle[]; readonly autoLeave: boolean },
): ChangeOutcome {
  if (isJoint(current)) return impossible("config is already joint");
  if (current.voters.length === 0) return impossible("can't make a zero-voter config joint");
  const draft = new Draft(current, current.voters);
  for (const change of options.changes) draft.apply(change);
  return draft.finish({ autoLeave: options.autoLeave });
}

/** Drops the outgoing half and turns the members of `learnersNext` into learners. */
export function leaveJoint(current: ConfState): ChangeOutcome {
  if (!isJoint(current)) return impossible("can't leave a non-joint config");
  return {
    kind: "changed",
    configuration: {
      voters: current.voters,
      votersOutgoing: [],
      learners: ascending([...current.learners, ...current.learnersNext]),
      learnersNext: [],
      autoLeave: false,
    },
    resetIds: [],
  };
}
