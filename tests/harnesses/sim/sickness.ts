/**
 * Impaired nodes (E7) in a healed cluster under steady writes. A sick leader must be replaced in time,
 * a sick node must name its cause, and neither a sick follower nor a harmless condition may change the
 * leader.
 */
import { runInBackground } from "../../../src/base/async/background.ts";
import { IMPAIRMENTS } from "../../../src/node/member/health/impairment.ts";
import type { Clients } from "./clients.ts";
import { type Advance, commits } from "./healing.ts";
import { type Machine, type Sickness, SICKNESSES } from "./machine.ts";
import type { World } from "./world.ts";

const STALL_MS_MAX = 5_000;
const SLOWDOWN_MS_MAX = 10_000;
const WRITE_INTERVAL_MS = 40;

/** Long enough for earlier faults to leave the nodes' measurements. */
const RECOVERY_MS = 8_000;

export class SicknessTrial {
  readonly #world: World;
  readonly #clients: Clients;
  readonly #advance: Advance;

  constructor(world: World, clients: Clients, advance: Advance) {
    this.#world = world;
    this.#clients = clients;
    this.#advance = advance;
  }

  /** Runs one case on `voters`, of which any one may be missing from a majority. */
  run(voters: readonly Machine[]): void {
    const chance = this.#world.stream("sickness");
    this.#write(RECOVERY_MS);
    const leader = this.#world.leader()?.machine;
    const follower = voters.find((voter) => voter !== leader);
    const sickness = chance.pick(SICKNESSES);
    if (leader === undefined || follower === undefined || sickness === undefined) return;
    this.#world.count("sicknesses");
    const kind = chance.below(8);
    if (kind === 0) this.#isHarmless([leader], "distant");
    else if (kind === 1) {
      this.#isHarmless(voters, chance.happens(0.5) ? "log_slow" : "database_slow");
    } else this.#isOvercome(kind === 2 ? follower : leader, sickness);
    for (const voter of voters) voter.sickness = undefined;
    this.#write(RECOVERY_MS + 2_000);
    for (const voter of voters) this.#assertFinding(voter, undefined);
  }

  #isHarmless(machines: readonly Machine[], sickness: Sickness): void {
    const { judge } = this.#world;
    const { maxTerm } = judge;
    for (const machine of machines) machine.sickness = sickness;
    this.#write(SLOWDOWN_MS_MAX);
    for (const machine of machines) this.#assertFinding(machine, undefined);
    if (judge.maxTerm !== maxTerm) judge.fail(`a harmless ${sickness} changes the leader`);
  }

  #isOvercome(victim: Machine, sickness: typeof SICKNESSES[number]): void {
    const world = this.#world;
    const leader = world.leader()?.machine;
    victim.sickness = sickness;
    const withinMs = 300;
    this.#write((IMPAIRMENTS[sickness].isStall ? STALL_MS_MAX : SLOWDOWN_MS_MAX) - withinMs);
    const isCommitted = commits(world, this.#clients, { advance: this.#advance, withinMs });
    const hasChanged = world.leader()?.machine !== leader;
    if (!isCommitted || hasChanged !== (victim === leader)) {
      world.judge.fail(
        `${sickness} on node ${victim.id} is not overcome; ${leader?.id} was leading`,
      );
    }
    this.#assertFinding(victim, sickness);
  }

  #assertFinding({ id, process }: Machine, expected: Sickness | undefined): void {
    const found = process?.node?.status.impairment;
    // Several slow syncs in a row, as for a new segment, amount to a stall.
    if (found === expected || found === expected?.replace("_slow", "_stalled")) return;
    this.#world.judge.fail(`node ${id} reports ${found}, not ${expected}`);
  }

  #write(durationMs: number): void {
    const { timeline } = this.#world;
    const endMs = timeline.nowMs + durationMs;
    while (timeline.nowMs < endMs && this.#advance(timeline.nowMs + WRITE_INTERVAL_MS)) {
      const leader = this.#world.leader();
      leader?.enter((node) => {
        runInBackground(this.#clients.write(leader, node), (error) => leader.failed(error));
      });
    }
  }
}
