/**
 * The simulator's invariant checker. It inspects a node after every event, every message before it
 * is sent, and every log write. It checks: one leader per term (Raft figure 3), log matching,
 * leader completeness, commits are backed by a quorum and never regress, promises are durable
 * before they are sent, one vote per term, and apply after fsync (D1). The first violation ends the
 * run.
 * Committed entries and client responses are checked in history.ts.
 */
import { type LogIndex, logIndex, type NodeId } from "../../../src/base/names/ids.ts";
import type { HardState, LogEntry, LogPort } from "../../../src/node/ports/log.ts";
import { assertRaft } from "../../../src/raft/assert_raft.ts";
import { isJoint } from "../../../src/raft/membership/configuration.ts";
import type { Message } from "../../../src/raft/message.ts";
import type { Raft } from "../../../src/raft/raft.ts";
import { configurationText } from "../../../src/raft/testing/trace_text.ts";
import type { ConfState } from "../../../src/raft/types.ts";
import type { DurableFacts } from "./durable_facts.ts";
import { History, isQuorum } from "./history.ts";
import { decodeModelCommand } from "./model_state.ts";

/** The judge's view of one process, including what the judge remembers about it. */
export interface Witness {
  readonly id: NodeId;
  /** Which start of the machine this process is. */
  readonly boot: number;
  readonly raft: Raft;
  readonly facts: DurableFacts;
  readonly isReady: boolean;
  /** Whether it has been leaderless long enough that the cluster may have advanced without it. */
  readonly isCutOff: boolean;
  readonly appliedIndex: LogIndex;
  /** Simulated time, as all times here. */
  readonly nowMs: number;
  /** When the last pause ended or will end. */
  readonly pausedUntilMs: number;
  /** When a message last arrived from each peer. */
  readonly heardMs: ReadonlyMap<NodeId, number>;
  /** Values from the previous inspection. */
  readonly seen: {
    commit: number;
    term: number;
    isLeader: boolean;
    /** While leader: when a quorum last responded. */
    followedMs: number;
    configuration: ConfState | undefined;
    /**
     * The last write acknowledged before the process started or while it was cut off; undefined
     * once it has become ready again.
     */
    ackedBefore: number | undefined;
  };
}

/** Two quorum checks, 800 ms apart, allowing for a slow clock. */
const UNFOLLOWED_MS_MAX = 1800;

interface Leader {
  readonly id: NodeId;
  readonly boot: number;
}

export class Judge {
  /** The first violation. */
  violation: string | undefined;
  readonly history = new History((reason) => this.fail(reason));
  /** By node id, including machines that no longer exist. */
  readonly facts = new Map<NodeId, DurableFacts>();
  readonly #leaders = new Map<number, Leader>();
  readonly #votes = new Map<NodeId, Map<number, NodeId>>();
  /** By term and index: the entry's content and the term of its predecessor. */
  readonly #entries = new Map<number, Map<number, number>>();
  #maxTerm = 0;
  elections = 0;
  /** Elections under a joint configuration, and under one that is not the newest applied anywhere. */
  jointElections = 0;
  outdatedElections = 0;

  /** Keeps the first violation. */
  fail(reason: string): void {
    this.violation ??= reason;
  }

  get maxTerm(): number {
    return this.#maxTerm;
  }

  /** Checks a node after an event. */
  inspect(node: Witness): void {
    try {
      assertRaft(node.raft);
    } catch (error) {
      this.fail(`node ${node.id}: ${error instanceof Error ? error.message : String(error)}`);
      return;
    }
    const { raft, seen } = node;
    if (raft.term < seen.term) this.fail(`node ${node.id}: its term goes back`);
    this.#maxTerm = Math.max(this.#maxTerm, raft.term);
    this.#inspectCommit(node);
    if (raft.role === "leader") this.#inspectLeader(node);
    this.#inspectReturn(node);
    seen.term = raft.term;
    seen.isLeader = raft.role === "leader";
    seen.configuration = raft.configuration;
  }

