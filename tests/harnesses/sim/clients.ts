/**
 * Simulated clients. Each sends one write or read at a time to the node that it believes is the
 * leader. The history checks every response: `done` must carry the write's own result, a `refused`
 * write must never be applied, `unknown` allows either outcome, and a read must see all previously
 * acknowledged writes.
 */
import { OperatingError } from "../../../src/base/errors/errors.ts";
import { runInBackground } from "../../../src/base/async/background.ts";
import { encodeCommand } from "../../../src/command/command_encoder.ts";
import { applyVersionAt } from "../../../src/command/feature_level.ts";
import type { QueryRequest } from "../../../src/command/request.ts";
import type { ExposedNode } from "../../../src/node/testing/exposed_node.ts";
import type { LockTicket } from "../../../src/node/member/lock/write_lock.ts";
import type { Chance } from "./chance.ts";
import {
  applyVersionOf,
  encodeModelCommand,
  HEAVY_WEIGHTS,
  type ModelCommand,
} from "./model_state.ts";
import { PassedWrites } from "./passed_writes.ts";
import type { SimProcess } from "./sim_process.ts";
import { encodeSqlCommand, faultOfAnswer } from "./sql_commands.ts";
import type { World } from "./world.ts";

const KEYS = 8;
const PATIENCE_MS = 8000;
const READ_TIMEOUT_MS = 5000;

export const READ: Omit<QueryRequest, "id"> = {
  ...{ body: { kind: "sql", text: "SELECT 1" }, transaction: false, format: 0, timeoutMs: 0 },
  ...{ level: "linearizable", freshnessMs: 0, freshnessStrict: false },
  ...{ linearizableTimeoutMs: READ_TIMEOUT_MS, leaderTimeoutMs: READ_TIMEOUT_MS },
};
const FRESHNESS_MS = 1000;
const LONG_WRITE_READ_MS = 100;

/** The same timeouts as in src/node/member/node.ts. */
const WRITE_MS_MAX = 60_000;
const BARRIER_MS_MAX = 30_000;
const LOCK_MS_MAX = 25_000;

/** How long a leader may be unaware that another leader was elected. */
const DEPOSED_MS_MAX = 3000;

/** Factor by which client think time grows during a lull. */
const LULL_FACTOR = 20;

export class Clients {
  readonly #world: World;
  readonly #chance: Chance;
  #lastReadId = 0;
  readonly #passed: PassedWrites;
  #nextId = 1;
  #isOver = false;

  constructor(world: World) {
    this.#world = world;
    this.#chance = world.stream("clients");
    this.#passed = new PassedWrites(world);
  }

  /** Starts all clients. */
  begin(): void {
    for (let i = 0; i < this.#world.options.clients; i++) this.#later();
    if (this.#world.options.heavyShare > 0) this.#readDuringLongWrites();
    if (this.#world.options.loadMs > 0) this.#loadLater();
  }

  #loadLater(): void {
    const { timeline, options } = this.#world;
    timeline.after(this.#chance.waitMs(options.loadMs), () => {
      if (this.#isOver) return;
      const process = this.#world.isLull
        ? undefined
        : this.#chance.pick(this.#world.running())?.process;
      process?.enter(() => runInBackground(this.#load(process), (error) => process.failed(error)));
      this.#loadLater();
    });
  }

  /** A load (S6) is judged like a write. */
  async #load(process: SimProcess): Promise<void> {
    const { judge, trace, timeline } = this.#world;
    const id = this.#nextId++;
    trace.note("load", process.machine.id, [id]);
    try {
      const response = await process.calls?.loads.load({
        kind: this.#chance.happens(0.5) ? "file" : "sql",
        content: ReadableStream.from([new TextEncoder().encode(String(id))]),
        expectedBytes: 0,
        format: 0,
        timeoutMs: 0,
        signal: new AbortController().signal,
      });
      if (response === undefined || !process.isAlive) return;
      this.#world.count("loadsAcked");
      process.onSeen(response.raftIndex);
      judge.history.ack({ id, index: response.raftIndex, atMs: timeline.nowMs });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (process.isAlive) this.#refused(process, { id, weight: "light" }, error);
    }
  }

  /** The clients soon all wait behind a long write, so these reads come in addition. */
  #readDuringLongWrites(): void {
    this.#world.timeline.after(this.#chance.waitMs(LONG_WRITE_READ_MS), () => {
      if (this.#isOver) return;
      for (const { process } of this.#world.running()) {
        if (process?.stateMachine?.pending.longWrite === undefined) continue;
        process.enter((node) => {
          const read = { isStrong: false, floor: this.#world.judge.history.readFloor };
          runInBackground(this.#readAt(process, node, read), (error) => process.failed(error));
        });
      }
      this.#readDuringLongWrites();
    });
  }

  /** Stops issuing new requests. */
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
    // Finish on the response or the timeout, whichever comes first.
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
      if (isRead) return this.#read(process, node, over);
      const isTransaction = this.#chance.happens(this.#world.options.transactionShare);
      const done = isTransaction ? this.transaction(process, node) : this.write(process, node);
      runInBackground(done.finally(over), (error) => process.failed(error));
    });
    if (isTaken) this.#world.timeline.after(PATIENCE_MS, over);
    else over();
  }

