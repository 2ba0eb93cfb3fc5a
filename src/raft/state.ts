/**
 * The complete state of one Raft node, and the primitives that all handlers share: queueing
 * messages, choosing an election timeout, and resetting for a new term. The handlers are functions
 * over this state, with one file per message kind or concern. step.ts dispatches to them, and
 * raft.ts is the driver's interface.
 *
 * There are two outgoing queues. `messages` may be sent immediately. `waiting` holds messages that
 * depend on this node's vote or log, and is sent only when all earlier state changes are durable.
 * It holds vote requests and all append and vote responses, including rejections and self-addressed
 * ones. A leader counts its own log toward a quorum only through this queue.
 */
import { assert } from "../base/errors/assert.ts";
import type { LogIndex, NodeId, Term } from "../base/names/ids.ts";
import type { RaftConfig } from "./config.ts";
import { Members } from "./membership/members.ts";
import type { AppendResponse, Message, VoteRequest, VoteResponse } from "./message.ts";
import type { RaftLog } from "./log/raft_log.ts";
import { ReadQueue } from "./read/read_queue.ts";
import type { TraceSink } from "./trace.ts";
import { type ConfState, type HardState, NO_INDEX, NO_NODE, type Role } from "./types.ts";

/** A message that is sent only after earlier state changes are durable. */
export type WaitingMessage = AppendResponse | VoteResponse | VoteRequest;

/** A message that may be sent immediately: any other kind, and non-binding pre-vote requests. */
export type ImmediateMessage = Exclude<Message, AppendResponse | VoteResponse>;

/** Modified only by the handlers in this module. */
export class RaftState {
  readonly config: RaftConfig;
  readonly id: NodeId;
  readonly log: RaftLog;
  readonly trace: TraceSink | undefined;
  readonly members: Members;
  readonly reads: ReadQueue;
  readonly #random: () => number;

  term: Term;
  /** The node that this node voted for in `term`. */
  vote: NodeId;
  role: Role = "follower";
  /** The leader of `term` as far as known; this node's own id while it leads. */
  leader: NodeId = NO_NODE;
  /** The votes received in the current (pre-)election. */
  votes = new Map<NodeId, boolean>();

  /**
   * Ticks since the last message from the leader. On a leader, ticks toward the transfer timeout.
   */
  electionElapsed = 0;
  heartbeatElapsed = 0;
  quorumElapsed = 0;
  /** The randomized election timeout, in ticks. */
  electionTimeout = 0;

  /** The target of the leadership transfer in progress, or `NO_NODE`. */
  transferee: NodeId = NO_NODE;
  /**
   * An upper bound on the index of the last configuration change. The leader accepts no new change
   * until it is applied.
   */
  pendingConfIndex: LogIndex = NO_INDEX;
  /** Payload bytes that this leader has accepted and that are not yet applied. */
  uncommittedBytes = 0;
  /** The configuration at the applied index. A pending snapshot's configuration is ahead of it. */
  appliedConfiguration: ConfState;
  /** Whether this node waits longer than others before it campaigns (quarantine, V2). */
  avoidsLeadership = false;
  /** Whether this follower requested a snapshot that has not arrived yet. */
  wantsSnapshot = false;
  /** With batched appends: some `Progress.appendDue` is set. */
  areAppendsDue = false;
  /**
   * With batched appends: whether a commit index or a spare peer's entry `waits` for a later
   * append, or is `due` to be sent now.
   */
  delayed: "none" | "waits" | "due" = "none";

  messages: Message[] = [];
  waiting: WaitingMessage[] = [];

  constructor(options: {
    readonly config: RaftConfig;
    readonly log: RaftLog;
    readonly hardState: HardState;
    readonly configuration: ConfState;
    readonly random: () => number;
    readonly trace: TraceSink | undefined;
  }) {
    this.config = options.config;
    this.id = options.config.id;
    this.log = options.log;
    this.trace = options.trace;
    this.#random = options.random;
    this.members = new Members(options.config);
    this.reads = new ReadQueue(options.random());
    this.term = options.hardState.term;
    this.vote = options.hardState.vote;
    this.appliedConfiguration = options.configuration;
  }

  /** The state that must be persisted. */
  get hardState(): HardState {
    return { term: this.term, vote: this.vote, commit: this.log.commit };
  }

  /** Queues a message that does not depend on durable state. */
  send(message: ImmediateMessage): void {
    assert(message.to !== this.id, "RaftState.send: a message to itself must wait");
    assert(message.to !== NO_NODE, "RaftState.send: no recipient");
    this.messages.push(message);
  }

  /** Queues a message that must wait for durability. */
  sendWhenDurable(message: WaitingMessage): void {
    assert(message.to !== NO_NODE, "RaftState.sendWhenDurable: no recipient");
    this.waiting.push(message);
  }

  /** Acknowledges an append or a snapshot: the log matches the leader's up to `index`. */
  acceptAppend(options: { readonly to: NodeId; readonly index: LogIndex }): void {
    const { to, index } = options;
    this.sendWhenDurable({
      kind: "append_response",
      from: this.id,
      to,
      term: this.term,
      index,
      rejection: undefined,
    });
  }

  /** Sets or clears the leader, dropping reads that were forwarded to the previous one. */
  setLeader(leader: NodeId): void {
    if (leader === this.leader) return;
    this.leader = leader;
    this.reads.dropForwarded();
  }

  /**
   * Resets the state for a new term, or for a new role in the same term. The vote is kept if the
   * term is unchanged.
   */
  reset(term: Term): void {
    assert(term >= this.term, "RaftState.reset: the term decreased");
    if (term !== this.term) {
      this.term = term;
      this.vote = NO_NODE;
    }
    this.setLeader(NO_NODE);
    this.electionElapsed = 0;
    this.heartbeatElapsed = 0;
    this.quorumElapsed = 0;
    this.electionTimeout = this.#drawElectionTimeout();
    this.transferee = NO_NODE;
    this.votes.clear();
    this.members.resetProgress({ self: this.id, lastIndex: this.log.lastIndex });
    this.pendingConfIndex = NO_INDEX;
    this.uncommittedBytes = 0;
    this.wantsSnapshot = false;
    this.areAppendsDue = false;
    this.delayed = "none";
    this.reads.reset();
  }

  /**
   * Randomized in `[electionTicks, electionTicksMax]`, so that split votes are rare (Raft section
   * 5.2).
   */
  #drawElectionTimeout(): number {
    const { electionTicks, electionTicksMax } = this.config;
    const random = this.#random();
    assert(random >= 0 && random < 1, "RaftState: random must be in [0, 1)");
    return electionTicks + Math.floor(random * (electionTicksMax - electionTicks + 1));
  }
}
