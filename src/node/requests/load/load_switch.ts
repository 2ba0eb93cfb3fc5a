/**
 * A replica's part of a load (S6). Apply stops before the load's entry. This class then applies the
 * entry to the staged file, and switches to the result (loop/log/database_switch.ts). upkeep/healing/healer.ts
 * finds a file that this replica has missed.
 *
 * It also deletes the staged files that no entry can need any more.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { isCode, unlessFailed } from "../../../base/errors/errors.ts";
import type { LogIndex } from "../../../base/names/ids.ts";
import { retainKeys } from "../../../base/collections/retain_keys.ts";
import { DEFAULT_DATABASE } from "../../../command/database_id.ts";
import { parseStagedName } from "../../../command/load_name.ts";
import { NO_NODE } from "../../../raft/types.ts";
import type { AwaitedLoad } from "../../loop/apply/apply_queue.ts";
import { switchDatabase, type SwitchPort } from "../../loop/log/database_switch.ts";
import type { Node, NodeObserver } from "../../member/node.ts";
import type { LogPort } from "../../ports/log.ts";
import type { SnapshotPort } from "../../ports/snapshots.ts";
import type { LoadPort } from "../../ports/load_port.ts";
import type { LoadProgress } from "./load_progress.ts";

/** The delay before another attempt on a full disk, and between checks for unneeded files. */
const PAUSE_MS = 1_000;

/** How long the leader keeps a load's entry in its log for members that have not received it. */
const ENTRY_KEPT_MS = 5_000;

/**
 * How long the load's client, and the writes behind it, wait for a switch. It takes longer the larger
 * the file is; only a stalled disk needs this long.
 */
const SWITCH_WAIT_MS_MAX = 60 * 60 * 1000;

export interface LoadSwitchOptions
  extends Pick<Node, "status" | "writes" | "leadership" | "apply" | "runExclusive"> {
  /** False in quarantine (V2). */
  readonly isTrusted: () => boolean;
  readonly files: LoadPort;
  readonly log: LogPort;
  readonly stateMachine: SwitchPort & Pick<SnapshotPort, "applied">;
  readonly progress: LoadProgress;
  /** Asks the leader for the `status` of load_calls.ts. @throws {OperatingError} */
  readonly endIndexOf: (name: string) => Promise<number>;
  /** Takes a snapshot and deletes the log before it. */
  readonly dropLog: () => Promise<void>;
  /** Later entries are applied once this has resolved. */
  readonly onSwitched: (index: LogIndex) => Promise<void> | void;
  /** Called repeatedly while the disk is too full for the switch. */
  readonly onFull: (reason: string) => void;
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class LoadSwitch implements NodeObserver {
  readonly #options: LoadSwitchOptions;
  #isSwitching = false;
  /** Until when the current switch suspends the deadlines of writes. */
  #patientUntilMs = 0;
  /** The entry whose switch was last begun. */
  #begunIndex = 0;
  #retryMs = 0;
  #cleanUpMs = 0;
  /** For staged files whose load has ended: the index after which they are not needed. */
  readonly #endIndexes = new Map<string, number>();
  #last: { readonly index: number; readonly atMs: number } | undefined;

  constructor(options: LoadSwitchOptions) {
    this.#options = options;
  }

  onTick(nowMs: number): void {
    const { status, writes, apply, files, onFatal } = this.#options;
    const load = apply.awaitedLoad;
    if (this.#isSwitching) {
      if (nowMs < this.#patientUntilMs) writes.suspendDeadlines(nowMs);
      return;
    }
    if (load?.database !== DEFAULT_DATABASE || !files.stagedNames.includes(load.name)) {
      if (nowMs < this.#cleanUpMs) return;
      this.#cleanUpMs = Infinity;
      const done = (): number => this.#cleanUpMs = status.clock.monotonicMs() + PAUSE_MS;
      return runInBackground(this.#cleanUp(nowMs).then(done), onFatal);
    }
    // A quarantined node's own tables may be wrong, and it is getting a newer database anyway.
    if (!this.#options.isTrusted() || nowMs < this.#retryMs) return;
    this.#isSwitching = true;
    // Retries on a full disk could go on for ever.
    this.#patientUntilMs = load.entry.index === this.#begunIndex ? 0 : nowMs + SWITCH_WAIT_MS_MAX;
    this.#begunIndex = load.entry.index;
    runInBackground(this.#switchTo(load).then(() => this.#isSwitching = false), onFatal);
  }

  async #switchTo(load: AwaitedLoad): Promise<void> {
    const { status, runExclusive, progress, onFull } = this.#options;
    try {
      // Exclusive, or a local snapshot could delete the new generation before the log names it.
      await progress.during("switching", 0, () => runExclusive(() => this.#switch(load)));
    } catch (error) {
      if (isCode(error, "disk_full")) onFull(error.message);
      else if (!isCode(error, "not_ready")) throw error;
      this.#retryMs = status.clock.monotonicMs() + PAUSE_MS;
    }
  }

  async #switch(load: AwaitedLoad): Promise<void> {
    const { status, apply, files, onSwitched } = this.#options;
    // A snapshot from the leader may have come first.
    if (apply.awaitedLoad !== load) return;
    const { snapshot, result } = await files.install(load.entry, load.name);
    await switchDatabase(this.#options, snapshot, { onRecorded: () => files.remove(load.name) });
    const { index } = snapshot;
    this.#last = { index, atMs: status.clock.monotonicMs() };
    // A node may join right after the load, so the log is dropped at the next tick.
    if (this.#cleanUpMs !== Infinity) this.#cleanUpMs = 0;
    await onSwitched(index);
    apply.finishLoad(result);
  }

  async #cleanUp(nowMs: number): Promise<void> {
    const { status, leadership, files, log, dropLog } = this.#options;
    for (const name of files.stagedNames) {
      if (await this.#isUnneeded(name)) await files.remove(name);
    }
    // A switch deletes its file too.
    retainKeys(this.#endIndexes, files.stagedNames);
    // A new member must get a snapshot, because it could not apply the load's entry.
    const last = this.#last;
    if (last === undefined || log.firstIndex > last.index) return;
    const isAwaited = status.isLeader && nowMs - last.atMs < ENTRY_KEPT_MS &&
      leadership.progress().some(({ isActive, match }) => isActive && match < last.index);
    if (!isAwaited) await dropLog();
  }

  async #isUnneeded(name: string): Promise<boolean> {
    const { status, stateMachine, endIndexOf } = this.#options;
    const term = parseStagedName(name)?.term ?? 0;
    if (stateMachine.applied.term > term) return true;
    if (!this.#endIndexes.has(name) && status.leaderId !== NO_NODE) {
      // After a failure, the next check asks again.
      const index = await unlessFailed(endIndexOf(name)) ?? 0;
      if (index > 0) this.#endIndexes.set(name, index);
    }
    return stateMachine.applied.index >= (this.#endIndexes.get(name) ?? Infinity);
  }
}
