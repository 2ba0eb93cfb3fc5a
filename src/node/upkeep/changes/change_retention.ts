/**
 * With `--changes-retention`, the leader turns on the recording of change events before it accepts
 * its first write, and tells all replicas from time to time which events are too old.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { NodeStatus } from "../../member/status/node_status.ts";
import type { MemberWrites } from "../../member/write/member_writes.ts";

/** Events outlive the retention by this share of it, within these bounds. */
const PERIOD = { share: 0.1, msMin: 1_000, msMax: 5 * 60_000 } as const;

/** After this many entries a command is due at once, so that none has much to delete. */
const ENTRIES_MAX = 20_000;

const RETRY_MS = 1_000;

export interface ChangeRetentionOptions {
  readonly status: Pick<NodeStatus, "isLeader" | "appliedIndex" | "clock">;
  readonly writes: Pick<MemberWrites, "timeMs" | "writeCommand">;
  readonly retentionMs: number;
  /** The replicated time (T1) of the last applied write. */
  readonly lastWriteMs: () => number;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class ChangeRetention implements NodeObserver {
  readonly #options: ChangeRetentionOptions;
  /** The last command that this leader has written; undefined if it has written none. */
  #last: { readonly atMs: number; readonly index: number; readonly sinceMs: number } | undefined;
  #retryMs = 0;

  constructor(options: ChangeRetentionOptions) {
    this.#options = options;
  }

  onRoleChanged(): void {
    this.#last = undefined;
    this.onTick(this.#options.status.clock.monotonicMs());
  }

  onTick(nowMs: number): void {
    const { status, writes, retentionMs, onFatal } = this.#options;
    if (!status.isLeader || nowMs < this.#retryMs || !this.#isDue(nowMs)) return;
    const sinceMs = Math.max(0, Math.floor(writes.timeMs - retentionMs));
    this.#retryMs = Infinity;
    const written = writes.writeCommand({ kind: "retain_changes", sinceMs }).then(() => {
      this.#last = { atMs: nowMs, index: status.appliedIndex, sinceMs };
      this.#retryMs = 0;
    });
    runInBackground(written, (error) => {
      if (!(error instanceof OperatingError)) return onFatal(error);
      this.#retryMs = nowMs + RETRY_MS;
    });
  }

  #isDue(nowMs: number): boolean {
    const { status, retentionMs, lastWriteMs } = this.#options;
    if (this.#last === undefined) return true;
    const { atMs, index, sinceMs } = this.#last;
    const periodMs = Math.min(Math.max(retentionMs * PERIOD.share, PERIOD.msMin), PERIOD.msMax);
    // An idle cluster without events writes nothing.
    const hasWork = status.appliedIndex > index || lastWriteMs() >= sinceMs;
    return status.appliedIndex - index >= ENTRIES_MAX || (hasWork && nowMs - atMs >= periodMs);
  }
}
