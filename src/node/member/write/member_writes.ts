/**
 * The way into the log on the leader: rejects what the node cannot accept, holds writes back while a
 * transaction has the write lock (F2) or their database is throttled (A7), and queues the rest for the
 * event loop with their deadlines.
 */
import { notLeader, OperatingError } from "../../../base/errors/errors.ts";
import { type LogIndex, nodeId } from "../../../base/names/ids.ts";
import { LARGE_ENTRY_BYTES } from "../../../base/limits.ts";
import type { Command } from "../../../command/command.ts";
import { encodeCommand } from "../../../command/command_encoder.ts";
import { changesCatalog, KIND, kindByteOf } from "../../../command/command_format.ts";
import { CommandReader, lockWaitMsOf } from "../../../command/command_reader.ts";
import { databaseOf, DEFAULT_DATABASE } from "../../../command/database_id.ts";
import type { ResultFormat } from "../../../command/request.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { ConfChange } from "../../../raft/membership/conf_change.ts";
import { limitDrop, limitWrite } from "./write_limits.ts";
import type { EventLoop } from "../../loop/event_loop.ts";
import { REPORT_INTERVAL_MS } from "../health/link_meter.ts";
import type { ProgressWatch } from "../health/progress_watch.ts";
import type { ReplicaHealth } from "../health/replica_health.ts";
import { holdersRefusal, type LoadHoldersOptions } from "./load_holders.ts";
import type { Decision } from "../../ports/apply.ts";
import type { LogPort } from "../../ports/log.ts";
import type { NamedList } from "../../ports/named_databases.ts";
import type { MemberReads } from "../read/member_reads.ts";
import { SharedBarrier } from "../read/shared_barrier.ts";
import type { NodeStatus } from "../status/node_status.ts";
import { DatabaseLocks } from "../lock/database_locks.ts";
import { RelayLeases } from "../lock/relay_leases.ts";
import { TransactionCounts } from "../lock/transaction_counts.ts";
import type { LockTicket, WriteLock } from "../lock/write_lock.ts";
import type { Proposal, WriteOutcome } from "../../loop/write/proposals.ts";
import { type ThrottledWrite, WriteThrottle } from "./write_throttle.ts";
import { isLookup } from "../../../command/deduplication.ts";
import { Interruptions } from "../lock/interruptions.ts";

/**
 * How long a write waits for its result before the client is told that its outcome is unknown. The
 * client may ask for more; if it does not, the write also outwaits long writes (A4).
 */
const WRITE_WAIT_MS_MAX = 60_000;

/** How long a strong read may wait for its barrier entry. */
const BARRIER_WAIT_MS_MAX = 30_000;

/** How long a membership change may wait to be applied. */
const MEMBER_CHANGE_WAIT_MS_MAX = 10_000;

/**
 * A large write needs this multiple of its size in free space: it is written to the Raft log, the
 * WAL and the database file.
 */
const LARGE_WRITE_COPIES = 3;

/** How many reports a change of the voters waits for (member/write/load_holders.ts). */
const HOLDER_POLLS_MAX = 10;

const NO_PAYLOAD = new Uint8Array(0);

interface CommitOptions extends Pick<Proposal, "format" | "refusal"> {
  readonly ticket: Pick<LockTicket, "release"> | undefined;
}

