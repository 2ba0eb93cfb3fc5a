/**
 * Simulated peer RPCs (transport/rpc/peer_calls.ts), for forwarded writes (X1) and loads
 * (S6). If either process dies, or the request or response is lost, the outcome is unknown.
 */
import { Pipelines } from "../../../src/api/hrana/routing/pipelines.ts";
import { notLeader, OperatingError } from "../../../src/base/errors/errors.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import type { DatabaseResponse } from "../../../src/command/request.ts";
import { RequestRouter } from "../../../src/node/requests/request_router.ts";
import { PoisonCompaction } from "../../../src/node/upkeep/log/poison_compaction.ts";
import {
  type ForwardedWork,
  Forwarding,
  type LeaderCalls,
} from "../../../src/node/requests/forwarding/forwarding.ts";
import { LoadProgress } from "../../../src/node/requests/load/load_progress.ts";
import type { Loads } from "../../../src/node/requests/load/loads.ts";
import type { LogPort } from "../../../src/node/ports/log.ts";
import type { ExposedNode } from "../../../src/node/testing/exposed_node.ts";
import { makeLoads } from "../../../src/server/node/loads.ts";
import type { StateMachine } from "../../../src/state_machine/main/state_machine.ts";
import { testLogger } from "../../../src/state_machine/testing/fixtures.ts";
import type { Chance } from "./chance.ts";
import type { SimProcess } from "./sim_process.ts";
import { notSimulated } from "./state_host.ts";
import type { World } from "./world.ts";

/** A write that travels on the Raft stream. */
type SmallWrite = { kind: "small_write"; format: number };

const STREAM_IDLE_MS = 2_000;

/** One per process, for both outgoing and incoming calls. */
export class SimCalls {
  readonly forwarding: Forwarding;
  readonly database: RequestRouter;
  readonly loads: Loads;
  readonly pipelines: Pipelines;
  readonly #world: World;
  readonly #process: SimProcess;
  readonly #chance: Chance;

  constructor(options: {
    readonly world: World;
    readonly process: SimProcess;
    readonly node: ExposedNode;
    readonly stateMachine: StateMachine;
    readonly log: LogPort;
  }) {
    const { world, process, node, stateMachine, log } = options;
    this.#world = world;
    this.#process = process;
    this.#chance = world.stream(`calls${process.machine.id}`, process.boot);
    const calls: LeaderCalls = {
      // Every other write takes the way of a large one.
      write: (leader, { payload, format }, timeoutMs) =>
        this.#chance.happens(0.5)
          ? this.#call(
            leader,
            { work: { kind: "small_write", format }, body: payload.slice() },
            timeoutMs,
          )
          : undefined,
      forward: (leader, { work, body }, { timeoutMs, signal }) =>
        this.#call(leader, { work, body: body.slice(), signal }, timeoutMs),
      silentMs: () => 0,
    };
    const bootNonce = this.#chance.bytes(8);
    this.forwarding = new Forwarding({ ...node, clock: process.clock, calls, bootNonce });
    const dropLog = () => {
      process.log?.cut();
      return node.compaction.dropApplied();
    };
    const { loads, loadSwitch, healer } = makeLoads({
      ...node,
      log,
      stateMachine,
      history: undefined,
      entropy: this.#chance,
      logger: testLogger(),
      isTrusted: () => node.health.mayRead,
      onFatal: (error) => process.failed(error),
    }, {
      quarantine: process.replicas?.quarantine ?? { begin: notSimulated, onLoadPossible: () => {} },
      calls,
      progress: new LoadProgress(),
      dropLog,
    });
    this.loads = loads;
    const { crashes } = stateMachine;
    const appliedIndex = () => node.status.appliedIndex;
    const onFatal = (error: unknown) => process.failed(error);
    node.observers.push(new PoisonCompaction({ crashes, log, appliedIndex, dropLog, onFatal }));
    node.observers.push(loads, healer, loadSwitch, {
      onTick: () => {
        for (; healer.healedCount > 0; healer.healedCount--) world.count("databasesHealed");
      },
    });
    const opened = { ...node, stateMachine, forwarding: this.forwarding, loads };
    this.database = new RequestRouter(() => opened);
    let lastId = 2 ** 40;
    this.pipelines = new Pipelines({
      ...{ database: this.database, host: this.database.streams, clock: process.clock },
      databases: { require: notSimulated, assertAdmitted: notSimulated, refusal: notSimulated },
      ...{ entropy: this.#chance, nextId: () => ++lastId, users: undefined },
      ...{ bodyBytesMax: 1024 * 1024, idleMsMax: STREAM_IDLE_MS },
    });
  }

