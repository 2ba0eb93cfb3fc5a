/**
 * The node's peers port: messages go to the network, and with a snapshot message goes a file. A snapshot to
 * be sent is one copy of the state, made when the engine first asks, shared by all who need it, and deleted
 * some time after the last of them has it (rules N3, S2). What arrived whole is staged and activated here.
 * Invariant: from when a copy is begun until who has it has caught up, the log keeps what follows it, up to
 * HELD_LOG_BYTES_MAX; the next copy for whom the log has overtaken meanwhile, more, and writes are slowed for it.
 */
import { assert } from "../base/assert.ts";
import { runInBackground } from "../base/background.ts";
import { OperatingError } from "../base/errors.ts";
import { type LogIndex, logIndex, type NodeId, type Term } from "../base/ids.ts";
import type { Clock } from "../os/clock.ts";
import { decodeConfiguration } from "../raft/membership/configuration.ts";
import type { Message, SnapshotMessage } from "../raft/message.ts";
import type { SnapshotMetadata } from "../raft/types.ts";
import { ReplicaHealth } from "./integrity/replica_health.ts";
import type { LogMarker, LogPort, PeersPort, SnapshotPort, StateExport } from "./ports.ts";

/** Log that is kept for whoever gets a copy of the state (rule N3). */
export const HELD_LOG_BYTES_MAX = 512 * 1024 * 1024;

/** The same once somebody was overtaken by the log. No more: a member that never finishes must not fill all disks. */
const HELD_LOG_BYTES_AFTER_MISS_MAX = 8 * HELD_LOG_BYTES_MAX;

/** With more log than this, writes are slowed for whoever was overtaken. */
const SLOW_WRITES_LOG_BYTES = 4 * HELD_LOG_BYTES_MAX;

/** Snapshots that have arrived and are not installed: each takes as much room as the database. */
const RECEIVED_SNAPSHOTS_MAX = 3;

/** How long a copy of the state stays, with the log behind it, once nobody needs it. */
export const EXPORT_IDLE_MS_MAX = 15_000;

/** Pause after a copy for which there was no room. */
export const EXPORT_RETRY_MS = 1_000;

/** What carries messages and files; the transport behind an adapter. */
export interface PeerCarrier {
  /** Bounded and without promise of delivery. */
  send(message: Message): void;
  /** The message with the content of a file, which stays until `endSnapshot` is called for it. */
  sendSnapshot(message: SnapshotMessage, file: StateExport): void;
  /** Ends what is on its way to `to`, in the same way as if it had failed. */
  cancelSnapshot(to: NodeId): void;
}

/** A state that this node is to send: at or past `indexMin`. */
export interface StateWish {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
  readonly indexMin: LogIndex;
}

interface Held {
  readonly file: StateExport;
  readonly metadata: SnapshotMetadata;
  /** Members to whom it is on its way. */
  readonly receivers: Set<NodeId>;
  /** Members to whom it was, who install it and then need the log behind it: a large one takes them minutes. */
  readonly installers: Set<NodeId>;
  usedMs: number;
}

/** See the file's header. One per node. */
export class Peers implements PeersPort {
  readonly #carrier: PeerCarrier;
  readonly #stateMachine: SnapshotPort;
  readonly #log: LogPort;
  readonly #clock: Clock;
  readonly #health: ReplicaHealth;
  readonly #onFatal: (error: unknown) => void;
  readonly #matchOf: (member: NodeId) => LogIndex | undefined;
  readonly #onSnapshotLost: (to: NodeId) => void;
  readonly #onNoCopy: ((reason: string) => void) | undefined;
  /** Whether somebody was told that there is no copy, since the last one was made. */
  #isNoCopyTold = false;
  #held: Held | undefined;
  /** While a copy is being made: what was applied when it was begun. Its own entry is that or a later one. */
  #preparedFrom: LogIndex | undefined;
  #notBeforeMs = 0;
  /** A copy was of no use, since the log had gone on without what follows it. */
  #hasMissed = false;
  /** Files that arrived whole and are not staged, by index. */
  readonly #received = new Map<LogIndex, string>();
  /** What there is of one whose transfer was cut, for the next try to go on with. */
  #cut: { readonly index: LogIndex; readonly path: string } | undefined;

