/**
 * Manages snapshot transfers in both directions: at most one to each member, each on a dedicated
 * connection, and one inbound transfer at a time. snapshot_sender.ts and snapshot_receiver.ts
 * perform the transfers.
 *
 * An offer from a newer term, or a retry by the same sender, aborts the inbound transfer. That
 * offer is itself refused as busy and accepted on its next attempt, because the aborted transfer
 * may still be writing.
 */
import { assert } from "../../base/errors/assert.ts";
import { runInBackground } from "../../base/async/background.ts";
import type { NodeId } from "../../base/names/ids.ts";
import type { Clock, Timer } from "../../base/os/clock.ts";
import type { FileSystem } from "../../base/os/files/file_system.ts";
import type { SnapshotMessage } from "../../raft/message.ts";
import type { ByteStream, DialedStream, StreamEvents } from "../grpc/byte_stream.ts";
import type { Hello } from "../generated/dust.ts";
import { makeHello, refusalOf } from "../handshake.ts";
import type { Admission } from "../raft_stream/inbound_stream.ts";
import { REDIAL_MS_MAX, REDIAL_MS_MIN, SNAPSHOT_STREAMS_MAX } from "../limits.ts";
import type { LocalIdentity, Peer } from "../peer_identity.ts";
import type { PeerServices, SnapshotOffer } from "../peer_services.ts";
import { SnapshotReceiver } from "./snapshot_receiver.ts";
import { checksumOf, SnapshotSender } from "./snapshot_sender.ts";

/** The file that is sent with a snapshot message. */
export interface SnapshotContent extends Pick<SnapshotOffer, "skipPoints"> {
  /** The file must remain unchanged until `onSnapshotReport`. */
  readonly path: string;
  readonly sizeBytes: number;
  /**
   * The entry chain at the snapshot's index, in hex (hash chains, S3). Sent as the offer's note.
   */
  readonly entryChain: string;
}

export interface SnapshotTrafficOptions {
  readonly clock: Clock;
  readonly fileSystem: FileSystem;
  readonly services: PeerServices;
  readonly identity: () => LocalIdentity;
  /** Looks up a member or guest; undefined for any other id. */
  readonly peerOf: (id: NodeId) => Peer | undefined;
  /** Admits a sender by the same checks as for a Raft stream, or returns why not. */
  readonly admit: (hello: Hello) => Admission;
  readonly dial: (address: string, events: StreamEvents) => DialedStream;
  /** Delivers a snapshot message whose content has been stored. */
  readonly deliver: (message: SnapshotMessage) => void;
}

/** An outbound transfer. */
interface Transfer {
  readonly to: NodeId;
  sender: SnapshotSender | undefined;
  /** Runs while the report of a failure is being delayed. */
  pause: Timer | undefined;
}

const UTF8 = new TextEncoder();

/** All snapshot transfers of one `PeerNetwork`. */
export class SnapshotTraffic {
  readonly #options: SnapshotTrafficOptions;
  readonly #sending = new Map<NodeId, Transfer>();
  /**
   * Backoff before the next failure is reported, in milliseconds. Without it, the Raft core would
   * offer the snapshot again on every heartbeat.
   */
  readonly #pausesMs = new Map<NodeId, number>();
  readonly #receivers = new Set<SnapshotReceiver>();
  /** The admitted inbound transfer. */
  #receiving: SnapshotReceiver | undefined;
  /**
   * A file is sent repeatedly and to many members, so its checksum is cached per content object.
   */
  readonly #checksums = new WeakMap<SnapshotContent, Promise<number>>();
  #isClosed = false;
  readonly #allEnded = Promise.withResolvers<void>();

  constructor(options: SnapshotTrafficOptions) {
    this.#options = options;
  }