export interface MemberWrites {
  /** How long a write without a `db_timeout` may run while this node is the leader. */
  readonly maxWriteMs: number;
  /** That of the default database. The cluster's own entries wait for it too. */
  readonly lock: WriteLock;
  readonly locks: Pick<DatabaseLocks, "of">;
  readonly throttle: Pick<WriteThrottle, "onWork" | "admit" | "waitingCount" | "refusedCount">;
  readonly transactionCounts: TransactionCounts;
  readonly relayLeases: RelayLeases;
  readonly interruptions: Pick<Interruptions, "onWrite" | "onTransaction">;
  /** The replicated time (T1). */
  readonly timeMs: number;
  /** The last term in which a strong read went through the log; 0 for none. */
  readonly strongReadTerm: number;
  /** The error for a write while this node has no space for it. */
  readonly spaceRefusal: OperatingError | undefined;
  /**
   * Fails early, before work is spent on a write.
   * @throws {OperatingError} if a write would be rejected.
   */
  assertWritable(): void;
  /**
   * Proposes an encoded command. `timeoutMs` is how long the client wants to wait for the result.
   * @throws {OperatingError} a rejection, or `outcome_unknown`.
   */
  write(payload: Uint8Array, format: ResultFormat, timeoutMs?: number): Promise<WriteOutcome>;
  /**
   * Proposes the entry of a transaction or a load. With the write lock, it goes ahead of the writes
   * that wait for the lock, and releases it.
   * @throws as `write`.
   */
  commit(payload: Uint8Array, options: CommitOptions): Promise<WriteOutcome>;
  /** Writes a command of the leader's own, such as a change of settings. @throws as `write`. */
  writeCommand(command: Command): Promise<void>;
  /** Proposes a decision on a long write (A4), ahead of all queued writes. @throws as `write`. */
  writeDecision(decision: Decision): Promise<WriteOutcome>;
  /**
   * Waits for a strong-read barrier (A5): an empty entry shared by all reads that wait for it. While
   * a transaction has or awaits the write lock, the equally consistent ReadIndex replaces it: an
   * entry would make the holder start over, and keep the log from draining for the next holder.
   */
  barrier(): Promise<LogIndex>;
  /**
   * Proposes a membership change, and resolves once this node has applied it.
   * @throws {OperatingError} `not_leader`; `overloaded` while another change is in progress;
   * `conflict` if the change is invalid; `outcome_unknown`.
   */
  changeMembers(change: ConfChange): Promise<LogIndex>;
  /** @see Proposals.suspendDeadlines */
  suspendDeadlines(nowMs: number): void;
}

export interface MemberWriteGateOptions {
  readonly links: LoadHoldersOptions["links"] & Pick<ProgressWatch, "isLeaving">;
  readonly loop: EventLoop;
  readonly status: NodeStatus;
  readonly reads: Pick<MemberReads, "confirm">;
  readonly health: Pick<ReplicaHealth, "mayLead">;
  readonly named: NamedList;
  readonly log: Pick<LogPort, "freeBytes">;
  readonly clock: Clock;
  /** How long a write may be queued for the log before it is rejected. */
  readonly applyTimeoutMs: number;
  readonly maxWriteMs: number;
}

/** One per node, which calls the `on` methods. */
export class MemberWriteGate implements MemberWrites {
  readonly maxWriteMs: number;
  readonly lock: WriteLock;
  readonly locks: DatabaseLocks;
  readonly throttle: WriteThrottle;
  readonly transactionCounts = new TransactionCounts();
  readonly relayLeases: RelayLeases;
  readonly interruptions: Interruptions;
  readonly #options: MemberWriteGateOptions;
  readonly #loop: EventLoop;
  readonly #status: NodeStatus;
  readonly #barrier: SharedBarrier;
  #strongReadTerm = 0;
  #isStopping = false;