  #call(
    to: NodeId,
    { work, body, signal }: {
      work: ForwardedWork | SmallWrite;
      body: Uint8Array<ArrayBuffer>;
      signal?: AbortSignal | undefined;
    },
    timeoutMs: number,
  ): Promise<DatabaseResponse> {
    const { promise, resolve, reject } = Promise.withResolvers<DatabaseResponse>();
    const back = (end: () => void): void => void this.#process.plan(this.#passes(to) ?? 0, end);
    const lost = (): void =>
      reject(new OperatingError("outcome_unknown", "the connection is lost"));
    const isFind = work.kind === "load" && work.call.step === "find";
    const delayMs = this.#passes(to);
    this.#process.plan(isFind ? timeoutMs : this.#world.options.lostCallMs ?? timeoutMs, lost);
    if (delayMs === undefined) return promise;
    // Different members must often miss different files.
    const { options, isCalm, isHealingSlow, missingLoads } = this.#world;
    const isMissed = work.kind === "load" && work.call.step === "stage" &&
      (missingLoads.has(to) || options.hasDatabases && !isCalm && this.#chance.happens(0.25));
    if (isFind && isHealingSlow || isMissed) {
      back(lost);
      return promise;
    }
    this.#world.timeline.after(delayMs, () => {
      const process = this.#world.machines.get(to)?.process;
      const { calls } = process ?? {};
      if (process === undefined || calls === undefined) return back(() => reject(notLeader()));
      const canceled = new AbortController();
      if (work.kind === "stream") {
        const cancel = () => process.plan(delayMs, () => canceled.abort());
        if (signal?.aborted) cancel();
        else signal?.addEventListener("abort", cancel);
      }
      process.plan(0, () => {
        const answer = work.kind === "small_write"
          ? Promise.try(() =>
            calls.database.acceptForwardedWrite({ ...work, payload: body }, undefined)
          )
          : calls.database.executeForwarded(work, body, {
            from: this.#process.machine.id,
            signal: canceled.signal,
          });
        answer.then((done) => {
          if (process.isAlive && this.#passes(to) !== undefined) {
            back(() => resolve(this.#carried(done, process)));
          }
        }, (error) => {
          if (!(error instanceof OperatingError)) process.failed(error);
          else if (process.isAlive && this.#passes(to) !== undefined) back(() => reject(error));
        });
      });
    });
    return promise;
  }

  /** A streamed response fails if its sender has died, as its connection does. */
  #carried(response: DatabaseResponse, sender: SimProcess): DatabaseResponse {
    if (typeof response.results === "string") return response;
    const reader = response.results.getReader();
    const unlessDead = <Result>(work: Promise<Result>) =>
      new Promise<Result>((resolve, reject) => {
        let isSettled = false;
        work.finally(() => isSettled = true).then(resolve, reject);
        const poll = () => {
          if (!sender.isAlive) {
            reject(new OperatingError("outcome_unknown", "the connection is lost"));
          } else if (!isSettled) this.#process.plan(100, poll);
        };
        this.#process.plan(100, poll);
      });
    const results = new ReadableStream<Uint8Array>(
      {
        pull: async (controller) => {
          const { done, value } = await unlessDead(reader.read());
          if (done) controller.close();
          else controller.enqueue(value);
        },
        cancel: () => unlessDead(reader.cancel()),
      },
      { highWaterMark: 0 },
    );
    return { ...response, results };
  }

  /** The latency of a message; undefined if it is lost. */
  #passes(to: NodeId): number | undefined {
    const { network, options } = this.#world;
    const { id } = this.#process.machine;
    const isLost = !network.isPerfect && this.#chance.happens(options.loss + 0.05);
    if (isLost || !network.isOpen(id, to) || !network.isOpen(to, id)) return undefined;
    const [min, max] = options.networkMs;
    return this.#chance.within(min, max);
  }
}
