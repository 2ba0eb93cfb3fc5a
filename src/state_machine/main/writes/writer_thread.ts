/**
 * The main thread's handle on the writer thread. Replies resolve promises in request order.
 *
 * A writer failure ends the process, because a dead worker keeps its locks (Q11): `onFatal` is
 * called, and pending requests never settle.
 */
import { assert } from "../../../base/errors/assert.ts";
import { runInBackground } from "../../../base/async/background.ts";
import { FatalError } from "../../../base/errors/errors.ts";
import { InFlightMap } from "../../../base/collections/in_flight_map.ts";
import { unpackError } from "../../../base/errors/packed_error.ts";
import type { Repair } from "../../../node/ports/copies_port.ts";
import type { CostlyWork, WriterActivity } from "../../../node/ports/apply.ts";
import type { TransactionStep } from "../../../node/ports/step.ts";
import type { Clock } from "../../../base/os/clock.ts";
import { SystemClock } from "../../../base/os/deno_system_clock.ts";
import { endWorker, startWorker } from "../../../base/os/deno_thread_life.ts";
import type { LongWriteReport } from "../../channels/supervisor.ts";
import type { Watchdog } from "../../channels/watchdog.ts";
import type { WriterNotice } from "../../channels/writer_notice.ts";
import { packSteps } from "../../channels/step_batch.ts";
import { WriterMailbox } from "../../channels/writer_mailbox.ts";
import {
  type AppliedReply,
  type BatchReply,
  type BatchRequest,
  readPlainReply,
  type Repaired,
  type Synced,
  type WriterReply,
  type WriterRequest,
  type WriterStats,
  type WriterStepOutcome,
} from "../../channels/writer_messages.ts";

/** A writer that uses less CPU time between two polls has been blocked nearly all the time. */
const WORKING_CPU_MS_MIN = 1;

/**
 * The most steps in one message. More would delay the first step's result, and the log's entries,
 * for too long.
 */
const STEPS_TOGETHER_MAX = 16;

/** Replies that belong to a request. */
type Reply = WriterReply & { readonly id: number };

/**
 * Starts the worker, which takes about 100 ms. Startup calls this early, does other work meanwhile,
 * and then passes the worker to `WriterThread`.
 */
export function startWriterWorker(): Worker {
  return startWorker(new URL("../../writer/writer_worker.ts", import.meta.url));
}

export interface WriterPort {
  /** Applies a packed batch. The caller must not use `batch` afterward. */
  apply(batch: ArrayBuffer): Promise<AppliedReply>;
  step(step: TransactionStep): Promise<WriterStepOutcome>;
  repair(database: number, repair: Repair): Promise<Repaired>;
  /** @see FileWriter.sync */
  sync(): Promise<Synced>;
  stats(): Promise<WriterStats>;
  /** Sends a message that has no reply. */
  notify(request: WriterRequest): void;
  /** @see ApplyPort.pollWriter */
  poll(): WriterActivity;
}

export class WriterThread implements WriterPort {
  readonly #worker: Worker;
  readonly #clock: Clock;
  readonly #watchdog: Watchdog;
  readonly #waiting = new InFlightMap<(reply: Reply) => void>();
  readonly #mailbox: WriterMailbox;
  readonly #onFatal: (error: unknown) => void;
  readonly #onCostlyWork: (work: CostlyWork) => void;
  /** Pending while a batch sent through the mailbox awaits its reply. */
  #given: Promise<void> | undefined;
  /**
   * Batches that wait for the writer's reply, so that they can use the mailbox and more steps can
   * be batched. Each function sends one batch.
   */
  readonly #queue: (() => void)[] = [];
  /** The queued batch of steps to which more steps may be added. */
  #gathering:
    | { readonly steps: TransactionStep[]; readonly reply: Promise<BatchReply> }
    | undefined;
  #isStepping = false;
  #nextId = 1;
  /** Undefined until the thread has opened the database, and on systems without such clocks. */
  #cpuClock: SystemClock | undefined;
  /** As of the last poll. `id` is the oldest request without a reply, or else the next one. */
  #polled = { id: 1, hadWork: false, beats: 0, cpuMs: 0 };

