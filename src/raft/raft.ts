/**
 * The public interface of the Raft core: one node as a deterministic state machine, like etcd's
 * RawNode. It does no I/O and has no clock or randomness of its own, so the same calls in the same
 * order produce the same output. It is single-threaded.
 *
 * No message from a peer makes a call throw, with two exceptions: FatalError when this node finds
 * that it lost acknowledged state, and AssertionError for bugs. After either, the object must not
 * be used again.
 *
 * ready.ts describes what the driver must do and in which order. This file only delegates.
 */
import { assert, assertDefined } from "../base/errors/assert.ts";
import type { LogIndex, NodeId, Term } from "../base/names/ids.ts";
import type { ConfChange } from "./membership/conf_change.ts";
import { assertConfig, type RaftConfig } from "./config.ts";
import { campaign } from "./election/election.ts";
import { forgetLeader } from "./election/forget_leader.ts";
import type { LogStorage } from "./log/log_storage.ts";
import { applyConfChange, switchConfiguration } from "./membership/membership.ts";
import type { Message } from "./message.ts";
import { propose, proposeConfChange, type ProposeOutcome } from "./replication/proposal.ts";
import { RaftLog } from "./log/raft_log.ts";
import { readIndex, type ReadOutcome } from "./read/read_index.ts";
import type { AppendAcknowledgement, Ready, StorageAppend, StorageApply } from "./ready.ts";
import { ReadyBuilder } from "./ready_builder.ts";
import { entriesFetched, flushDelayed, reportUnreachable } from "./replication/replication.ts";
import { becomeFollower } from "./roles.ts";
import { reportSnapshot, requestSnapshot, type SnapshotReport } from "./replication/snapshot.ts";
import { RaftState } from "./state.ts";
import { type RaftStatus, statusOf } from "./status.ts";
import { step, type StepOutcome, stepUnchecked } from "./step.ts";
import { handleAppendAcknowledgement, handleApplied } from "./log/storage_acks.ts";
import { tick } from "./election/tick.ts";
import type { TraceSink } from "./trace.ts";
import { stepDown, transferLeadership, type TransferOutcome } from "./election/transfer.ts";
import {
  type ConfState,
  type HardState,
  NO_NODE,
  type ProposedEntry,
  type ReadContext,
  type Role,
} from "./types.ts";

export interface RaftOptions {
  readonly config: RaftConfig;
  readonly storage: LogStorage;
  /** As stored; `EMPTY_HARD_STATE` for a node that has never run. */
  readonly hardState: HardState;
  /** The last entry applied to the state machine. */
  readonly applied: LogIndex;
  /**
   * The configuration at `applied`. Later changes take effect again as their entries are applied.
   */
  readonly configuration: ConfState;
  /** Returns numbers in [0, 1), like `Math.random`. The only source of randomness. */
  readonly random: () => number;
  readonly trace: TraceSink | undefined;
}

/** One Raft node, stepped by its driver. */
export class Raft {
  readonly #state: RaftState;
  readonly #builder: ReadyBuilder;
  #outstanding: Ready | undefined;

