/**
 * The simulated network. Each pair of nodes has two streams (N1), ordered unless the run enables
 * reordering. Messages are lost, duplicated and delayed; links are cut in one or both directions.
 * A cut may hold messages back, as TCP does, so that they arrive seconds after it has healed and
 * may outlive their term. A snapshot is first offered; its content follows if the receiver wants
 * it, and the outcome is reported to the sender.
 */
import type { SkipPoint } from "../../../src/node/ports/snapshots.ts";
import type { NodeId } from "../../../src/base/names/ids.ts";
import type { Message, SnapshotMessage } from "../../../src/raft/message.ts";
import type { Chance } from "./chance.ts";
import type { Sickness } from "./machine.ts";
import type { SwarmOptions } from "./swarm_options.ts";
import type { Timeline } from "./timeline.ts";
import type { Trace } from "./trace.ts";

/** A message and its attachment. */
export interface Parcel {
  readonly message: Message;
  /** A snapshot's content. */
  readonly content: Uint8Array | undefined;
  readonly skipPoints?: readonly SkipPoint[] | undefined;
}

/** Callbacks through which the network reaches the nodes. */
export interface NetworkEnds {
  sicknessOf(id: NodeId): Sickness | undefined;
  /** @returns whether a process wants the snapshot's content. */
  offer(message: SnapshotMessage): boolean;
  /** @returns whether a process received it. */
  deliver(parcel: Parcel): boolean;
  /** Reports the outcome of a snapshot to its sender. */
  report(parcel: Parcel, outcome: "installed" | "failed"): void;
}

/** How long a sender waits before it considers a snapshot lost. */
const SNAPSHOT_TIMEOUT_MS = 2000;

/** How long after a cut has healed TCP may wait before it sends again. */
export const RETRANSMIT_MS_MAX = 4000;
const RETRANSMIT_MS_MIN = 200;

/** One way, halfway around the world. */
const DISTANCE_MS = 150;

export class SimNetwork {
  readonly #options: SwarmOptions;
  readonly #timeline: Timeline;
  readonly #chance: Chance;
  readonly #trace: Trace;
  readonly #ends: NetworkEnds;
  readonly #cut = new Map<number, number>();
  /** Per stream: when the last message on it arrives. */
  readonly #lastUs = new Map<number, number>();
  /** Per cut link that holds messages back: those messages, in order. */
  readonly #held = new Map<number, Parcel[]>();
  /** Per stream: when it delivers again after a cut. */
  readonly #resumesUs = new Map<number, number>();
  /** Per link: stands for the pings that have passed on its bulk stream. */
  readonly #bulkBytes = new Map<number, number>();
  isPerfect = false;
  deliveredLate = 0;
  delivered = 0;
  lost = 0;
  doubled = 0;
  /** Entries in all appends that were sent. */
  entriesSent = 0;

  constructor(options: {
    readonly options: SwarmOptions;
    readonly timeline: Timeline;
    readonly chance: Chance;
    readonly trace: Trace;
    readonly ends: NetworkEnds;
  }) {
    this.#options = options.options;
    this.#timeline = options.timeline;
    this.#chance = options.chance;
    this.#trace = options.trace;
    this.#ends = options.ends;
  }

