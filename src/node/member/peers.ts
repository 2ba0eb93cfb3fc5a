/**
 * Implements `PeersPort`: sends messages to the network, and a file with each snapshot message.
 *
 * An outgoing snapshot is one exported copy of the database. It is made when the Raft core first
 * asks, shared by all receivers, and deleted some time after the last one has it (snapshot
 * transfer, N3). Received snapshots are staged and activated here (atomic snapshot install, S2).
 *
 * Invariant: from the start of an export until its receivers have caught up, the log keeps the
 * entries that follow it, up to HELD_LOG_BYTES_MAX. If the log outruns a receiver anyway, more is
 * kept for the next export, and writes are throttled.
 */
import { assert } from "../../base/errors/assert.ts";
import { runInBackground } from "../../base/async/background.ts";
import { OperatingError } from "../../base/errors/errors.ts";
import { type LogIndex, logIndex, type NodeId, type Term } from "../../base/names/ids.ts";
import type { Clock } from "../../base/os/clock.ts";
import { decodeConfiguration } from "../../raft/membership/configuration.ts";
import type { Message, SnapshotMessage } from "../../raft/message.ts";
import type { SnapshotMetadata } from "../../raft/types.ts";
import type { ReplicaHealth } from "./health/replica_health.ts";
import type { LogPort, SnapshotPoint } from "../ports/log.ts";
import type { CoreView, PeersPort, ProgressReport } from "../ports/peers.ts";
import type { SnapshotPort, StateExport } from "../ports/snapshots.ts";

/** How much log is retained for a member that is receiving a snapshot (N3). */
export const HELD_LOG_BYTES_MAX = 512 * 1024 * 1024;

/**
 * The same limit after the log has outrun a receiver. It stays bounded so that a member that never
 * finishes cannot fill the other members' disks.
 */
const HELD_LOG_BYTES_AFTER_MISS_MAX = 8 * HELD_LOG_BYTES_MAX;

/** Above this log size, writes are throttled for a receiver that the log has outrun before. */
const SLOW_WRITES_LOG_BYTES = 4 * HELD_LOG_BYTES_MAX;

/** The maximum number of received, uninstalled snapshots. Each is as large as the database. */
const RECEIVED_SNAPSHOTS_MAX = 3;

/** How long an unused export is kept, together with the log that follows it. */
export const EXPORT_IDLE_MS_MAX = 15_000;

/** A database that takes this long to copy, about 100 MB, goes to a new member as a snapshot. */
const LARGE_COPY_MS = 3_000;

/** The delay before retrying an export that failed for lack of space. */
export const EXPORT_RETRY_MS = 1_000;

/** Sends messages and files. An adapter implements it on top of the transport. */
export interface PeerTransport extends Pick<PeersPort, "sendReport" | "isConnected"> {
  /** The queue is bounded, and delivery is not guaranteed. */
  send(message: Message): void;
  /** Sends the message with a file's content. The file exists until `endSnapshot` is called. */
  sendSnapshot(message: SnapshotMessage, file: StateExport): void;
  /** Cancels the transfer to `to`, which is then reported as failed. */
  cancelSnapshot(to: NodeId): void;
}

/** A request to send this node's database, at or past `indexMin`, to a member. */
export interface SnapshotSendRequest {
  readonly from: NodeId;
  readonly to: NodeId;
  readonly term: Term;
  readonly indexMin: LogIndex;
}

export type SnapshotFiles = Pick<
  SnapshotPort,
  "applied" | "exportState" | "dropExport" | "stageFile" | "costs" | "named"
>;

interface HeldExport {
  readonly file: StateExport;
  readonly metadata: SnapshotMetadata;
  /** Members to which the file is being sent. */
  readonly receivers: Set<NodeId>;
  /**
   * Members that have received the file. They need the log that follows it after installing it,
   * which takes minutes for a large database.
   */
  readonly installers: Set<NodeId>;
  /** The receiver of each complete transfer. */
  readonly deliveries: NodeId[];
  usedMs: number;
}