  /** Takes ownership of `worker` (from `startWriterWorker`), its watchdog and its mailbox. */
  constructor(
    worker: Worker,
    listener: {
      /** Called when reads block WAL truncation. */
      readonly onBlockedByReaders: (database: number) => void;
      readonly onNotice?: (notice: WriterNotice) => void;
      readonly onLongWrite: (report: LongWriteReport) => void;
      readonly onCostlyWork: (work: CostlyWork) => void;
      /** Called before `onFatal` if the running entries caused the failure. */
      readonly onEntryAtFault: () => void;
      readonly onFatal: (error: unknown) => void;
    },
    shared: {
      readonly watchdog: Watchdog;
      readonly mailbox: SharedArrayBuffer;
      readonly clock: Clock;
    },
  ) {
    this.#clock = shared.clock;
    this.#worker = worker;
    this.#watchdog = shared.watchdog;
    this.#mailbox = new WriterMailbox(shared.mailbox);
    this.#onFatal = listener.onFatal;
    this.#onCostlyWork = listener.onCostlyWork;
    this.#worker.onmessage = ({ data }: MessageEvent<WriterReply>) => {
      if (data.kind === "blocked_by_readers") listener.onBlockedByReaders(data.database);
      else if (data.kind === "notice") listener.onNotice?.(data.notice);
      else if (data.kind === "long") listener.onLongWrite(data.report);
      else if (data.kind === "fatal") {
        if (data.isEntryAtFault) listener.onEntryAtFault();
        listener.onFatal(unpackError(data.error));
      } else this.#settleInOrder(data);
    };
    this.#worker.onerror = (event) => {
      event.preventDefault();
      listener.onEntryAtFault();
      listener.onFatal(new FatalError(74, `Writer thread crashed: ${event.message}`));
    };
  }

  /** Sends a request. `kind` is the expected kind of reply. */
  ask<K extends Reply["kind"]>(
    kind: K,
    request: (id: number) => WriterRequest,
  ): Promise<Extract<Reply, { readonly kind: K }>> {
    this.#sendQueued();
    const { id, reply } = this.#expect(kind);
    this.#post(request(id), []);
    return reply;
  }

  sync(): Promise<Synced> {
    return this.ask("synced", (id) => ({ kind: "sync", id }));
  }

  repair(database: number, repair: Repair): Promise<Repaired> {
    return this.ask("repaired", (id) => ({ kind: "repair", id, database, repair }));
  }

  async stats(): Promise<WriterStats> {
    return (await this.ask("stats", (id) => ({ kind: "stats", id }))).stats;
  }

  apply(batch: ArrayBuffer): Promise<AppliedReply> {
    const mustWait = this.#isStepping || this.#queue.length > 0;
    const reply = mustWait
      ? this.#enqueue(() => this.#send("apply", batch))
      : this.#send("apply", batch);
    return reply as Promise<AppliedReply>;
  }

  async step(step: TransactionStep): Promise<WriterStepOutcome> {
    const isAlone = !step.isConcurrent && this.#waiting.size + this.#queue.length === 0;
    const { reply, place } = isAlone
      ? { reply: this.#send("step", packSteps([step])), place: 0 }
      : this.#gather(step);
    const stepped = await reply;
    assert(stepped.kind === "stepped", "WriterThread: unexpected kind of reply");
    return stepped.outcomes[place] as WriterStepOutcome;
  }

  #gather(step: TransactionStep): { readonly reply: Promise<BatchReply>; readonly place: number } {
    if (this.#gathering === undefined || this.#gathering.steps.length >= STEPS_TOGETHER_MAX) {
      const steps: TransactionStep[] = [];
      const reply = this.#enqueue(() => {
        if (this.#gathering?.steps === steps) this.#gathering = undefined;
        return this.#send("step", packSteps(steps));
      });
      this.#gathering = { steps, reply };
      // Wait until the end of the turn, because other requests may have arrived with this one.
      if (step.isConcurrent) this.#clock.atEndOfTurn(this.#sendNext);
    }
    const { steps, reply } = this.#gathering;
    const place = steps.push(step) - 1;
    if (!step.isConcurrent) this.#sendNext();
    return { reply, place };
  }

  #enqueue(send: () => Promise<BatchReply>): Promise<BatchReply> {
    return new Promise((resolve) => this.#queue.push(() => resolve(send())));
  }

  readonly #sendNext = (): void => {
    if (this.#waiting.size === 0) this.#queue.shift()?.();
  };

  /** Sends all queued batches. Call before any other message, which must not overtake them. */
  #sendQueued(): void {
    for (const send of this.#queue.splice(0)) send();
  }

  #send(kind: BatchRequest["kind"], batch: ArrayBuffer): Promise<BatchReply> {
    const isFree = this.#waiting.size === 0;
    const { id, reply } = this.#expect(kind === "apply" ? "applied" : "stepped");
    const request = { kind, id, batch };
    this.#isStepping = kind === "step";
    const answer = isFree ? this.#mailbox.submit(request) : undefined;
    if (answer === undefined) {
      this.#post(request, [batch]);
      return reply;
    }
    const settled = answer.then((plain) => {
      if (plain !== "") this.#settle(readPlainReply(request, plain));
      if (this.#given === settled) this.#given = undefined;
    });
    this.#given = settled;
    runInBackground(settled, this.#onFatal);
    return reply;
  }

  notify(request: WriterRequest): void {
    this.#sendQueued();
    this.#post(request, []);
  }

  poll(): WriterActivity {
    const before = this.#polled;
    const hadWork = this.#waiting.size > 0;
    const id = this.#waiting.oldest?.number ?? this.#nextId;
    if (!hadWork && id === before.id) return "idle";
    const [beats, cpuMs] = [this.#watchdog.beats, this.#cpuClock?.nowMs() ?? 0];
    this.#polled = { id, hadWork, beats, cpuMs };
    const isUnmoved = before.hadWork && id === before.id && beats === before.beats;
    const isBlocked = this.#cpuClock !== undefined && cpuMs - before.cpuMs < WORKING_CPU_MS_MIN;
    return isUnmoved && isBlocked ? "waiting" : "working";
  }

  /**
   * Ends the thread. Unless it has closed its databases, it may be stuck in a statement. It is then
   * terminated, and keeps its locks and descriptors until the process exits (Q11).
   */
  end({ isClean }: { readonly isClean: boolean }): void {
    this.#watchdog.stop();
    this.#cpuClock = undefined;
    if (isClean) endWorker(this.#worker);
    else this.#worker.terminate();
  }

  #expect<K extends Reply["kind"]>(
    kind: K,
  ): { readonly id: number; readonly reply: Promise<Extract<Reply, { readonly kind: K }>> } {
    const id = this.#nextId++;
    const { promise, resolve } = Promise.withResolvers<Extract<Reply, { readonly kind: K }>>();
    this.#waiting.set(id, (reply) => {
      assert(reply.kind === kind, "WriterThread: unexpected kind of reply");
      resolve(reply as Extract<Reply, { readonly kind: K }>);
    });
    return { id, reply: promise };
  }

  #post(request: WriterRequest, transfer: Transferable[]): void {
    this.#worker.postMessage(request, { transfer });
    this.#mailbox.onPosted();
  }

  /**
   * A message can arrive before an earlier mailbox reply is noticed. Settling it first would move
   * the applied state backward.
   */
  #settleInOrder(reply: Reply): void {
    if (this.#given === undefined) return this.#settle(reply);
    runInBackground(this.#given.then(() => this.#settle(reply)), this.#onFatal);
  }

  #settle(reply: Reply): void {
    const settle = this.#waiting.get(reply.id);
    assert(settle !== undefined, "WriterThread: reply without a request");
    this.#waiting.delete(reply.id);
    if (reply.kind === "opened" && reply.cpuClockId !== undefined) {
      this.#cpuClock = new SystemClock(reply.cpuClockId);
    }
    if ("costly" in reply) reply.costly?.forEach(this.#onCostlyWork);
    settle(reply);
    this.#isStepping &&= this.#waiting.size > 0;
    this.#sendNext();
  }
}
