/**
 * Clients of nodes with `--local-reads` (E8). A read without a level must see all that was acknowledged or
 * read through its node, and every write that is older than the limit.
 */
import { runInBackground } from "../../../src/base/async/background.ts";
import { OperatingError } from "../../../src/base/errors/errors.ts";
import type { ReadLevel } from "../../../src/command/request.ts";
import type { Chance } from "./chance.ts";
import { emptyCommand, READ } from "./clients.ts";
import { CLOCK_RATE_MIN, type SimProcess } from "./sim_process.ts";
import type { World } from "./world.ts";

const ARRIVAL_MS = 60;
const WRITE_MS_MAX = 4_000;

/** The manual's five seconds without a leader, after which a restarted node may have forgotten what its clients saw. */
const REACHABLE_MS = 4_800;

/** Ids that the other clients do not reach. */
const FIRST_ID = 1e9;

export class LocalReaders {
  readonly #world: World;
  readonly #chance: Chance;
  #lastId = FIRST_ID;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("local readers");
  }

  begin(): void {
    const { options, timeline, isLull } = this.#world;
    if (options.localReadsMs === 0) return;
    timeline.after(this.#chance.waitMs(ARRIVAL_MS * (isLull ? 20 : 1)), () => {
      if (this.#isOver) return;
      const process = this.#chance.pick(this.#world.running())?.process;
      process?.enter(() => runInBackground(this.#act(process), (error) => process.failed(error)));
      this.begin();
    });
  }

  end(): void {
    this.#isOver = true;
  }

  async #act(process: SimProcess): Promise<void> {
    try {
      const first = this.#chance.pick(["write", "weak", undefined, undefined] as const);
      if (first === "write") await this.#write(process);
      else if (first !== undefined) await this.#query(process, first);
      const named = this.#chance.pick(process.stateMachine?.named.list() ?? []);
      await this.#read(process, first === undefined ? named?.id ?? 0 : 0);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    }
  }

  /** An entry without SQL, because the model would apply a retried write twice. */
  async #write(process: SimProcess): Promise<void> {
    const response = await process.calls?.forwarding.write({
      ...{ payload: emptyCommand(), format: 0 },
      ...{ hasIdempotencyKey: true, timeoutMs: WRITE_MS_MAX },
    });
    process.onSeen(response?.raftIndex ?? 0);
  }

  async #query(process: SimProcess, level: ReadLevel, database = 0): Promise<number> {
    const response = await process.calls?.database.query({
      ...READ,
      level,
      database,
      id: ++this.#lastId,
    });
    process.onSeen(response?.stateIndex ?? 0, database);
    return response?.stateIndex ?? 0;
  }

  async #read(process: SimProcess, database: number): Promise<void> {
    const { judge, options, timeline } = this.#world;
    const { machine, node } = process;
    const seenIndex = process.seen.get(database) ?? 0;
    const reachesLeader = (): boolean =>
      (node?.status.leaderContactAgeMs ?? process.nowMs - process.startedMs) < REACHABLE_MS;
    const [earlierIndex, didReach] = [machine.seen.get(database) ?? 0, reachesLeader()];
    const ageMsMax = options.localReadsMs / CLOCK_RATE_MIN + process.clockSetBackMs;
    const oldIndex = judge.history.ackedBefore(timeline.nowMs - ageMsMax);
    const index = await this.#query(process, "default", database);
    if (!process.isAlive) return;
    this.#world.count(reachesLeader() ? "localReads" : "cutOffReads");
    const floors = {
      "that its process has shown": seenIndex,
      "that an earlier process has shown": didReach && reachesLeader() ? earlierIndex : 0,
      "that is older than the limit": oldIndex,
    };
    for (const [what, floor] of Object.entries(floors)) {
      if (index < floor) {
        judge.fail(`node ${machine.id} reads at ${index}, before ${floor} ${what}`);
      }
    }
  }
}