export interface PeersOptions {
  readonly carrier: PeerTransport;
  readonly stateMachine: SnapshotFiles;
  readonly log: LogPort;
  readonly clock: Clock;
  /** Says whether the database may be sent (quarantine, V2). */
  readonly health: ReplicaHealth;
  /**
   * An export failed, for example for lack of space, so members that need a snapshot stay behind.
   * Not called again until an export has succeeded.
   */
  readonly onExportFailed: (reason: string) => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class Peers implements PeersPort {
  /** @see SnapshotOutcome.keepsOwnFiles, of the snapshot that was staged last. */
  keptOwnFiles = false;
  readonly #options: PeersOptions;
  readonly #stateMachine: SnapshotFiles;
  readonly #log: LogPort;
  /** Whether an export failure was reported since the last successful export. */
  #isExportFailureReported = false;
  #held: HeldExport | undefined;
  /** During an export: the applied index at its start. The export's index is at least that. */
  #preparedFrom: LogIndex | undefined;
  #notBeforeMs = 0;
  /** Members that were sent the current export, with whatever outcome. */
  readonly #offered = new Set<NodeId>();
  /** An export was useless because the entries that follow it had been compacted. */
  #hasOutrunReceiver = false;
  /** Paths of complete, not yet staged snapshots, by index. */
  readonly #received = new Map<LogIndex, string>();
  /** The partial file of an interrupted transfer, kept so that the next attempt can resume. */
  #partial: { readonly index: LogIndex; readonly path: string } | undefined;

  constructor(options: PeersOptions) {
    this.#options = options;
    this.#stateMachine = options.stateMachine;
    this.#log = options.log;
  }

  send(message: Message): void {
    this.#options.carrier.send(message);
  }

  maybeSendSnapshot(message: SnapshotMessage): boolean {
    const held = this.#held;
    if (held === undefined || held.metadata.index !== message.snapshot.index) return false;
    held.receivers.add(message.to);
    this.#offered.add(message.to);
    this.#options.carrier.sendSnapshot(message, held.file);
    return true;
  }

  sendReport(to: NodeId, report: ProgressReport): void {
    const isSending = this.#held !== undefined && this.#held.receivers.size > 0;
    this.#options.carrier.sendReport(to, isSending ? { ...report, sentMs: 0 } : report);
  }

  isConnected(member: NodeId): boolean {
    return this.#options.carrier.isConnected(member);
  }

  endSnapshot(to: NodeId, { wasAccepted }: { readonly wasAccepted: boolean }): void {
    if (this.#held === undefined) return;
    if (this.#held.receivers.delete(to) && wasAccepted) {
      this.#held.installers.add(to);
      this.#held.deliveries.push(to);
    }
    this.#held.usedMs = this.#options.clock.monotonicMs();
  }

  snapshotToSend(indexMin: LogIndex): SnapshotMetadata | undefined {
    if (!this.#options.health.maySendSnapshot) return undefined;
    const held = this.#held;
    if (held !== undefined && this.#isUsable(held, indexMin)) {
      held.usedMs = this.#options.clock.monotonicMs();
      return held.metadata;
    }
    // A member that accepts no snapshot, for example on a full disk, gains nothing from more log,
    // and must not slow down writes.
    const isTaken = held !== undefined && held.receivers.size + held.installers.size > 0;
    if (isTaken && this.#log.firstIndex > held.metadata.index + 1) this.#hasOutrunReceiver = true;
    // An export taken now would be too old.
    const { index: appliedIndex } = this.#stateMachine.applied;
    if (appliedIndex < indexMin) return undefined;
    if (
      this.#preparedFrom === undefined && this.#options.clock.monotonicMs() >= this.#notBeforeMs
    ) {
      this.#preparedFrom = appliedIndex;
      const prepared = this.#prepare().finally(() => {
        this.#preparedFrom = undefined;
      });
      runInBackground(prepared, this.#options.onFatal);
    }
    return undefined;
  }

  /** The log is the fallback whenever a snapshot cannot be made, or has been tried. */
  prefersSnapshot(member: NodeId, index: LogIndex): boolean {
    const { health, clock, stateMachine: { costs } } = this.#options;
    const hasFailed = this.#isExportFailureReported &&
      clock.monotonicMs() < this.#notBeforeMs + EXPORT_IDLE_MS_MAX;
    if (costs === undefined || !health.maySendSnapshot || hasFailed) return false;
    if (this.#offered.has(member) || index >= (this.#exportIndex ?? Infinity)) return false;
    // Their size is unknown. A new member could not apply the entries of their loads.
    if (this.#stateMachine.named?.hasCatalog === true) return index <= 1;
    // After a restart the cost of old entries is unknown, but all of them cost more than a copy.
    return costs.replayMs(index) > costs.copyMs || (index <= 1 && costs.copyMs >= LARGE_COPY_MS);
  }

  /** Entries after this index must be retained; undefined if no member needs them. */
  get heldIndex(): LogIndex | undefined {
    const { mustRetainLog, awaitsCopy } = this.#options.health;
    if ((mustRetainLog || awaitsCopy) && this.#log.sizeBytes <= HELD_LOG_BYTES_MAX) {
      return logIndex(0);
    }
    const sizeBytesMax = this.#hasOutrunReceiver
      ? HELD_LOG_BYTES_AFTER_MISS_MAX
      : HELD_LOG_BYTES_MAX;
    return this.#log.sizeBytes > sizeBytesMax ? undefined : this.#exportIndex;
  }

  /** Whether a receiver can catch up only if writes are throttled. */
  get slowsWrites(): boolean {
    const { sizeBytes } = this.#log;
    return this.#hasOutrunReceiver && this.#exportIndex !== undefined &&
      sizeBytes > SLOW_WRITES_LOG_BYTES &&
      sizeBytes <= HELD_LOG_BYTES_AFTER_MISS_MAX;
  }

  get #exportIndex(): LogIndex | undefined {
    return this.#held?.metadata.index ?? this.#preparedFrom;
  }

  /** Deletes an idle export, and received snapshots that the applied index has passed. */
  onTick(nowMs: number, core: CoreView): void {
    if (!this.#options.health.maySendSnapshot) this.#cancelAll();
    const neededIndex = this.#stateMachine.applied.index + (core.awaitsSnapshot ? 0 : 1);
    for (const [index, unused] of this.#received) {
      if (index < neededIndex) this.#forget(index, unused);
    }
    if (this.#partial !== undefined && this.#partial.index <= this.#stateMachine.applied.index) {
      this.#remove(this.#partial.path);
      this.#partial = undefined;
    }
    const held = this.#held;
    if (held === undefined || held.receivers.size > 0) return;
    for (const { id, isActive, match } of core.progress()) {
      if (!isActive || !held.installers.has(id)) continue;
      if (match < this.#log.snapshotPoint.index) held.usedMs = nowMs;
      else held.installers.delete(id);
    }
    if (nowMs - held.usedMs < EXPORT_IDLE_MS_MAX) return;
    this.#drop(held);
    this.#hasOutrunReceiver = false;
  }

  /**
   * Sending a large database takes minutes, during which it may be found to have diverged
   * (quarantine, V2). A member that received all of it would adopt the bad data.
   */
  #cancelAll(): void {
    for (const to of [...this.#held?.receivers ?? []]) this.#options.carrier.cancelSnapshot(to);
  }

  /** A named database whose last entry is at most this need not be received (D10). */
  get trustedIndex(): number {
    return this.#options.health.mayKeepFiles ? this.#stateMachine.applied.index : 0;
  }

  acceptOffer(index: LogIndex): boolean {
    if (index <= this.#stateMachine.applied.index) return false;
    this.#partial = undefined;
    return true;
  }

  /**
   * An incoming transfer was interrupted, leaving a partial file at `path`. The file is deleted if
   * this node catches up from the log first.
   */
  onInterrupted(index: LogIndex, path: string): void {
    this.#partial = { index, path };
  }

  /**
   * A complete, durable snapshot is at `path`; its Raft message follows. An older snapshot may
   * still be waiting for apply to drain before it is staged.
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
   * Sends this node's database, at or past `indexMin`, to re-seed a quarantined member (V2). This
   * bypasses the Raft core, which ignores a snapshot that its log already covers.
   * @returns false while the export is being made; call again later.
   * @throws {OperatingError} `conflict` if this node's database must not be sent.
   */
  maybeSendState(
    { from, to, term, indexMin }: SnapshotSendRequest,
  ): boolean {
    if (!this.#options.health.maySendSnapshot) {
      throw new OperatingError(
        "conflict",
        "Cannot send a snapshot: this node is quarantined, or its database may have diverged",
      );
    }
    const snapshot = this.snapshotToSend(indexMin);
    if (snapshot === undefined) return false;
    // A second transfer would cancel the one in progress.
    if (this.#held?.receivers.has(to) === true) return true;
    return this.maybeSendSnapshot({ kind: "snapshot", from, to, term, snapshot });
  }

  /** The index of the newest complete, not yet staged snapshot past `index`. */
  receivedState(index: LogIndex): LogIndex | undefined {
    const newer = [...this.#received.keys()].filter((each) => each > index);
    return newer.sort((left, right) => right - left)[0];
  }

  /** Stages the snapshot that `receivedState` returned; undefined if it was deleted meanwhile. */
  async stageReceived(index: LogIndex): Promise<SnapshotPoint | undefined> {
    return this.#received.has(index) ? await this.#stage(index) : undefined;
  }

  async stage(snapshot: SnapshotMetadata): Promise<SnapshotPoint> {
    const staged = await this.#stage(snapshot.index);
    assert(staged.term === snapshot.term, "Peers.stage: the snapshot has another term");
    return staged;
  }

  async #stage(wanted: LogIndex): Promise<SnapshotPoint> {
    const path = this.#received.get(wanted);
    assert(path !== undefined, "Peers.stage: no content");
    this.#received.delete(wanted);
    await this.#options.health.markCopy(wanted);
    const staged = await this.#stateMachine.stageFile(path, this.#options.health);
    assert(staged.index === wanted, "Peers.stage: the snapshot has another index");
    this.keptOwnFiles = staged.keepsOwnFiles === true;
    return staged;
  }

  /**
   * Whether an export is usable. The log must continue where it ends, or the receiver cannot catch
   * up. It must also postdate the last re-seed, because the replaced database may have been wrong.
   * If a member has needed it twice, the disk may have damaged it.
   */
  #isUsable({ metadata, deliveries }: HeldExport, indexMin: LogIndex): boolean {
    if (new Set(deliveries).size < deliveries.length) return false;
    return metadata.index >= Math.max(indexMin, this.#options.health.record.cleanIndex) &&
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
      assert(configuration !== undefined, "Peers: the export has no configuration");
      const { index, term } = file;
      this.#held = {
        file,
        metadata: { index: logIndex(index), term, configuration },
        receivers: new Set(),
        installers: new Set(),
        deliveries: [],
        usedMs: this.#options.clock.monotonicMs(),
      };
      this.#isExportFailureReported = false;
    } catch (error) {
      if (!(error instanceof OperatingError)) throw error;
      if (!this.#isExportFailureReported) this.#options.onExportFailed(error.message);
      this.#isExportFailureReported = true;
      // There is no space for an export now.
      this.#notBeforeMs = this.#options.clock.monotonicMs() + EXPORT_RETRY_MS;
    }
  }

  #drop(held: HeldExport): void {
    this.#held = undefined;
    this.#offered.clear();
    this.#remove(held.file.path);
  }

  #forget(index: LogIndex, path: string): void {
    this.#received.delete(index);
    this.#remove(path);
  }

  #remove(path: string): void {
    runInBackground(this.#stateMachine.dropExport(path), this.#options.onFatal);
  }
}