  #target(): SimProcess | undefined {
    if (this.#chance.happens(0.8)) {
      const leaders = this.#world.running().filter(({ process }) =>
        process?.node?.status.isLeader === true
      );
      const leader = this.#chance.pick(leaders);
      if (leader !== undefined) return leader.process;
    }
    return this.#chance.pick(this.#world.running())?.process;
  }

  /**
   * An interactive transaction (F2) as the log sees it: takes the write lock, holds it for a while,
   * and commits one write or rolls back. No write may be applied meanwhile.
   * @returns whether it got the lock.
   */
  async transaction(process: SimProcess, node: ExposedNode): Promise<boolean> {
    const world = this.#world;
    let isLost = false;
    const ticket = node.writes.lock.acquire(() => isLost = true);
    // The wait for the lock outlasts long writes.
    if (world.options.heavyShare === 0) process.awaits("lock", LOCK_MS_MAX, ticket.granted);
    try {
      await ticket.granted;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return false;
    }
    world.count("locksGranted");
    const { appliedIndex } = node.status;
    await process.clock.sleep(this.#chance.pick([1, 10, 100, 600]) ?? 1);
    if (isLost) {
      world.count("locksLost");
      return true;
    }
    // A paused leader may not know yet that another one has acknowledged writes.
    const { ackedIndexMax } = world.judge.history;
    if (
      ackedIndexMax > appliedIndex && ackedIndexMax <= node.status.appliedIndex &&
      node.status.isLeader
    ) {
      world.judge.fail(`node ${node.status.id} commits a write while a transaction has the lock`);
    }
    if (this.#chance.happens(0.2)) ticket.release();
    else await this.write(process, node, { ticket });
    return true;
  }

  /**
   * One write, or with `ticket` a transaction's commit. Some writes have a statement that fails, unless
   * `isProbe`. @returns whether it was acknowledged.
   */
  async write(
    process: SimProcess,
    node: ExposedNode,
    { ticket, isProbe = false }: { readonly ticket?: LockTicket; readonly isProbe?: boolean } = {},
  ): Promise<boolean> {
    const { judge, trace, timeline } = this.#world;
    const { isSqlite } = this.#world.options;
    const command = { ...this.#nextCommand(), ...isProbe && { fails: false } };
    const padding = this.#chance.below(this.#world.options.payloadBytesMax);
    trace.note("write", process.machine.id, [command.id]);
    try {
      const payload = isSqlite
        ? encodeSqlCommand(command, this.#chance)
        : encodeModelCommand(command, padding);
      const versionMin = applyVersionAt(node.status.featureLevel);
      const timeoutMs = command.id % 2 === 0 && ticket === undefined ? WRITE_MS_MAX : undefined;
      const written = ticket === undefined
        ? node.writes.write(payload, 0, timeoutMs)
        : node.writes.commit(payload, { format: 0, ticket });
      // Without a timeout, a write waits for as long as there are long writes.
      const isBounded = timeoutMs !== undefined || this.#world.options.heavyShare === 0;
      const lockMs = node.writes.lock.isClosed ? LOCK_MS_MAX : 0;
      if (isBounded) process.awaits("write", WRITE_MS_MAX + lockMs, written);
      const { results, raftIndex: index } = await written;
      if (!process.isAlive) return false;
      const fault = isSqlite ? faultOfAnswer(command.id, results) : undefined;
      if (fault !== undefined) judge.fail(fault);
      if (!isSqlite && results !== String(command.id)) {
        judge.fail(`write ${command.id} was answered with ${results}`);
      }
      const version = applyVersionOf({ kind: "normal", payload });
      // Beside concurrent transactions, the leader stamps a copy that has their rowids.
      if (!isSqlite && version < versionMin) {
        judge.fail(`write ${command.id} has apply version ${version}`);
      }
      this.#world.count("writesAcked");
      process.onSeen(index);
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
    // Often send two in a row, to check that their run/abort decisions are not confused.
    this.#world.isHeavyNext = isHeavy && this.#chance.happens(0.4);
    // The deadlines for a healed cluster leave no time for new long writes.
    const weight = isHeavy && !this.#world.isCalm ? this.#chance.pick(HEAVY_WEIGHTS) : undefined;
    return {
      key: this.#chance.below(KEYS),
      id: this.#nextId++,
      weight: weight ?? "light",
      fails: this.#chance.happens(0.05),
    };
  }

  #refused(
    process: SimProcess,
    command: Pick<ModelCommand, "id" | "weight">,
    error: OperatingError,
  ): void {
    const { judge, trace } = this.#world;
    trace.note("refused", process.machine.id, [command.id], () => `${command.id} ${error.code}`);
    if (error.code === "outcome_unknown") {
      this.#world.count("writesUnknown");
    } else if (error.message === `aborted ${command.id}` && command.weight !== "light") {
      this.#world.count("writesAborted");
    } else if (error.code === "internal") {
      // A statement error is a valid result.
      if (!this.#world.options.isSqlite && error.message !== `failed ${command.id}`) {
        judge.fail(`write ${command.id} was answered with ${error.message}`);
      }
    } else {
      this.#world.count("writesRefused");
      judge.history.refuse(command.id);
    }
  }

  #read(process: SimProcess, node: ExposedNode, over: () => void): void {
    this.#readAsItIs(process, node);
    if (!node.status.isLeader && this.#chance.happens(0.5)) {
      this.#world.readAtFollower(process);
      return over();
    }
    if (this.#world.options.localReadsMs === 0 && this.#chance.happens(0.3)) {
      const reading = this.#readByDefault(process).finally(over);
      return runInBackground(reading, (error) => process.failed(error));
    }
    const isStrong = this.#chance.happens(0.2);
    const { readFloor: floor } = this.#world.judge.history;
    const reading = this.#readAt(process, node, { isStrong, floor }).finally(over);
    runInBackground(reading, (error) => process.failed(error));
  }

  /** A read without a level (E4) must see every write that was acknowledged before it began. */
  async #readByDefault(process: SimProcess): Promise<void> {
    const { judge: { history }, trace } = this.#world;
    const floor = history.ackedIndexMax;
    const request = { ...READ, level: "default", id: ++this.#lastReadId } as const;
    try {
      const response = process.calls?.database.query(request);
      if (response === undefined) return;
      process.awaits("read", 3 * READ_TIMEOUT_MS, response);
      const { stateIndex: index } = await response;
      if (!process.isAlive || index === undefined) return;
      trace.note("read", process.machine.id, [index, floor]);
      this.#world.count("defaultReads");
      history.read({ floor, index });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
    }
  }

  /**
   * Weak reads (E4): a leader that would serve one on its own now, even a paused one, must have every
   * acknowledged write.
   */
  #judgeWeakReads(): void {
    const { judge } = this.#world;
    const floor = judge.history.ackedIndexMax;
    for (const { id, process } of this.#world.running()) {
      const { node, database } = process ?? {};
      if (node?.status.isLeader !== true || !node.reads.mayReadWeakly()) continue;
      this.#world.count("weakReads");
      const index = Math.max(database?.state.index ?? 0, node.reads.answeredIndex);
      if (index < floor) judge.fail(`node ${id} answers a weak read with ${index}, not ${floor}`);
    }
  }

  /**
   * Reads at level none with `freshness_strict`: unless the read is refused as stale, it must see
   * all writes older than the freshness bound.
   */
  #readAsItIs(process: SimProcess, node: ExposedNode): void {
    const { judge, timeline, options } = this.#world;
    // A leader that was paused, runs without CheckQuorum or is heard late is trusted for longer than
    // the bound.
    const isJudged = options.faults.pause === 0 && options.raft.checkQuorum !== false &&
      !options.holdsMessages;
    if (!isJudged || node.status.isLeader || process.database === undefined) return;
    try {
      node.reads.assertFresh({ freshnessMs: FRESHNESS_MS, freshnessStrict: true });
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return;
    }
    this.#world.count("freshReads");
    const { index } = process.database.state;
    const floor = judge.history.ackedBefore(timeline.nowMs - FRESHNESS_MS - DEPOSED_MS_MAX);
    if (index < floor) {
      judge.fail(
        `node ${process.machine.id} calls its data fresh: it has ${index} and lacks ${floor}`,
      );
    }
  }

  /** Strong reads, each followed at once by the next, while `isOn`. */
  async readStrongly(process: SimProcess, node: ExposedNode, isOn: () => boolean): Promise<void> {
    while (isOn() && node.status.isLeader) {
      await this.#readAt(process, node, {
        isStrong: true,
        floor: this.#world.judge.history.readFloor,
      });
      await process.clock.sleep(this.#chance.below(100) / 100);
    }
  }

  async #readAt(
    process: SimProcess,
    node: ExposedNode,
    read: { readonly isStrong: boolean; readonly floor: number },
  ): Promise<void> {
    let seen: number | undefined;
    try {
      if (read.isStrong) {
        const barrier = node.writes.barrier();
        process.awaits("read", BARRIER_MS_MAX, barrier);
        await barrier;
      } else {
        const response = process.calls?.database.query({ ...READ, id: ++this.#lastReadId });
        if (response === undefined) return;
        // A change of leader starts the read again.
        process.awaits("read", 3 * READ_TIMEOUT_MS, response);
        seen = (await response).stateIndex;
      }
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      return;
    }
    if (!process.isAlive || process.database === undefined) return;
    const index = seen ?? process.database.state.index;
    this.#world.trace.note("read", process.machine.id, [index, read.floor]);
    this.#world.count("reads");
    if (process.stateMachine?.pending.longWrite !== undefined) {
      this.#world.count("readsDuringLongWrites");
    }
    this.#world.judge.history.read({ floor: read.floor, index });
  }
}

/** An empty write, to probe whether the cluster can commit. */
export function emptyCommand(): Uint8Array {
  return encodeCommand({ kind: "barrier" });
}