  constructor(options: {
    readonly carrier: PeerCarrier;
    readonly stateMachine: SnapshotPort;
    readonly log: LogPort;
    readonly clock: Clock;
    /** Whether the state may be sent at all (rule V2); it may where nobody watches that. */
    readonly health?: ReplicaHealth | undefined;
    /** The last entry that a member is known to have; undefined when it is not there, or this node does not lead. */
    readonly matchOf: (member: NodeId) => LogIndex | undefined;
    /** The engine is to decide anew about a snapshot that it wanted to send. */
    readonly onSnapshotLost: (to: NodeId) => void;
    /**
     * No copy can be made, for want of room say, and members that need one stay behind. Called once until one is
     * made.
     */
    readonly onNoCopy?: (reason: string) => void;
    readonly onFatal: (error: unknown) => void;
  }) {
    this.#carrier = options.carrier;
    this.#stateMachine = options.stateMachine;
    this.#log = options.log;
    this.#clock = options.clock;
    this.#health = options.health ?? new ReplicaHealth();
    this.#matchOf = options.matchOf;
    this.#onSnapshotLost = options.onSnapshotLost;
    this.#onNoCopy = options.onNoCopy;
    this.#onFatal = options.onFatal;
  }

  send(message: Message): void {
    if (message.kind !== "snapshot") {
      this.#carrier.send(message);
      return;
    }
    const held = this.#held;
    if (held === undefined || held.metadata.index !== message.snapshot.index) {
      // The copy has gone since the engine decided. Not within this turn: it is still at work.
      queueMicrotask(() => this.#onSnapshotLost(message.to));
      return;
    }
    held.receivers.add(message.to);
    this.#carrier.sendSnapshot(message, held.file);
  }

  /** What `sendSnapshot` began for `to` has ended, in whatever way. */
  endSnapshot(to: NodeId, { wasTaken }: { readonly wasTaken: boolean }): void {
    if (this.#held === undefined) return;
    if (this.#held.receivers.delete(to) && wasTaken) this.#held.installers.add(to);
    this.#held.usedMs = this.#clock.monotonicMs();
  }

  snapshotToSend(indexMin: LogIndex): SnapshotMetadata | undefined {
    if (!this.#health.maySendState) return undefined;
    const held = this.#held;
    if (held !== undefined && this.#canFollow(held, indexMin)) {
      held.usedMs = this.#clock.monotonicMs();
      return held.metadata;
    }
    // Whoever takes none, as on a full disk, is not helped by more log, and nobody's writes are to wait for it.
    const isTaken = held !== undefined && held.receivers.size + held.installers.size > 0;
    if (isTaken && this.#log.firstIndex > held.metadata.index + 1) this.#hasMissed = true;
    // A copy of now would be of no use.
    const { index: appliedIndex } = this.#stateMachine.applied;
    if (appliedIndex < indexMin) return undefined;
    if (this.#preparedFrom === undefined && this.#clock.monotonicMs() >= this.#notBeforeMs) {
      this.#preparedFrom = appliedIndex;
      const prepared = this.#prepare().finally(() => {
        this.#preparedFrom = undefined;
      });
      runInBackground(prepared, this.#onFatal);
    }
    return undefined;
  }

  /** Entries behind this index are wanted by who is getting a copy; undefined when nobody is. */
  get heldIndex(): LogIndex | undefined {
    if (this.#health.isLogKept && this.#log.sizeBytes <= HELD_LOG_BYTES_MAX) return logIndex(0);
    const sizeBytesMax = this.#hasMissed ? HELD_LOG_BYTES_AFTER_MISS_MAX : HELD_LOG_BYTES_MAX;
    return this.#log.sizeBytes > sizeBytesMax ? undefined : this.#copyIndex;
  }

  /** Whether somebody could not catch up otherwise. */
  get slowsWrites(): boolean {
    const { sizeBytes } = this.#log;
    return this.#hasMissed && this.#copyIndex !== undefined && sizeBytes > SLOW_WRITES_LOG_BYTES &&
      sizeBytes <= HELD_LOG_BYTES_AFTER_MISS_MAX;
  }

  get #copyIndex(): LogIndex | undefined {
    return this.#held?.metadata.index ?? this.#preparedFrom;
  }

  /** Lets go what nobody has needed for a while, and what came too late to be installed. */
  onTick(nowMs: number): void {
    if (!this.#health.maySendState) this.#cancelAll();
    for (const [index, unused] of this.#received) {
      if (index <= this.#stateMachine.applied.index) this.#forget(index, unused);
    }
    if (this.#cut !== undefined && this.#cut.index <= this.#stateMachine.applied.index) {
      this.#remove(this.#cut.path);
      this.#cut = undefined;
    }
    const held = this.#held;
    if (held === undefined || held.receivers.size > 0) return;
    for (const member of held.installers) {
      const match = this.#matchOf(member);
      if (match === undefined) continue;
      if (match < this.#log.marker.index) held.usedMs = nowMs;
      else held.installers.delete(member);
    }
    if (nowMs - held.usedMs < EXPORT_IDLE_MS_MAX) return;
    this.#drop(held);
    this.#hasMissed = false;
  }

  /** A large state takes minutes, and turns out to be wrong meanwhile: whoever got all of it would go on with it (V2). */
  #cancelAll(): void {
    for (const to of [...this.#held?.receivers ?? []]) this.#carrier.cancelSnapshot(to);
  }

  /** A snapshot is about to come in: what there is of one is the transfer's. */
  onOffered(): void {
    this.#cut = undefined;
  }

  /** The transfer of a snapshot was cut, and its beginning is at `path`: of no use once the log was quicker. */
  onCut(index: LogIndex, path: string): void {
    this.#cut = { index, path };
  }

  /**
   * A snapshot's content is here, whole and durable, at `path`; its message follows. An older one may still
   * wait to be staged, for apply to come to rest.
   */
  onReceived(index: LogIndex, path: string): void {
    const same = this.#received.get(index);
    if (same !== undefined && same !== path) this.#forget(index, same);
    this.#received.set(index, path);
    for (const [older, unused] of this.#received) {
      if (this.#received.size <= RECEIVED_SNAPSHOTS_MAX) return;
      this.#forget(older, unused);
    }
  }

  /**
   * Sends this node's state at or past `indexMin` to a member whose own is wrong (rule V2), beside the engine, which
   * ignores what is in its log already. @returns false while the copy is being made: ask again.
   * @throws {OperatingError} `conflict` when this state is not to be sent.
   */
  maybeSendState(
    { from, to, term, indexMin }: StateWish,
  ): boolean {
    if (!this.#health.maySendState) {
      throw new OperatingError("conflict", "Cannot send this state: it may be wrong itself");
    }
    const snapshot = this.snapshotToSend(indexMin);
    const held = this.#held;
    if (snapshot === undefined || held === undefined) return false;
    // Another transfer would end the one that is under way.
    if (held.receivers.has(to)) return true;
    held.receivers.add(to);
    this.#carrier.sendSnapshot({ kind: "snapshot", from, to, term, snapshot }, held.file);
    return true;
  }

  /** The newest state past `index` that arrived whole and is not staged. */
  receivedState(index: LogIndex): LogIndex | undefined {
    const newer = [...this.#received.keys()].filter((each) => each > index);
    return newer.sort((left, right) => right - left)[0];
  }

  /** Stages what `receivedState` named; undefined when it is gone by now. */
  async stageReceived(index: LogIndex): Promise<LogMarker | undefined> {
    return this.#received.has(index) ? await this.#stage(index) : undefined;
  }

  async stage(snapshot: SnapshotMetadata): Promise<LogMarker> {
    const staged = await this.#stage(snapshot.index);
    assert(staged.term === snapshot.term, "Peers.stage: the content is of another term");
    return staged;
  }

  async #stage(wanted: LogIndex): Promise<LogMarker> {
    const path = this.#received.get(wanted);
    assert(path !== undefined, "Peers.stage: no content");
    this.#received.delete(wanted);
    const staged = await this.#stateMachine.stageFile(path);
    assert(staged.index === wanted, "Peers.stage: the content is of another entry");
    const { index, term, entryChain, configuration, generation } = staged;
    return { index, term, entryChain, configuration, generation };
  }

  async activate(marker: LogMarker): Promise<void> {
    await this.#stateMachine.activateGeneration(marker.generation);
    await this.#stateMachine.releaseGenerations(marker.generation);
  }

  /**
   * The log must go on where the copy ends, or whoever gets it is no further. And it must be of this state, not of
   * one that another has replaced since: that may have been wrong.
   */
  #canFollow({ metadata }: Held, indexMin: LogIndex): boolean {
    return metadata.index >= Math.max(indexMin, this.#health.mark.cleanIndex) &&
      this.#log.firstIndex <= metadata.index + 1;
  }

  async #prepare(): Promise<void> {
    if (this.#held !== undefined) {
      if (this.#held.receivers.size > 0) return;
      this.#drop(this.#held);
    }
    try {
      const file = await this.#stateMachine.exportState();
      const configuration = decodeConfiguration(file.configuration);
      assert(configuration !== undefined, "Peers: a state without configuration");
      const { index, term } = file;
      this.#held = {
        file,
        metadata: { index: logIndex(index), term, configuration },
        receivers: new Set(),
        installers: new Set(),
        usedMs: this.#clock.monotonicMs(),
      };
      this.#isNoCopyTold = false;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (!this.#isNoCopyTold) this.#onNoCopy?.(error.message);
      this.#isNoCopyTold = true;
      // No room for a copy now.
      this.#notBeforeMs = this.#clock.monotonicMs() + EXPORT_RETRY_MS;
    }
  }

  #drop(held: Held): void {
    this.#held = undefined;
    this.#remove(held.file.path);
  }

  #forget(index: LogIndex, path: string): void {
    this.#received.delete(index);
    this.#remove(path);
  }

  #remove(path: string): void {
    runInBackground(this.#stateMachine.dropExport(path), this.#onFatal);
  }
}