  constructor(options: MemberWriteGateOptions) {
    const { loop, status, health, named } = options;
    this.#options = options;
    this.#loop = loop;
    this.#status = status;
    this.maxWriteMs = options.maxWriteMs;
    const isLeading = (): boolean =>
      status.isLeader && !loop.isTransferring && health.mayLead &&
      !this.#isStopping && status.stall === undefined && status.hasAppliedLevel;
    const isStalled = (): boolean => loop.applyQueue.isStalled;
    const isDrained = (database: number): boolean => this.#isDrained(database);
    this.throttle = new WriteThrottle({ isLeading, isStalled, isDrained });
    this.locks = new DatabaseLocks({
      clock: options.clock,
      isLeading,
      isStalled,
      isDrained: (database) => isDrained(database) && !this.throttle.holdsWritesOf(database),
    });
    named?.watch(({ id }) => {
      if (named.find(id) === undefined) this.#forget(id);
    });
    this.lock = this.locks.of(DEFAULT_DATABASE).lock;
    this.relayLeases = new RelayLeases(options.clock, this.locks);
    this.interruptions = new Interruptions({
      clock: options.clock,
      locks: this.locks,
      isLeader: () => status.isLeader,
      open: this.transactionCounts.open,
    });
    this.#barrier = new SharedBarrier({
      propose: (entry) => this.#propose(entry, BARRIER_WAIT_MS_MAX),
      isLeader: () => status.isLeader,
      isStopping: () => this.#isStopping,
    });
  }

  get timeMs(): number {
    return this.#loop.stamps.nextMs;
  }

  get strongReadTerm(): number {
    return this.#strongReadTerm;
  }

  get spaceRefusal(): OperatingError | undefined {
    return this.#loop.hasFreeSpace ? undefined : fullDisk();
  }

  assertWritable(): void {
    if (!this.#status.isLeader) throw notLeader();
    if (!this.#loop.hasFreeSpace) throw fullDisk();
    if (!this.#loop.isTransferring) this.#status.assertNotStalled();
  }

  write(payload: Uint8Array, format: ResultFormat, timeoutMs?: number): Promise<WriteOutcome> {
    // A quarantined leader is about to transfer leadership. Only a healthy successor can give the
    // right result.
    if (!this.#options.health.mayLead) return Promise.reject(notLeader());
    if (this.#needsLevel(payload)) return Promise.reject(notLeader());
    if (this.lock.isClosed && kindByteOf(payload) === KIND.barrier) {
      return this.barrier().then((raftIndex) => ({ results: "[]", raftIndex }));
    }
    const proposal = { payload, format, isPatient: timeoutMs === undefined };
    const waitMs = Math.max(timeoutMs ?? 0, WRITE_WAIT_MS_MAX);
    if (!this.#needsSpaceCheck(payload)) return this.#proposeInTurn(proposal, waitMs);
    return this.#checkSpace(payload).then(() => this.#proposeInTurn(proposal, waitMs));
  }

  async commit(
    payload: Uint8Array,
    { format, ticket, refusal }: CommitOptions,
  ): Promise<WriteOutcome> {
    const propose = (): Promise<WriteOutcome> =>
      this.#propose({ payload, format, isPatient: true, refusal });
    if (ticket === undefined) {
      if (!this.#options.health.mayLead || this.#needsLevel(payload)) throw notLeader();
      const { lock } = this.locks.of(databaseOf(payload));
      const mustWait = lock.isClosed && kindByteOf(payload) !== KIND.createDatabase;
      return await (mustWait ? defer(lock, payload, propose) : propose());
    }
    let outcome: Promise<WriteOutcome>;
    try {
      if (this.#needsSpaceCheck(payload)) await this.#checkSpace(payload);
      outcome = propose();
    } finally {
      ticket.release();
    }
    return await outcome;
  }

  async writeCommand(command: Command): Promise<void> {
    this.assertWritable();
    await this.write(encodeCommand(command), 0);
  }

  writeDecision(decision: Decision): Promise<WriteOutcome> {
    const payload = encodeCommand({ kind: "decision", ...decision });
    return this.#propose({ payload, isUrgent: true });
  }

  async barrier(): Promise<LogIndex> {
    if (this.lock.isClosed) {
      await this.#options.reads.confirm(BARRIER_WAIT_MS_MAX);
      return this.#status.appliedIndex;
    }
    const index = await this.#barrier.wait();
    this.#strongReadTerm = this.#loop.term;
    return index;
  }

  async changeMembers(change: ConfChange): Promise<LogIndex> {
    if (!this.#status.isLeader) throw notLeader();
    const deadlines = this.#deadlines(MEMBER_CHANGE_WAIT_MS_MAX);
    const refusal = (): OperatingError | undefined => holdersRefusal(this.#options, change);
    const { configuration } = this.#loop.members;
    // The members report a few times a second.
    for (let polls = 0; polls < HOLDER_POLLS_MAX && refusal(); polls++) {
      await this.#options.clock.sleep(REPORT_INTERVAL_MS);
      if (this.#isStopping || configuration !== this.#loop.members.configuration) throw notLeader();
    }
    const { raftIndex } = await new Promise<WriteOutcome>((resolve, reject) => {
      this.#loop.proposeChange(change, {
        payload: NO_PAYLOAD,
        format: 0,
        ...deadlines,
        refusal,
        resolve,
        reject,
      });
    });
    return raftIndex;
  }

  suspendDeadlines(nowMs: number): void {
    this.#loop.proposals.suspendDeadlines(nowMs);
  }

  /** Call when the role has changed or entries were applied. */
  poll(): void {
    this.throttle.poll();
    this.locks.poll();
  }

  onTick(nowMs: number): void {
    const { applyQueue: { longWrite }, proposals } = this.#loop;
    const payload = longWrite && proposals.at(longWrite.index)?.payload;
    if (payload !== undefined && this.#options.named.hasCatalog) {
      this.throttle.onLongWrite(databaseOf(payload));
    }
    this.throttle.tick(nowMs);
    this.relayLeases.poll();
    this.locks.tick(nowMs);
  }

  onStall(error: OperatingError): void {
    const refused = this.#status.isLeader && !this.#loop.isTransferring ? error : notLeader();
    this.#loop.proposals.abandon({ refused, unknown: error.message, committed: 0 });
  }

  /** A snapshot drops databases without telling the watchers of the list. */
  onStateReplaced(): void {
    for (const id of this.locks.ids()) {
      const isDropped = id !== DEFAULT_DATABASE &&
        this.#options.named.lastIndexOf(id) === undefined;
      if (isDropped) this.#forget(id);
    }
  }

  onStopping(): void {
    this.#isStopping = true;
    this.poll();
  }

  onStopped(error: OperatingError): void {
    this.#loop.proposals.abandon({ refused: error, unknown: error.message, committed: 0 });
  }

  /** A client's write would get the apply version of an outdated level. It is retried once this leader is ready. */
  #needsLevel(payload: Uint8Array): boolean {
    if (this.#status.hasAppliedLevel) return false;
    const kind = kindByteOf(payload);
    return kind === KIND.execute || changesCatalog(kind);
  }

  #forget(database: number): void {
    this.locks.forget(database);
    this.throttle.forget(database);
  }

  #isDrained(database: number): boolean {
    const [{ proposals }, status] = [this.#loop, this.#status];
    // The entries of earlier leaders may be for any database.
    const isApplied = status.isQuiet ||
      proposals.lastIndexOf(database) <= status.appliedIndex &&
        status.isOfOwnTerm(status.appliedIndex);
    return isApplied && !proposals.hasQueuedFor(database);
  }

  #proposeInTurn(
    proposal: Pick<Proposal, "payload" | "format" | "isPatient">,
    waitMs: number,
  ): Promise<WriteOutcome> {
    const [database, kind] = [databaseOf(proposal.payload), kindByteOf(proposal.payload)];
    // It changes no data, and the lock may be kept for the transaction that waits for it.
    if (isLookup(proposal.payload)) return this.#propose(proposal, waitMs);
    if (kind === KIND.execute) this.interruptions.onWrite(database);
    const { lock } = this.locks.of(database);
    if (!lock.holdsWrites) return this.#proposePlain(proposal, waitMs);
    // A session may be for the write of another database, or for one that must not wait as long.
    if (changesCatalog(kind) || kind === KIND.openSession) return this.#propose(proposal, waitMs);
    const isBackground = kind !== KIND.execute;
    return defer(lock, proposal.payload, () => this.#proposePlain(proposal, waitMs), {
      isBackground,
    });
  }

  #proposePlain(
    proposal: Pick<Proposal, "payload" | "format" | "isPatient">,
    waitMs: number,
  ): Promise<WriteOutcome> {
    const database = databaseOf(proposal.payload);
    const { lock, heldRowids } = this.locks.of(database);
    const propose = (): Promise<WriteOutcome> => {
      const payload = heldRowids.addTo(proposal.payload);
      return this.#propose(
        payload === proposal.payload ? proposal : { ...proposal, payload },
        waitMs,
      );
    };
    const mustWait = kindByteOf(proposal.payload) === KIND.execute &&
      this.throttle.onWork(database) && this.#refusalOf(proposal.payload) === undefined;
    const outcome = mustWait
      ? this.throttle.admit(database, this.#throttled(proposal.payload), propose)
      : propose();
    lock.onPlainWrite(outcome);
    return outcome;
  }

  #throttled(payload: Uint8Array): ThrottledWrite {
    const { links } = this.#options;
    const reader = new CommandReader();
    reader.open(payload);
    const sender = reader.sessionNodeId || this.#status.id;
    const isUrgent = (): boolean =>
      (sender === this.#status.id ? links : links.reportOf(nodeId(sender)))?.isLeaving === true;
    return { sizeBytes: payload.length, isUrgent };
  }

  #needsSpaceCheck(payload: Uint8Array): boolean {
    return payload.length >= LARGE_ENTRY_BYTES && this.#options.log.freeBytes !== undefined;
  }

  /**
   * An entry that does not fit would block all later entries until a restart (error classes, A3).
   */
  async #checkSpace(payload: Uint8Array): Promise<void> {
    const freeBytes = await this.#options.log.freeBytes?.() ?? Infinity;
    if (this.#isStopping) throw new OperatingError("not_ready", "raft is already shutdown");
    if (freeBytes < LARGE_WRITE_COPIES * payload.length) throw fullDisk();
  }

  #propose(
    proposal:
      & Pick<Proposal, "payload">
      & Partial<Pick<Proposal, "format" | "isUrgent" | "isPatient" | "onProposed" | "refusal">>,
    waitMsMax = WRITE_WAIT_MS_MAX,
  ): Promise<WriteOutcome> {
    const { payload, format = 0, isUrgent, isPatient, onProposed, refusal } = proposal;
    const refused = this.#refusalOf(payload);
    if (refused !== undefined) return Promise.reject(refused);
    const { queueDeadlineMs, deadlineMs } = this.#deadlines(waitMsMax);
    return new Promise((resolve, reject) => {
      // Spelled out, because spreading the two objects costs 2% of a write.
      this.#loop.propose({
        payload,
        format,
        isUrgent,
        isPatient,
        onProposed,
        refusal,
        queueDeadlineMs,
        deadlineMs,
        resolve,
        reject,
      });
    });
  }

  /** @see limitWrite */
  #refusalOf(payload: Uint8Array): OperatingError | undefined {
    const id = databaseOf(payload);
    const database = id === DEFAULT_DATABASE ? undefined : this.#options.named.find(id);
    return database
      ? this.#faultRefusal(id) ?? limitWrite(payload, database)
      : limitDrop(payload, this.#options.named);
  }

  /** During healing (V3) the caller tries again, until this node has the database or has handed over. */
  #faultRefusal(database: number): OperatingError | undefined {
    const { named } = this.#options;
    return named.isHealing(database) ? notLeader() : named.refusal(database);
  }

  /** Deadlines counted from now. The queue deadline is never later than the overall one. */
  #deadlines(
    waitMsMax: number,
  ): { readonly queueDeadlineMs: number; readonly deadlineMs: number } {
    const nowMs = this.#options.clock.monotonicMs();
    const { applyTimeoutMs } = this.#options;
    return {
      queueDeadlineMs: nowMs + applyTimeoutMs,
      deadlineMs: nowMs + Math.max(waitMsMax, applyTimeoutMs),
    };
  }
}

function defer(
  lock: WriteLock,
  payload: Uint8Array,
  propose: () => Promise<WriteOutcome>,
  { isBackground = false } = {},
): Promise<WriteOutcome> {
  const options = { isBackground, waitMs: lockWaitMsOf(payload), payload };
  return new Promise((resolve, reject) => lock.defer(() => resolve(propose()), reject, options));
}

function fullDisk(): OperatingError {
  const place = "the disk is full, or the database has reached its memory limit";
  return new OperatingError("disk_full", `Cannot accept write: ${place}`);
}