  /** @throws {FatalError} if the log, the hard state and the applied index are inconsistent. */
  constructor(options: RaftOptions) {
    const { config, storage, hardState, applied, configuration, trace } = options;
    assertConfig(config);
    const log = new RaftLog({
      storage,
      trace,
      applied,
      commit: hardState.commit,
      applySizeBytesMax: config.applySizeBytesMax,
      mayApplyUnstable: config.storageWrites === "synchronous",
    });
    const { random } = options;
    this.#state = new RaftState({ config, log, hardState, configuration, random, trace });
    switchConfiguration(this.#state, { configuration, resetIds: [] });
    becomeFollower(this.#state, { term: hardState.term, leader: NO_NODE });
    this.#builder = new ReadyBuilder(this.#state);
    trace?.({
      kind: "started",
      configuration,
      term: hardState.term,
      commit: log.commit,
      applied: log.applied,
      last: log.last(),
    });
  }

  get id(): NodeId {
    return this.#state.id;
  }

  get role(): Role {
    return this.#state.role;
  }

  /** The known leader of the current term, or 0. */
  get leader(): NodeId {
    return this.#state.leader;
  }

  get term(): Term {
    return this.#state.term;
  }

  /** The current hard state, which may not be durable yet. A Ready reports changes to it. */
  get hardState(): HardState {
    return this.#state.hardState;
  }

  /** This node's active configuration. */
  get configuration(): ConfState {
    return this.#state.members.configuration;
  }

  /** Returns a copy of the node's status for operators. */
  status(): RaftStatus {
    return statusOf(this.#state);
  }

  /** The internal state, for `assertRaft` and tests. Callers must not modify it. */
  get state(): RaftState {
    return this.#state;
  }

  /**
   * Advances the clock by one tick. Call at most once per iteration of the driver's loop, after
   * stepping all received messages (timers, E1).
   */
  tick(): void {
    tick(this.#state);
  }

  /** Starts an election now, if this node is eligible. */
  campaign(): void {
    campaign(this.#state, "election");
  }

  /** Sets whether this node delays campaigning so that others lead if they can (V2, E7). */
  setAvoidsLeadership(options: { readonly avoidsLeadership: boolean }): void {
    this.#state.avoidsLeadership = options.avoidsLeadership;
  }

  /** Proposes entries as one atomic batch. The returned index is that of the first entry. */
  propose(entries: readonly ProposedEntry[]): ProposeOutcome {
    assert(entries.length > 0, "Raft.propose: no entries");
    return propose(this.#state, entries);
  }

  /** Proposes a configuration change. Only one can be pending at a time. */
  proposeConfChange(change: ConfChange): ProposeOutcome {
    return proposeConfChange(this.#state, change);
  }

  /**
   * Applies a committed configuration change. Call in log order, before `applied` for its entry.
   * @returns the resulting configuration, to be stored with the state machine.
   */
  applyConfChange(change: ConfChange): ConfState {
    return applyConfChange(this.#state, change);
  }

  /** Processes a message from a peer, or a self-addressed response that is now durable. */
  step(message: Message): StepOutcome {
    assert(message.to === this.#state.id, "Raft.step: message addressed to another node");
    return step(this.#state, message);
  }

  /** Requests an index at which a read is linearizable. The result arrives in a Ready. */
  readIndex(context: ReadContext): ReadOutcome {
    return readIndex(this.#state, context);
  }

  /**
   * Transfers leadership to the voter `to`. Proposals are rejected until the transfer completes or
   * is aborted.
   */
  transferLeadership(to: NodeId): TransferOutcome {
    return transferLeadership(this.#state, to);
  }

  /** Stops leading at once, and has `successor` campaign (impaired nodes, E7). */
  stepDown(successor: NodeId): void {
    stepDown(this.#state, successor);
  }

  /**
   * Forgets the leader, for dead-leader detection (E2). Term and vote are unchanged, and a message
   * from this term's leader restores it.
   * @returns whether there was a leader to forget.
   */
  forgetLeader(): boolean {
    return forgetLeader(this.#state);
  }

  /** Reports that a message to `peer` was lost, so that pipelined entries are sent again. */
  reportUnreachable(peer: NodeId): void {
    reportUnreachable(this.#state, peer);
  }

  /** Reports the outcome of a snapshot sent to `peer`. Replication to it is paused until then. */
  reportSnapshot(report: { readonly peer: NodeId; readonly outcome: SnapshotReport }): void {
    reportSnapshot(this.#state, report);
  }

  /** Asks the leader for a snapshot to rebuild this follower. A term change cancels the request. */
  requestSnapshot(): boolean {
    return requestSnapshot(this.#state);
  }

  /** Reports that storage has fetched entries that were `unavailable`. */
  entriesFetched(): void {
    entriesFetched(this.#state);
  }

  /**
   * Whether an append is waiting to be combined with a later one. Heartbeats end the wait; a driver
   * that wants it ended sooner calls `flushDelayed`.
   */
  get hasDelayed(): boolean {
    return this.#state.delayed === "waits";
  }

  /** Sends the delayed appends in the next Ready. */
  flushDelayed(): void {
    flushDelayed(this.#state);
  }

  /** Whether there is anything for the driver to do. */
  hasReady(): boolean {
    return this.#builder.hasWork;
  }

  /**
   * Returns the pending work, which may be empty. In synchronous mode, call `advance` before the
   * next call.
   */
  ready(): Ready {
    assert(this.#outstanding === undefined, "Raft.ready: the last Ready was not advanced");
    const ready = this.#builder.take();
    if (this.#state.config.storageWrites === "synchronous") this.#outstanding = ready;
    return ready;
  }

  /** Synchronous mode: reports that the last Ready has been processed. */
  advance(): void {
    const { append, apply } = assertDefined(this.#outstanding, "Raft.advance: no Ready was taken");
    this.#outstanding = undefined;
    if (append !== undefined) this.#stepOwn(append);
    if (append?.acknowledgement !== undefined) this.acknowledgeAppend(append.acknowledgement);
    if (apply !== undefined) this.applied(apply);
  }

  /**
   * Asynchronous mode: reports that `append` and all earlier appends are durable.
   * @returns the messages that may now be sent.
   */
  appended(append: StorageAppend): readonly Message[] {
    this.#stepOwn(append);
    if (append.acknowledgement !== undefined) this.acknowledgeAppend(append.acknowledgement);
    return append.responses.filter((message) => message.to !== this.#state.id);
  }

  /**
   * The part of `appended` that concerns the log; for drivers that deliver responses themselves.
   */
  acknowledgeAppend(acknowledgement: AppendAcknowledgement): void {
    handleAppendAcknowledgement(this.#state, acknowledgement);
  }

  /** Asynchronous mode: reports that the entries have been applied. */
  applied(apply: StorageApply): void {
    handleApplied(this.#state, apply.entries);
  }

  #stepOwn(append: StorageAppend): void {
    for (const message of append.responses) {
      if (message.to === this.#state.id) stepUnchecked(this.#state, message);
    }
  }
}
