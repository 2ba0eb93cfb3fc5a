/**
 * A node whose state is known to be wrong (rule V2). It is the state that is out of service, not the log: the
 * node keeps voting and acknowledging. It serves no reads, sends no state, leaves leading to others and hands
 * over when it leads all the same. It asks the leader for a copy of its state and goes on with that, from
 * its own log: the copy is of an entry that this log holds, so nothing of what was counted is taken away.
 *
 * Order of a renewal: the new state is whole and durable, then the log's marker names it (rule S2), then the
 * threads open it, then the mark goes. A crash before the marker leaves the quarantine as it was; one after it
 * leaves a node that is in quarantine with a right state, and renews it once more.
 * Where several disks are damaged nobody may be left to renew them: then an operator has to choose, and is told so.
 * Apply rests meanwhile, so that the copy is ahead of it; without a leader it goes on, since this node may be
 * the only one that can be elected, and what is committed must be applied for that (rule D2).
 */
import { assert } from "../../base/assert.ts";
import { runInBackground } from "../../base/background.ts";
import { isCode, OperatingError } from "../../base/errors.ts";
import { type LogIndex, logIndex, type NodeId } from "../../base/ids.ts";
import type { Clock } from "../../os/clock.ts";
import { NOBODY } from "../../raft/types.ts";
import type { Node, NodeObserver } from "../node.ts";
import type { Peers } from "../peers.ts";
import type { LogMarker, LogPort, StateMachinePort } from "../ports.ts";
import { QuarantineCensus } from "./quarantine_census.ts";
import type { HealthMark, HealthStore, ReplicaHealth } from "./replica_health.ts";

/** Pause between two steps, such as asking for a state or handing over. */
const QUARANTINE_STEP_MS = 500;

/** How often the other voters are asked whether they are in quarantine, too. */
export const CENSUS_INTERVAL_MS = 5_000;

/** A leader waits this long before it gives up a damaged file that can still be read: others in that state go first. */
const LEADER_GIVES_UP_MS = 5_000;

/** Three election timeouts. After this long without a leader the node applies again: it may be needed to lead (rule D2). */
const QUARANTINE_LEADERLESS_MS = 2_400;

/** What the quarantine needs. */
export interface QuarantineOptions {
  readonly node: Node;
  readonly health: ReplicaHealth;
  readonly store: HealthStore;
  readonly log: LogPort;
  readonly stateMachine: Pick<StateMachinePort, "applied">;
  readonly peers: Pick<Peers, "receivedState" | "stageReceived" | "activate">;
  readonly clock: Clock;
  /** Asks the leader for its state at or past `indexMin`. @throws {OperatingError} when that cannot be. */
  readonly askForState: (leader: NodeId, indexMin: LogIndex) => Promise<void>;
  /** Asks a member whether it is in quarantine. @throws {OperatingError} when it does not answer. */
  readonly askWhetherOut: (member: NodeId) => Promise<boolean>;
  readonly onChanged: (change: QuarantineChange) => void;
  readonly onFatal: (error: unknown) => void;
}

/** What the operator is to know. */
export type QuarantineChange =
  | { readonly kind: "entered"; readonly index: LogIndex }
  /** The state is that of another node as of `index`. */
  | { readonly kind: "left"; readonly index: LogIndex }
  /** The state is as it was, and serves again: others were removed until nobody was left to renew it. */
  | { readonly kind: "given_up"; readonly index: LogIndex }
  /** Too many others are in quarantine, and nobody is left who could renew this one's state. */
  | { readonly kind: "stranded"; readonly index: LogIndex };

/** How far the renewal is. */
export type QuarantineStep =
  | "none"
  | "handing_over"
  | "waiting_for_leader"
  | "fetching"
  | "switching";

/** See the file's header. One per node; idle in one that is well. */
export class Quarantine implements NodeObserver {
  readonly #options: QuarantineOptions;
  #isSaved = true;
  #isSaving = false;
  #isWorking = false;
  #nextMs = -Infinity;
  readonly #census: QuarantineCensus;
  #nextCensusMs = -Infinity;
  #leaderSeenMs = -Infinity;
  #step: QuarantineStep = "none";
  #lastError: string | undefined;

