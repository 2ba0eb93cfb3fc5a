/** Describes how far a node has come that is catching up, for its log, `dust status` and the console. */
import { sizeText } from "../../../base/messages/size_text.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";

/** Every start and every election leaves a node behind for a moment. */
const QUIET_MS = 2_000;
const LOG_INTERVAL_MS = 10_000;

/** A transfer that has brought nothing for this long has ended. */
const TRANSFER_SILENCE_MS = 30_000;

export interface CatchUpProgressOptions {
  readonly status: Pick<NodeStatus, "isReady" | "leaderId" | "appliedIndex" | "commitIndex">;
  readonly onProgress: (text: string) => void;
}

export interface SnapshotArrival {
  readonly index: number;
  readonly receivedBytes: number;
  readonly sizeBytes: number;
}

export class CatchUpProgress implements NodeObserver {
  readonly #options: CatchUpProgressOptions;
  #snapshot: SnapshotArrival & { readonly atMs: number } | undefined;
  #nowMs = 0;
  #behindSinceMs: number | undefined;
  #loggedMs = -Infinity;

  constructor(options: CatchUpProgressOptions) {
    this.#options = options;
  }

  /** Undefined unless the node has been catching up for a while. */
  get text(): string | undefined {
    return this.#nowMs - (this.#behindSinceMs ?? Infinity) >= QUIET_MS ? this.#step() : undefined;
  }

  onSnapshotBytes(arrival: SnapshotArrival): void {
    this.#snapshot = { ...arrival, atMs: this.#nowMs };
  }

  onTick(nowMs: number): void {
    this.#nowMs = nowMs;
    this.#behindSinceMs = this.#step() === undefined ? undefined : this.#behindSinceMs ?? nowMs;
    const { text } = this;
    if (text === undefined || nowMs - this.#loggedMs < LOG_INTERVAL_MS) return;
    this.#loggedMs = nowMs;
    this.#options.onProgress(text);
  }

  #step(): string | undefined {
    const { isReady, leaderId, appliedIndex, commitIndex } = this.#options.status;
    if (this.#snapshot !== undefined && this.#snapshot.index > appliedIndex) {
      const { receivedBytes, sizeBytes, atMs } = this.#snapshot;
      if (receivedBytes === sizeBytes) return `installing a snapshot of ${sizeText(sizeBytes)}`;
      if (this.#nowMs - atMs < TRANSFER_SILENCE_MS) {
        return `received ${sizeText(receivedBytes)} of a snapshot of ${sizeText(sizeBytes)}`;
      }
    }
    if (isReady) return undefined;
    if (appliedIndex < commitIndex) return `applied entry ${appliedIndex} of ${commitIndex}`;
    return leaderId === NO_NODE ? undefined : "waiting for the leader's entries or snapshot";
  }
}