  /** Cuts one direction. Cuts are counted, and each is healed separately. */
  cut(from: NodeId, to: NodeId, { holds } = { holds: false }): void {
    const link = linkOf(from, to);
    if (holds && !this.#held.has(link)) this.#held.set(link, []);
    this.#cut.set(link, (this.#cut.get(link) ?? 0) + 1);
  }

  /** Heals one cut. */
  heal(from: NodeId, to: NodeId): void {
    const link = linkOf(from, to);
    const count = (this.#cut.get(link) ?? 0) - 1;
    if (count > 0) this.#cut.set(link, count);
    else this.#open(link);
  }

  /** Heals all cuts. */
  healAll(): void {
    for (const link of [...this.#cut.keys()]) this.#open(link);
  }

  /**
   * Each stream's connection was reset meanwhile, or goes on after a while, or was replaced and
   * still delivers what it had.
   */
  #open(link: number): void {
    const held = this.#held.get(link);
    this.#cut.delete(link);
    this.#held.delete(link);
    if (held === undefined) return;
    for (const stream of [link * 2, link * 2 + 1]) {
      const fate = this.#chance.pick(["reset", "resumed", "resumed", "replaced"] as const);
      if (fate === "reset") continue;
      const dueUs = this.#timeline.nowUs + this.#chance.within(1, RETRANSMIT_MS_MAX) * 1000;
      if (fate === "resumed") this.#resumesUs.set(stream, dueUs);
      for (const parcel of held.filter(({ message }) => streamOf(message) === stream)) {
        this.deliveredLate += 1;
        this.#timeline.atUs(dueUs, () => this.#arrive(parcel));
      }
    }
  }

  /** Whether messages pass. */
  isOpen(from: NodeId, to: NodeId): boolean {
    return !this.#cut.has(linkOf(from, to));
  }

  send(parcel: Parcel): void {
    const { message } = parcel;
    if (message.kind === "append") this.entriesSent += message.entries.length;
    const held = this.#held.get(linkOf(message.from, message.to));
    if (held !== undefined && message.kind !== "snapshot") return void held.push(parcel);
    const isLost = !this.isPerfect && this.#chance.happens(this.#options.loss);
    const isTooLarge = streamOf(message) % 2 === 1 && this.#suffers(message, "network_stalled");
    if (isLost || isTooLarge || !this.isOpen(message.from, message.to)) {
      this.lost += 1;
      this.#reportLater(parcel);
      return;
    }
    this.#carry(parcel);
    if (this.isPerfect || !this.#chance.happens(this.#options.doubling)) return;
    this.doubled += 1;
    if (message.kind !== "snapshot") return this.#carry(parcel);
    // Models a sender that timed out and retried.
    this.#timeline.after(this.#chance.within(1, SNAPSHOT_TIMEOUT_MS), () => this.#carry(parcel));
  }

  /** Carries a progress report on the control stream. */
  sendReport(ends: Pick<Message, "from" | "to">, deliver: (bulkBytes: number) => void): void {
    if (!this.isOpen(ends.from, ends.to)) return;
    const link = linkOf(ends.from, ends.to);
    const isStalled = this.#suffers(ends, "network_stalled");
    const bulkBytes = (this.#bulkBytes.get(link) ?? 0) + (isStalled ? 0 : 1);
    this.#bulkBytes.set(link, bulkBytes);
    this.#timeline.atUs(this.#dueUs(ends, link * 2), () => deliver(bulkBytes));
  }

  #suffers({ from, to }: Pick<Message, "from" | "to">, sickness: Sickness): boolean {
    return this.#ends.sicknessOf(from) === sickness || this.#ends.sicknessOf(to) === sickness;
  }

  #dueUs(ends: Pick<Message, "from" | "to">, stream: number): number {
    const { nowUs } = this.#timeline;
    const resumesUs = this.#resumesUs.get(stream) ?? 0;
    // TCP holds the stream until it has sent a lost packet again.
    if (this.#suffers(ends, "network_lossy") && resumesUs <= nowUs && this.#chance.happens(1 / 3)) {
      this.#resumesUs.set(stream, nowUs + RETRANSMIT_MS_MIN * 1000);
    }
    const sentUs = Math.max(nowUs, this.#resumesUs.get(stream) ?? 0);
    const distanceMs = this.#suffers(ends, "distant") ? DISTANCE_MS : 0;
    const dueUs = sentUs + Math.round((this.#delayMs() + distanceMs) * 1000);
    if (this.#options.reorders) return dueUs;
    const inOrderUs = Math.max(dueUs, this.#lastUs.get(stream) ?? 0);
    this.#lastUs.set(stream, inOrderUs);
    return inOrderUs;
  }

  #carry(parcel: Parcel): void {
    const { message } = parcel;
    this.#timeline.atUs(this.#dueUs(message, streamOf(message)), () => {
      if (message.kind !== "snapshot") return this.#arrive(parcel);
      const isWanted = this.isOpen(message.from, message.to) && this.#ends.offer(message);
      if (!isWanted) return this.#reportLater(parcel);
      this.#timeline.after(
        this.isPerfect ? 1 : this.#chance.below(300),
        () => this.#arrive(parcel),
      );
    });
  }

  #delayMs(): number {
    if (this.isPerfect) return 1;
    const [min, max] = this.#options.networkMs;
    const usual = min + this.#chance.below((max - min) * 100 + 1) / 100;
    const isLate = this.#chance.happens(this.#options.late);
    return isLate ? usual * (1 + this.#chance.below(20)) : usual;
  }

  #arrive(parcel: Parcel): void {
    const { from, to, kind } = parcel.message;
    if (!this.isOpen(from, to) || !this.#ends.deliver(parcel)) {
      this.lost += 1;
      this.#reportLater(parcel);
      return;
    }
    this.delivered += 1;
    if (kind === "snapshot") this.#ends.report(parcel, "installed");
  }

  #reportLater(parcel: Parcel): void {
    const { kind, from, to } = parcel.message;
    if (kind !== "snapshot") return;
    this.#trace.note("snapshot_lost", from, [to]);
    this.#timeline.after(SNAPSHOT_TIMEOUT_MS, () => this.#ends.report(parcel, "failed"));
  }
}

function linkOf(from: NodeId, to: NodeId): number {
  return from * 4096 + to;
}

/** The control stream of a link is even, its bulk stream odd. */
function streamOf({ from, to, kind }: Message): number {
  return linkOf(from, to) * 2 + (kind === "append" || kind === "snapshot" ? 1 : 0);
}