  /** Implements `PeerNetwork.sendSnapshot`. */
  send(message: SnapshotMessage, content: SnapshotContent): void {
    const transfer: Transfer = { to: message.to, sender: undefined, pause: undefined };
    this.#drop(message.to, "Replaced by another snapshot");
    this.#sending.set(message.to, transfer);
    const { onBug } = this.#options.services;
    runInBackground(this.#begin(transfer, { message, content }), onBug);
  }

  /** Accepts a snapshot stream from another node. */
  accept(stream: ByteStream): StreamEvents {
    if (this.#receivers.size >= SNAPSHOT_STREAMS_MAX) {
      queueMicrotask(() => stream.close({ kind: "busy", text: "Too many concurrent snapshots" }));
      return { onBytes: () => undefined, onHalfClose: () => undefined, onEnd: () => undefined };
    }
    const { clock, services, deliver } = this.#options;
    const receiver: SnapshotReceiver = new SnapshotReceiver(stream, {
      clock,
      admit: (hello, message) => this.#admit(receiver, { hello, message }),
      receiveSnapshot: (offer) => services.receiveSnapshot(offer),
      deliver,
      onRefused: ({ from }, reason) => services.onSnapshotRefused(from, reason),
      onEnd: (ended) => {
        this.#receivers.delete(ended);
        if (this.#receiving === ended) this.#receiving = undefined;
        if (this.#receivers.size === 0 && this.#isClosed) this.#allEnded.resolve();
      },
      onBug: services.onBug,
    });
    this.#receivers.add(receiver);
    return receiver.events;
  }

  /** Cancels the transfer to a member that no longer needs it, and reports it as failed. */
  cancel(id: NodeId, text: string): void {
    this.#pausesMs.delete(id);
    if (!this.#sending.has(id)) return;
    this.#drop(id, text);
    const { services } = this.#options;
    // Deferred, so that the report does not reenter the Raft core.
    queueMicrotask(() => services.onSnapshotReport(id, "failed", { wasAccepted: false }));
  }

  /** Cancels the transfer to a member without reporting it. */
  #drop(id: NodeId, text: string): void {
    const transfer = this.#sending.get(id);
    this.#sending.delete(id);
    transfer?.sender?.cancel(text);
    transfer?.pause?.cancel();
  }

  /** Ends all transfers. Resolves once every sink has been released. */
  async close(): Promise<void> {
    this.#isClosed = true;
    for (const id of [...this.#sending.keys()]) this.#drop(id, "Closing");
    for (const receiver of [...this.#receivers]) receiver.close("closed", "Closing");
    if (this.#receivers.size > 0) await this.#allEnded.promise;
  }

  async #begin(
    transfer: Transfer,
    { message, content }: { readonly message: SnapshotMessage; readonly content: SnapshotContent },
  ): Promise<void> {
    const { clock, identity, peerOf, dial, services } = this.#options;
    const checksum = await this.#checksumOf(content);
    if (this.#sending.get(transfer.to) !== transfer) return;
    const peer = peerOf(transfer.to);
    if (peer === undefined) {
      this.#end(transfer, "failed");
      return;
    }
    const { sizeBytes, entryChain, skipPoints } = content;
    transfer.sender = new SnapshotSender({
      clock,
      offer: { message, sizeBytes, checksum, note: UTF8.encode(entryChain), skipPoints },
      file: this.#options.fileSystem.openSync(content.path, "read"),
      dial: (events) => dial(peer.address, events),
      hello: () => makeHello(identity(), { to: peer }),
      checkHello: (hello) => refusalOf(hello, { local: identity(), expected: peer }),
      onEnd: (outcome) => this.#end(transfer, outcome),
      onBug: services.onBug,
    });
  }

  #end(transfer: Transfer, outcome: "finished" | "failed"): void {
    const { to } = transfer;
    if (this.#sending.get(to) !== transfer) return;
    const { clock, services } = this.#options;
    const report = (): void => {
      this.#sending.delete(to);
      services.onSnapshotReport(to, outcome, {
        wasAccepted: transfer.sender?.wasAccepted === true,
      });
    };
    const pauseMs = this.#pausesMs.get(to);
    if (outcome === "finished") this.#pausesMs.delete(to);
    else this.#pausesMs.set(to, Math.min(REDIAL_MS_MAX, 2 * (pauseMs ?? REDIAL_MS_MIN / 2)));
    if (outcome === "finished" || pauseMs === undefined) report();
    else transfer.pause = clock.startTimer(pauseMs, report);
  }

  #checksumOf(content: SnapshotContent): Promise<number> {
    const known = this.#checksums.get(content);
    if (known !== undefined) return known;
    const compute = async (): Promise<number> => {
      const file = this.#options.fileSystem.openSync(content.path, "read");
      try {
        return await checksumOf(file, content.sizeBytes);
      } finally {
        file.close();
      }
    };
    const computed = compute();
    this.#checksums.set(content, computed);
    return computed;
  }

  #admit(
    receiver: SnapshotReceiver,
    { hello, message }: { readonly hello: Hello; readonly message: SnapshotMessage },
  ): Admission {
    const admission = this.#options.admit(hello);
    if (admission.kind !== "admitted") return admission;
    if (message.from !== hello.nodeId || message.to !== admission.answer.nodeId) {
      return { kind: "refused", text: "Snapshot sender or recipient does not match the handshake" };
    }
    const current = this.#receiving;
    if (current !== undefined) {
      assert(current.message !== undefined, "SnapshotTraffic: admitted without an offer");
      const { from, term } = current.message;
      const isNewer = message.from === from || message.term > term;
      if (isNewer) current.close("busy", "Superseded by another snapshot");
      return { kind: "busy", text: "Another snapshot is being received" };
    }
    this.#receiving = receiver;
    return admission;
  }
}
