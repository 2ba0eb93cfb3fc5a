/**
 * Clients: each writes or reads, one thing at a time, at whatever node it believes to lead. What they are
 * told goes to the history, which knows whether it is true: `done` with the write's own result, `refused`
 * for what never happened, `unknown`, and reads that have seen everything acknowledged before.
 */
import { OperatingError } from "../../src/base/errors.ts";
import { runInBackground } from "../../src/base/background.ts";
import { encodeCommand } from "../../src/command/command_encoder.ts";
import type { Node } from "../../src/node/node.ts";
import type { Chance } from "./chance.ts";
import { encodeModelCommand, type ModelCommand } from "./model_state.ts";
import { PassedWrites } from "./passed_writes.ts";
import type { SimProcess } from "./sim_process.ts";
import { encodeSqlCommand, faultOfAnswer } from "./sql_commands.ts";
import type { World } from "./world.ts";

const KEYS = 8;
const PATIENCE_MS = 8000;
const READ_TIMEOUT_MS = 5000;
const FRESHNESS_MS = 1000;

/** As src/node/node.ts has them. */
const WRITE_MS_MAX = 60_000;
const BARRIER_MS_MAX = 30_000;

/** For so long one confirmation allows weak reads, by a clock that may be slow. */
const FOLLOWED_MS_MAX = 830;

/** For so long a leader may not know that another one was elected. */
const DEPOSED_MS_MAX = 3000;

/** How much longer clients think in a lull. */
const LULL_FACTOR = 20;