  /** A process that becomes ready must have the writes acknowledged while it was cut off. */
  #inspectReturn({ id, seen, isReady, isCutOff, appliedIndex }: Witness): void {
    if (isCutOff) seen.ackedBefore = this.history.ackedIndexMax;
    if (isCutOff || seen.ackedBefore === undefined || !isReady) return;
    if (appliedIndex < seen.ackedBefore) {
      this.fail(`node ${id} calls itself ready before it has caught up`);
    }
    seen.ackedBefore = undefined;
  }

  #inspectCommit(node: Witness): void {
    const { log } = node.raft.state;
    const { seen } = node;
    if (log.commit === seen.commit) return;
    if (log.commit < seen.commit) this.fail(`node ${node.id}: its commit index goes back`);
    seen.commit = log.commit;
    let isNew = false;
    for (let index = log.commit; index >= log.firstIndex; index = logIndex(index - 1)) {
      const term = log.termOrZero(index);
      if (!this.history.commit({ index, term }, this.#maxTerm)) break;
      isNew = true;
    }
    if (isNew && node.raft.role === "leader") this.#inspectQuorum(node);
  }

  /**
   * An entry that a leader commits must be durable on a quorum of the leader's configuration before
   * or after the event.
   */
  #inspectQuorum(node: Witness): void {
    const { log } = node.raft.state;
    const entry = { index: log.commit, term: log.termOrZero(log.commit) };
    const { seen, raft } = node;
    if (seen.isLeader && seen.term === raft.term && entry.term !== raft.term) {
      this.fail(`node ${node.id} commits ${entry.index} of an earlier term by counting (5.4.2)`);
    }
    const has = (id: NodeId): boolean => this.facts.get(id)?.holds(entry) === true;
    const { configuration } = node.raft;
    if (isQuorum(configuration, has)) return;
    if (node.seen.configuration !== undefined && isQuorum(node.seen.configuration, has)) return;
    this.fail(`node ${node.id} commits ${entry.index}, which is not durable on a quorum`);
  }

  #inspectLeader(node: Witness): void {
    const { raft, id, boot } = node;
    const known = this.#leaders.get(raft.term);
    if (known === undefined) {
      this.#leaders.set(raft.term, { id, boot });
      this.elections += 1;
      this.#countElection(raft.configuration);
      this.#inspectNewLeader(node);
    } else if (known.id !== id || known.boot !== boot) {
      this.fail(`two leaders in term ${raft.term}: nodes ${known.id} and ${id}`);
    }
    this.#inspectFollowers(node);
    const isNewest = raft.term === this.#maxTerm;
    if (isNewest && node.isReady && node.appliedIndex < this.history.ackedIndexMax) {
      this.fail(`node ${id} calls itself ready and lacks acknowledged writes (rule E4)`);
    }
  }

  /** A leader without a quorum must step down (thesis 6.2), or its clients would wait forever. */
  #inspectFollowers({ id, raft, seen, nowMs, pausedUntilMs, heardMs }: Witness): void {
    if (!raft.state.config.checkQuorum) return;
    const isNew = !seen.isLeader || seen.term !== raft.term ||
      seen.configuration !== raft.configuration;
    const hasAnswered = (voter: NodeId): boolean =>
      voter === id || (heardMs.get(voter) ?? 0) > seen.followedMs;
    if (isNew || isQuorum(raft.configuration, hasAnswered)) seen.followedMs = nowMs;
    if (nowMs - Math.max(seen.followedMs, pausedUntilMs) <= UNFOLLOWED_MS_MAX) return;
    this.fail(`node ${id} leads on although no quorum answers`);
  }

  #countElection(configuration: ConfState): void {
    const { newestConfiguration } = this.history;
    if (isJoint(configuration)) this.jointElections += 1;
    if (newestConfiguration === undefined) return;
    const isNewest = configurationText(configuration) === configurationText(newestConfiguration);
    if (!isNewest) this.outdatedElections += 1;
  }

  /** Leader completeness (Raft section 5.4.3). */
  #inspectNewLeader(node: Witness): void {
    const { raft, id } = node;
    const { log } = raft.state;
    for (let index = log.firstIndex; index <= this.history.commitMax; index = next(index)) {
      const committed = this.history.committed(index);
      if (committed === undefined || committed.knownIn >= raft.term) continue;
      if (log.termOrZero(index) === committed.term) continue;
      this.fail(`node ${id} leads term ${raft.term} without the committed entry ${index}`);
      return;
    }
  }

  /** Checks a message that is about to be sent. */
  sent(node: Witness, message: Message): void {
    if (message.kind === "vote_response" && message.isGranted && message.ballot === "vote") {
      this.#promised(node, { term: message.term, to: message.to });
    } else if (message.kind === "vote_request" && message.ballot === "vote") {
      this.#promised(node, { term: message.term, to: node.id });
    } else if (message.kind === "append_response" && message.rejection === undefined) {
      this.#acknowledged(node, message);
    }
  }

  #promised(node: Witness, vote: { readonly term: number; readonly to: NodeId }): void {
    this.#voted(node.id, vote);
    const { durableHardState } = node.facts;
    const isDurable = durableHardState.term > vote.term ||
      (durableHardState.term === vote.term && durableHardState.vote === vote.to);
    if (!isDurable) this.fail(`node ${node.id} gives a vote that is not durable`);
  }

  #acknowledged(node: Witness, message: { readonly index: number; readonly term: number }): void {
    const { facts } = node;
    const { term } = facts.durableHardState;
    if (term < message.term) {
      this.fail(`node ${node.id} acknowledges in term ${message.term} before that is durable`);
    }
    // Entries that a later leader has durably replaced cannot be committed by the recipient.
    if (term > message.term || message.index <= Math.max(facts.durableUpTo, facts.base)) return;
    this.fail(`node ${node.id} acknowledges ${message.index} before it is durable`);
  }

  #voted(voter: NodeId, vote: { readonly term: number; readonly to: NodeId }): void {
    let votes = this.#votes.get(voter);
    if (votes === undefined) {
      votes = new Map();
      this.#votes.set(voter, votes);
    }
    const known = votes.get(vote.term);
    if (known !== undefined && known !== vote.to) {
      this.fail(`node ${voter} votes twice in term ${vote.term}: for ${known} and ${vote.to}`);
    }
    votes.set(vote.term, vote.to);
  }

  /** Log matching (figure 3) for entries appended to the log that `facts` describes. */
  wrote(entries: readonly LogEntry[], facts: DurableFacts): void {
    let before = facts.terms[(entries[0]?.index ?? 0) - 1] ?? 0;
    for (const { index, term, kind, payload } of entries) {
      const id = decodeModelCommand({ kind, payload })?.id ?? -payload.length;
      const label = before * 2 ** 24 + id * 2 + (kind === "normal" ? 0 : 1);
      let known = this.#entries.get(term);
      if (known === undefined) {
        known = new Map();
        this.#entries.set(term, known);
      }
      const other = known.get(index);
      if (other === undefined) known.set(index, label);
      else if (other !== label) this.fail(`two entries at ${index} in term ${term}`);
      before = term;
    }
  }

  /** Checks apply after fsync (D1) for entries passed to the state machine. */
  applies(index: number, facts: DurableFacts, node: NodeId): void {
    if (index <= facts.durableUpTo) return;
    this.fail(`node ${node} applies ${index}, its log is durable up to ${facts.durableUpTo}`);
  }

  /** Checks the log recovered at startup against what was durable before. */
  recovered(
    node: NodeId,
    facts: DurableFacts,
    found: { readonly log: LogPort; readonly hardState: HardState },
  ): void {
    const { log, hardState } = found;
    const { durableHardState } = facts;
    if (hardState.term < durableHardState.term || hardState.commit < durableHardState.commit) {
      this.fail(`node ${node} starts with an older vote record`);
    }
    const isSameTerm = hardState.term === durableHardState.term;
    if (isSameTerm && durableHardState.vote !== 0 && hardState.vote !== durableHardState.vote) {
      this.fail(`node ${node} starts with another vote`);
    }
    if (facts.pendingReset !== undefined && log.snapshotPoint.index === facts.pendingReset.index) {
      return;
    }
    if (log.lastIndex < facts.durableUpTo) {
      this.fail(
        `node ${node} starts without durable entries ${log.lastIndex + 1} to ${facts.durableUpTo}`,
      );
    }
    for (let index = log.firstIndex; index <= facts.durableUpTo; index = next(index)) {
      if (index <= facts.base || log.term(index) === facts.terms[index]) continue;
      this.fail(`node ${node} starts with another entry at ${index}`);
      return;
    }
  }
}

function next(index: number): LogIndex {
  return logIndex(index + 1);
}
