/**
 * Makes random membership changes through the leader and replaces lost or suspect machines. A
 * replacement has an empty disk and a fresh id: unique node ids (M1). Ensures that every
 * configuration keeps a quorum without the lost machines.
 */
import { OperatingError } from "../../../src/base/errors/errors.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import { CANCEL_WAIT_MS_MAX } from "../../../src/node/upkeep/runaway/decisions.ts";
import type { ConfChange, ConfChangeSingle } from "../../../src/raft/membership/conf_change.ts";
import { allMembers, isJoint } from "../../../src/raft/membership/configuration.ts";
import type { ConfState } from "../../../src/raft/types.ts";
import type { Chance } from "./chance.ts";
import type { Machine } from "./machine.ts";
import type { SimProcess } from "./sim_process.ts";
import type { World } from "./world.ts";

const MACHINES_MAX = 24;
const VOTERS_MAX = 7;
const LEARNERS_MAX = 2;

/** The same timeout as in src/node/member/node.ts. */
const CHANGE_MS_MAX = 10_000;

/** How often lost machines are replaced in runs without other membership changes. */
const REPAIR_MS = 4000;

/** The mean interval between attempts to cancel a long write. */
const CANCEL_MS = 1500;

export class Operator {
  readonly #world: World;
  readonly #chance: Chance;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("operator");
  }

  /** Starts making membership changes, and canceling long writes. */
  begin(): void {
    this.#next();
    if (this.#world.options.heavyShare > 0) this.#cancelLater();
  }

  /** Cancels the leader's long write. The decision in the response must be the one that holds. */
  #cancelLater(): void {
    const world = this.#world;
    world.timeline.after(this.#chance.waitMs(CANCEL_MS), () => {
      if (this.#isOver) return;
      const leader = world.leader();
      const index = leader?.stateMachine?.pending.longWrite?.index;
      if (index !== undefined) {
        leader?.enter((node) => {
          const canceled = node.decisions.cancel(index);
          leader.awaits("cancellation", CANCEL_WAIT_MS_MAX, canceled);
          canceled.then((cancellation) => {
            if (cancellation.outcome === "pending") return;
            world.count("cancellations");
            const outcome = { index, isAborted: cancellation.outcome === "aborted" };
            leader.judge.history.outcome(outcome, leader.machine.id);
          }, (error) => {
            if (!(error instanceof OperatingError)) leader.failed(error);
          });
        });
      }
      this.#cancelLater();
    });
  }

  /** Stops proposing changes, except to leave a joint configuration. */
  end(): void {
    this.#isOver = true;
  }

  #next(): void {
    const { faults } = this.#world.options;
    const meanMs = faults.membership === 0 ? REPAIR_MS : faults.membership;
    this.#world.timeline.after(this.#chance.waitMs(meanMs), () => {
      this.#begin();
      this.#next();
    });
  }

  /**
   * Also runs soon after an entry that awaits a decision: the change must wait for the decision.
   */
  #begin(): void {
    if (this.#world.options.heavyShare === 0 || !this.#chance.happens(0.4)) return this.#act();
    this.#world.isHeavyNext = true;
    this.#world.timeline.after(this.#chance.within(1, 100), () => this.#act());
  }

  #act(): void {
    const leader = this.#world.leader();
    const configuration = leader?.node?.loop.raft.configuration;
    if (leader === undefined || configuration === undefined) return;
    if (isJoint(configuration)) {
      if (!configuration.autoLeave) this.#propose(leader, { transition: "auto", changes: [] });
      return;
    }
    if (this.#isOver) return;
    this.#retire();
    const lost = allMembers(configuration).find((id) => this.#isBad(id));
    if (lost !== undefined) this.#replace(leader, configuration, lost);
    else if (this.#world.options.faults.membership > 0) this.#change(leader, configuration);
  }

  #isBad(id: NodeId): boolean {
    const machine = this.#world.machines.get(id);
    return machine === undefined || machine.isLost || machine.isSuspect;
  }

  /** Removes a lost member, and sometimes adds another in the same change. */
  #replace(leader: SimProcess, configuration: ConfState, lost: NodeId): void {
    const changes: ConfChangeSingle[] = [{ type: "remove", nodeId: lost }];
    if (configuration.voters.length === 1 && configuration.voters[0] === lost) return;
    const newcomer = this.#chance.happens(0.7) ? this.#newMachine() : undefined;
    if (newcomer !== undefined) changes.push({ type: "add_learner", nodeId: newcomer.id });
    this.#propose(leader, { transition: "auto", changes });
  }

  #change(leader: SimProcess, configuration: ConfState): void {
    if (configuration.learners.length > 0 && this.#chance.happens(0.3)) {
      return this.#swap(leader, configuration);
    }
    const changes: ConfChangeSingle[] = [];
    const draft = {
      voters: configuration.voters.length,
      learners: configuration.learners.length,
    };
    for (let left = this.#chance.pick([1, 1, 1, 2, 3]) ?? 1; left > 0; left--) {
      const change = this.#oneChange(configuration, draft);
      if (change === undefined || changes.some(({ nodeId }) => nodeId === change.nodeId)) continue;
      changes.push(change);
    }
    if (changes.length === 0) return;
    const transition = this.#chance.pick(["auto", "auto", "implicit", "explicit"] as const);
    this.#propose(leader, { transition: transition ?? "auto", changes });
  }

  /**
   * Promotes all learners and removes as many voters, so old and new majorities may be disjoint.
   */
  #swap(leader: SimProcess, configuration: ConfState): void {
    const { voters, learners } = configuration;
    const first = this.#chance.below(voters.length);
    const goes = [...voters.slice(first), ...voters.slice(0, first)].slice(0, learners.length);
    const changes: ConfChangeSingle[] = [
      ...learners.map((nodeId) => ({ type: "add_voter" as const, nodeId })),
      ...goes.map((nodeId) => ({ type: "remove" as const, nodeId })),
    ];
    const transition = this.#chance.pick(["implicit", "explicit"] as const) ?? "explicit";
    this.#propose(leader, { transition, changes });
    if (this.#chance.happens(0.6)) this.#world.onSwap(learners);
  }

  #oneChange(
    configuration: ConfState,
    draft: { voters: number; learners: number },
  ): ConfChangeSingle | undefined {
    const { voters, learners } = configuration;
    switch (this.#chance.below(6)) {
      case 0:
      case 1: {
        if (draft.learners >= LEARNERS_MAX) return undefined;
        const newcomer = this.#newMachine();
        if (newcomer === undefined) return undefined;
        draft.learners += 1;
        return { type: "add_learner", nodeId: newcomer.id };
      }
      case 2:
      case 3: {
        const learner = this.#chance.pick(learners);
        if (learner === undefined || draft.voters >= VOTERS_MAX) return undefined;
        draft.voters += 1;
        return { type: "add_voter", nodeId: learner };
      }
      case 4: {
        const voter = this.#chance.pick(voters);
        if (voter === undefined || draft.voters <= 1) return undefined;
        draft.voters -= 1;
        return { type: "add_learner", nodeId: voter };
      }
      default: {
        const member = this.#chance.pick([...voters, ...learners]);
        if (member === undefined) return undefined;
        if (voters.includes(member)) {
          if (draft.voters <= 1) return undefined;
          draft.voters -= 1;
        }
        return { type: "remove", nodeId: member };
      }
    }
  }

  #newMachine(): Machine | undefined {
    if (this.#world.machines.size >= MACHINES_MAX) return undefined;
    const machine = this.#world.addMachine(undefined);
    this.#world.restart(machine);
    return machine;
  }

  /**
   * Proposes as a production node does, so that no change follows an entry that needs a decision.
   */
  #propose(
    leader: SimProcess,
    wanted: Pick<ConfChange, "transition" | "changes">,
  ): void {
    const world = this.#world;
    const hasDecisions = world.options.heavyShare > 0;
    const note = (code: number, outcome: string): void =>
      world.trace.note(
        "conf_change",
        leader.machine.id,
        [wanted.changes.length, code],
        () => `${outcome} ${wanted.transition} ${JSON.stringify(wanted.changes)}`,
      );
    leader.enter((node) => {
      const change = { form: "joint", context: new Uint8Array(0), ...wanted } as const;
      leader.changesAsked += 1;
      const changed = node.writes.changeMembers(change);
      leader.awaits("change of the members", CHANGE_MS_MAX, changed);
      changed.then(
        () => {
          leader.changesAsked -= 1;
          world.count("membershipChanges");
          note(1, "applied");
        },
        (error) => {
          leader.changesAsked -= 1;
          note(0, `${error}`);
        },
      );
      world.onChangeAsked();
      // Also send a heavy write soon after a change: elections must not block on both.
      world.isHeavyNext = hasDecisions && this.#chance.happens(0.5);
    });
  }

  /**
   * Eventually stops machines that are no longer members; until then they disrupt the cluster.
   * Waits until the members durably know of the removal, since a member that does not may still
   * need their votes.
   */
  #retire(): void {
    if (!this.#world.isConfigurationKnown) return;
    const members = allMembers(this.#world.configuration);
    for (const machine of this.#world.machines.values()) {
      if (members.includes(machine.id) || machine.isRetired || !this.#chance.happens(0.1)) continue;
      machine.isRetired = true;
      this.#world.kill(machine, "exit");
    }
  }
}