/** See the file's header. */
export class Clients {
  readonly #world: World;
  readonly #chance: Chance;
  readonly #passed: PassedWrites;
  #nextId = 1;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("clients");
    this.#passed = new PassedWrites(world);
  }

  /** All clients begin. */
  begin(): void {
    for (let i = 0; i < this.#world.options.clients; i++) this.#later();
  }

  /** Nothing new is begun. */
  end(): void {
    this.#isOver = true;
  }

  #later(): void {
    const { options, isLull } = this.#world;
    const thinkMs = isLull ? options.thinkMs * LULL_FACTOR : options.thinkMs;
    this.#world.timeline.after(this.#chance.waitMs(thinkMs), () => {
      if (!this.#isOver) this.#act();
    });
  }

  #act(): void {
    const process = this.#target();
    if (process === undefined) return this.#later();
    // Whatever comes first: an answer, or the end of patience.
    let isOver = false;
    const over = (): void => {
      if (isOver) return;
      isOver = true;
      this.#later();
    };
    if (this.#world.options.isSqlite && this.#chance.happens(0.4)) {
      const command = this.#nextCommand();
      return this.#passed.begin(command.id, encodeSqlCommand(command, this.#chance), over);
    }
    const isRead = this.#chance.happens(this.#world.options.readShare);
    const isTaken = process.enter((node) => {
      if (isRead) this.#read(process, node, over);
      else {runInBackground(this.write(process, node).finally(over), (error) =>
          process.failed(error));}
    });
    if (isTaken) this.#world.timeline.after(PATIENCE_MS, over);
    else over();
  }

  #target(): SimProcess | undefined {
    if (this.#chance.happens(0.8)) {
      const leaders = this.#world.running().filter(({ process }) =>
        process?.node?.isLeader === true
      );
      const leader = this.#chance.pick(leaders);
      if (leader !== undefined) return leader.process;
    }
    return this.#chance.pick(this.#world.running())?.process;
  }

  /** One write. @returns whether it was acknowledged. */
  async write(process: SimProcess, node: Node): Promise<boolean> {
    const { judge, trace, timeline } = this.#world;
    const { isSqlite } = this.#world.options;
    const command = this.#nextCommand();
    const padding = this.#chance.below(this.#world.options.payloadBytesMax);
    trace.note("write", process.machine.id, [command.id]);
    try {
      const payload = isSqlite
        ? encodeSqlCommand(command, this.#chance)
        : encodeModelCommand(command, padding);
      const written = node.write(payload, 0);
      process.awaits("write", WRITE_MS_MAX, written);
      const { results, raftIndex: index } = await written;
      if (!process.isAlive) return false;
      const fault = isSqlite ? faultOfAnswer(command.id, results) : undefined;
      if (fault !== undefined) judge.fail(fault);
      if (!isSqlite && results !== String(command.id)) {
        judge.fail(`write ${command.id} was answered with ${results}`);
      }
      this.#world.count("writesAcked");
      judge.history.ack({ id: command.id, index, atMs: timeline.nowMs });
      this.#judgeWeakReads();
      trace.note("acked", process.machine.id, [command.id, index]);
      return true;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (process.isAlive) this.#refused(process, command, error);
      return false;
    }
  }

  #nextCommand(): ModelCommand {
    const isHeavy = this.#chance.happens(this.#world.options.heavyShare) || this.#world.isHeavyNext;
    // Often two in a row: verdicts must not mix.
    this.#world.isHeavyNext = isHeavy && this.#chance.happens(0.4);
    const weight = isHeavy
      ? this.#chance.pick(["heavy", "endless", "borderline"] as const)
      : undefined;
    return {
      key: this.#chance.below(KEYS),
      id: this.#nextId++,
      weight: weight ?? "light",
      fails: this.#chance.happens(0.05),
    };
  }

  #refused(process: SimProcess, command: ModelCommand, error: OperatingError): void {
    const { judge, trace } = this.#world;
    trace.note("refused", process.machine.id, [command.id], () => `${command.id} ${error.code}`);
    if (error.code === "outcome_unknown") {
      this.#world.count("writesUnknown");
    } else if (error.code === "internal") {
      // An error of the statement is a result.
      if (!this.#world.options.isSqlite && error.message !== `failed ${command.id}`) {
        judge.fail(`write ${command.id} was answered with ${error.message}`);
      }
    } else {
      this.#world.count("writesRefused");
      judge.history.refuse(command.id);
    }
  }

  #read(process: SimProcess, node: Node, over: () => void): void {
    this.#readAsItIs(process, node);
    if (!node.isLeader && this.#chance.happens(0.5)) {
      this.#world.readAtFollower(process);
      return over();
    }
    const isStrong = this.#chance.happens(0.2);
    const { readFloor: floor } = this.#world.judge.history;
    const reading = this.#readAt(process, node, { isStrong, floor }).finally(over);
    runInBackground(reading, (error) => process.failed(error));
  }

  /** Whoever would answer weak reads alone now, as leader, has what is older than its last confirmation (rule E4). */
  #judgeWeakReads(): void {
    const { judge, timeline, options } = this.#world;
    // An answer to a heartbeat that comes twice counts for two, but no connection doubles any.
    if (options.doubling > 0) return;
    const floor = judge.history.ackedBefore(timeline.nowMs - FOLLOWED_MS_MAX);
    for (const { id, process } of this.#world.running()) {
      const { node, stateMachine } = process ?? {};
      if (node?.isLeader !== true || !node.mayReadWeakly()) continue;
      this.#world.count("weakReads");
      const index = stateMachine?.state.index ?? 0;
      if (index < floor) judge.fail(`node ${id} answers a weak read with ${index}, not ${floor}`);
    }
  }

  /** At level none, with `freshness_strict`: what is refused as stale, and nothing else, may lack what is that old. */
  #readAsItIs(process: SimProcess, node: Node): void {
    const { judge, timeline, options } = this.#world;
    // A leader that slept, or does not look for its quorum, is believed for longer.
    const isJudged = options.faults.pause === 0 && options.raft.checkQuorum !== false;
    if (!isJudged || node.isLeader || process.stateMachine === undefined) return;
    try {
      node.assertFresh({ freshnessMs: FRESHNESS_MS, freshnessStrict: true });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return;
    }
    this.#world.count("freshReads");
    const { index } = process.stateMachine.state;
    const floor = judge.history.ackedBefore(timeline.nowMs - FRESHNESS_MS - DEPOSED_MS_MAX);
    if (index < floor) {
      judge.fail(
        `node ${process.machine.id} calls its data fresh: it has ${index} and lacks ${floor}`,
      );
    }
  }

  async #readAt(
    process: SimProcess,
    node: Node,
    read: { readonly isStrong: boolean; readonly floor: number },
  ): Promise<void> {
    try {
      const confirmed = read.isStrong ? node.barrier() : node.confirmRead(READ_TIMEOUT_MS);
      process.awaits("read", read.isStrong ? BARRIER_MS_MAX : READ_TIMEOUT_MS, confirmed);
      await confirmed;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return;
    }
    if (!process.isAlive || process.stateMachine === undefined) return;
    const { index } = process.stateMachine.state;
    this.#world.trace.note("read", process.machine.id, [index, read.floor]);
    this.#world.count("reads");
    this.#world.judge.history.read({ floor: read.floor, index });
  }
}

/** A write of nothing, for those who only want to know whether the cluster works. */
export function emptyCommand(): Uint8Array {
  return encodeCommand({ kind: "barrier" });
}