  /** To be made before the node starts: nothing more is applied to a state in quarantine. */
  constructor(options: QuarantineOptions) {
    this.#options = options;
    const { health, node } = options;
    this.#census = new QuarantineCensus({
      self: node.id,
      configuration: () => node.loop.configuration,
      ask: options.askWhetherOut,
    });
    if (!health.isQuarantined) return;
    node.loop.applyQueue.hold();
    node.loop.setReluctant({ isReluctant: true });
    this.#leaderSeenMs = options.clock.monotonicMs();
    this.#step = "waiting_for_leader";
  }

  /** What is being done about it. */
  get step(): QuarantineStep {
    return this.#step;
  }

  /** Why the last try to renew the state came to nothing; undefined when none has. */
  get lastError(): string | undefined {
    return this.#lastError;
  }

  /**
   * Whether a start may begin in quarantine since SQLite cannot go on with the state: not when others are, and nobody
   * is left whose state could take its place. What can be read of this one is all that there is then.
   */
  async mayBegin(): Promise<boolean> {
    await this.#census.take();
    return !this.#census.isNobodyLeft;
  }

  /**
   * Whether this node may give up a state that is damaged and still serves: one node at a time, while another one is
   * right. Of those that find theirs damaged at once the leader asks last. Never in quarantine: the leader's state
   * is about to replace this one, and an exit would abort that transfer at every start.
   */
  async mayGiveUp(): Promise<boolean> {
    const { node, health, clock } = this.#options;
    if (health.isQuarantined) return false;
    if (node.isLeader) await clock.sleep(LEADER_GIVES_UP_MS);
    await this.#census.take();
    return this.#census.isNobodyOut && !health.isQuarantined;
  }

  /** This node's state is wrong. */
  begin(found: { readonly index: LogIndex; readonly verdictIndex: LogIndex }): void {
    const { health, node, onChanged, clock } = this.#options;
    assert(!health.isQuarantined, "Quarantine.begin: twice");
    this.#leaderSeenMs = clock.monotonicMs();
    this.#step = "waiting_for_leader";
    this.#lastError = undefined;
    this.#setMark({ ...health.mark, quarantine: found });
    node.loop.setReluctant({ isReluctant: true });
    node.healthChanged();
    onChanged({ kind: "entered", index: found.index });
  }

  /** Never a majority in quarantine: with nobody left who could be right, what this node holds is what there is. */
  #giveUp(): void {
    const { health, node } = this.#options;
    this.#end({ cleanIndex: health.mark.cleanIndex, quarantine: undefined });
    this.#options.onChanged({ kind: "given_up", index: node.appliedIndex });
  }

  /** The state is another node's now, by whatever way it came: what was wrong with the old one is over. */
  onStateReplaced(index: LogIndex): void {
    const { health, onChanged } = this.#options;
    const mark = health.replacedAt(index);
    if (!health.isQuarantined) return this.#setMark(mark);
    this.#end(mark);
    onChanged({ kind: "left", index });
  }

  #end(mark: HealthMark): void {
    const { node } = this.#options;
    this.#setMark(mark);
    this.#step = "none";
    this.#lastError = undefined;
    node.loop.setReluctant({ isReluctant: false });
    node.loop.applyQueue.release();
    node.healthChanged();
  }

  onTick(nowMs: number): void {
    const { health, node } = this.#options;
    // A disk that was full has room again, perhaps.
    if (!this.#isSaved && nowMs >= this.#nextMs) this.#save();
    if (!health.isQuarantined) return;
    if (!health.mayStayQuarantined(node.id, node.loop.configuration)) return this.#giveUp();
    if (nowMs >= this.#nextCensusMs) this.#count(nowMs);
    this.#restOrGoOn(nowMs);
    if (nowMs < this.#nextMs || this.#isWorking) return;
    this.#nextMs = nowMs + QUARANTINE_STEP_MS;
    if (node.isLeader) this.#handOver();
    else if (node.leaderId === NOBODY) this.#step = "waiting_for_leader";
    else {
      this.#isWorking = true;
      const renewed = this.#renew(node.leaderId).finally(() => {
        this.#isWorking = false;
      });
      runInBackground(renewed, this.#options.onFatal);
    }
  }

  #count(nowMs: number): void {
    const { health, node, onChanged, onFatal } = this.#options;
    this.#nextCensusMs = nowMs + CENSUS_INTERVAL_MS;
    const counted = this.#census.take().then(() => {
      const { isStranded } = this.#census;
      const wasStranded = health.isStranded;
      health.setStranded({ isStranded });
      if (health.isStranded && !wasStranded) {
        onChanged({ kind: "stranded", index: node.appliedIndex });
      }
    });
    runInBackground(counted, onFatal);
  }

  /**
   * A leader goes on: what its clients wait for is answered before it has handed over. A node that may not
   * campaign knows its leader for ever, also one that is gone: what counts is when it was heard.
   */
  #restOrGoOn(nowMs: number): void {
    const { node } = this.#options;
    const { applyQueue, leaderContactMs } = node.loop;
    if (node.isLeader) return applyQueue.release();
    this.#leaderSeenMs = Math.max(this.#leaderSeenMs, leaderContactMs ?? -Infinity);
    const isAlone = nowMs - this.#leaderSeenMs > QUARANTINE_LEADERLESS_MS;
    if (isAlone && !this.#isWorking) applyQueue.release();
    else if (!isAlone && node.leaderId !== NOBODY) applyQueue.hold();
  }

  /** To the healthy voter that has most of the log, among those heard from. */
  #handOver(): void {
    const { node, health } = this.#options;
    const { loop } = node;
    this.#step = "handing_over";
    if (loop.raft.state.transferee !== NOBODY) return;
    const able = loop.raft.status().members.filter(({ id, isActive, isLearner }) =>
      id !== node.id && isActive && !isLearner && !health.diverged.has(id) &&
      !this.#census.isOut(id)
    );
    const [best] = able.sort((left, right) => right.match - left.match);
    if (best !== undefined) loop.transferLeadership(best.id);
  }

  async #renew(leader: NodeId): Promise<void> {
    const { peers, stateMachine, askForState } = this.#options;
    const { applied } = stateMachine;
    try {
      const received = peers.receivedState(applied.index);
      if (received === undefined) {
        this.#step = "fetching";
        // Behind the verdict: until then the leader's own state might have been the wrong one.
        const verdictIndex = this.#options.health.mark.quarantine?.verdictIndex ?? 0;
        return await askForState(leader, logIndex(Math.max(applied.index, verdictIndex) + 1));
      }
      // What is not in the log yet will be in a moment.
      if (this.#holds(received)) await this.#switchTo(received);
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      this.#lastError = error.message;
    }
  }

  /** Whether this node's own log goes on from `index`. */
  #holds(index: LogIndex): boolean {
    const { log, node } = this.#options;
    return index <= log.lastIndex && index >= log.firstIndex && index <= node.loop.hardState.commit;
  }

  async #switchTo(index: LogIndex): Promise<void> {
    const { peers, log } = this.#options;
    this.#step = "switching";
    const marker = await peers.stageReceived(index);
    if (marker === undefined || !this.#options.health.isQuarantined) return;
    const chain = await log.entryChain(index);
    if (log.term(index) !== marker.term || chain !== marker.entryChain) {
      const state = `the copy of entry ${index} is of another history than this node's log`;
      throw new OperatingError("conflict", `Cannot renew the state: ${state}`);
    }
    const { appendQueue } = this.#options.node.loop;
    // A state that is wrong lets go of no log: where that has no room, nothing but this may make some.
    await appendQueue.runExclusive(() => this.#switch(marker), { mayMakeRoom: true });
  }

  async #switch(marker: LogMarker): Promise<void> {
    const { peers, log, node, stateMachine } = this.#options;
    const { applyQueue } = node.loop;
    await applyQueue.drain();
    // While it was staged the engine may have installed a newer one, or apply have gone on without a leader.
    if (marker.index <= stateMachine.applied.index || marker.index <= log.marker.index) {
      return applyQueue.resumeAt(applyQueue.appliedIndex);
    }
    // The node's own may commit entries that are not written yet.
    const commit = logIndex(Math.max(log.hardState.commit, marker.index));
    await log.saveMarker({ marker, hardState: { ...log.hardState, commit } });
    await peers.activate(marker);
    this.onStateReplaced(marker.index);
    applyQueue.skipTo(marker.index);
  }

  #setMark(mark: HealthMark): void {
    this.#options.health.setMark(mark);
    this.#isSaved = false;
    this.#save();
  }

  #save(): void {
    if (this.#isSaving) return;
    this.#isSaving = true;
    const saved = this.#saveNewest().finally(() => {
      this.#isSaving = false;
    });
    runInBackground(saved, this.#options.onFatal);
  }

  /** One after the other; a full disk is tried again, and what the mark says holds meanwhile. */
  async #saveNewest(): Promise<void> {
    const { health, store } = this.#options;
    while (!this.#isSaved) {
      const { mark } = health;
      try {
        await store.save(mark);
      } catch (error) {
        if (!isCode(error, "disk_full")) throw error;
        return;
      }
      this.#isSaved = mark === health.mark;
    }
  }
}
