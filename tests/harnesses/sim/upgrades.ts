/**
 * Rolling upgrades. In a mixed run the founding members start as the last release, and are restarted one
 * at a time with the other build, usually the new one. Once all are new, the leader raises the
 * feature level (F1), and with it the apply version (F3). No node is downgraded after that.
 *
 * An old node runs this build's code, but stops at an entry of the current level (model_database.ts).
 */
import { runInBackground } from "../../../src/base/async/background.ts";
import { OperatingError } from "../../../src/base/errors/errors.ts";
import { FEATURE_LEVEL } from "../../../src/command/feature_level.ts";
import type { Chance } from "./chance.ts";
import type { Machine } from "./machine.ts";
import type { World } from "./world.ts";

export class Upgrades {
  readonly #world: World;
  readonly #chance: Chance;
  #isOver = false;
  /** Whether the entry that raises the level may be in a log. */
  #isLevelAsked = false;
  #last: Machine | undefined;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("upgrades");
  }

  begin(): void {
    if (this.#world.options.upgradeMs > 0) this.#next();
  }

  /** The cluster may stay mixed, and must heal like that. */
  end(): void {
    this.#isOver = true;
  }

  #next(): void {
    const { timeline, options } = this.#world;
    timeline.after(this.#chance.waitMs(options.upgradeMs), () => {
      if (this.#isOver) return;
      this.#act();
      this.#next();
    });
  }

  #act(): void {
    if (this.#isRestarting()) return;
    const machines = [...this.#world.machines.values()];
    const { oldNodesMin } = this.#world.options;
    const toOld = !this.#isLevelAsked && this.#chance.happens(0.25);
    const candidates = machines.filter(({ isOld }) => isOld !== toOld);
    if (!toOld && candidates.length > 0 && candidates.length <= oldNodesMin) return;
    const machine = this.#chance.pick(candidates);
    if (machine !== undefined) this.#restart(machine, { isOld: toOld });
    else if (!toOld) this.#raiseLevel();
  }

  #isRestarting(): boolean {
    if (this.#last === undefined) return false;
    const { process, isOld, isLost, isRetired } = this.#last;
    return process === undefined ? !isLost && !isRetired : process.isOld !== isOld;
  }

  #restart(machine: Machine, { isOld }: { readonly isOld: boolean }): void {
    this.#world.count(isOld ? "downgrades" : "upgrades");
    this.#world.trace.note("build", machine.id, [isOld ? 1 : 2]);
    machine.isOld = isOld;
    this.#last = machine;
    const { process } = machine;
    const isStopping = process?.enter(() => {
      runInBackground(process.stop(), (error) => process.failed(error));
    });
    if (isStopping !== true) this.#world.kill(machine, "exit");
  }

  #raiseLevel(): void {
    const leader = this.#world.leader();
    leader?.enter((node) => {
      if (node.status.featureLevel >= FEATURE_LEVEL) return;
      this.#isLevelAsked = true;
      node.writes.writeCommand({ kind: "raise_level", level: FEATURE_LEVEL }).then(
        () => this.#world.count("levelsRaised"),
        (error) => {
          // The next leader is asked again.
          if (!(error instanceof OperatingError)) leader.failed(error);
        },
      );
    });
  }
}
