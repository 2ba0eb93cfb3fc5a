/**
 * Stamps each proposed entry with the replicated time (T1), a seed for deterministic `random()` (Q4)
 * and the apply version (F3). The leader chooses them once, so they are the same on every replica.
 */
import type { LogIndex, NodeId } from "../../../base/names/ids.ts";
import { stampCommand } from "../../../command/command_encoder.ts";
import {
  advancesTime,
  ELAPSED_MS_MAX,
  KIND,
  kindByteOf,
  NOW_MS_END,
} from "../../../command/command_format.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { Entropy } from "../../../base/os/entropy.ts";
import { type Moment, ProposedTime } from "./proposed_time.ts";
import type { Proposal } from "./proposals.ts";

/**
 * The difference between consecutive seeds of a batch. It is odd, so seeds repeat only after 2^64
 * entries.
 */
const SEED_STEP = 0x9e3779b97f4a7c15n;

/** The inputs for the proposed time. */
export interface TimeInputs {
  /** The other voters, whose clocks count along with this node's. */
  readonly others: readonly NodeId[];
  /** The replicated time at `appliedIndex`, in milliseconds since 1970. */
  readonly stateMs: number;
  readonly appliedIndex: LogIndex;
  /** The log's last index; new proposals follow it. */
  readonly lastIndex: LogIndex;
}

/** One per event loop. */
export class EntryStamps {
  readonly #clock: Clock;
  readonly #entropy: Entropy;
  readonly #inputs: () => TimeInputs;
  readonly #time = new ProposedTime();
  /**
   * The database's time is ignored until this index is applied. An unapplied entry may set the time
   * back, and a later entry stamped with the old time would undo that.
   */
  #setBackIndex = 0;
  /** When the last batch was stamped, in whole milliseconds of the monotonic clock. */
  #stampedMs: number;

  constructor(
    options: { readonly clock: Clock; readonly entropy: Entropy },
    inputs: () => TimeInputs,
  ) {
    this.#inputs = inputs;
    this.#clock = options.clock;
    this.#entropy = options.entropy;
    this.#stampedMs = Math.floor(options.clock.monotonicMs());
  }

  /** Records the wall clock that a voter has just reported. */
  recordClock(voter: NodeId, wallMs: number): void {
    this.#time.recordClock(voter, { ...this.#now(), wallMs });
  }

  /** Called on becoming a follower. The voters' clocks may be reset before its next election. */
  reset(): void {
    this.#time.reset();
  }

  onMembersChanged(members: readonly NodeId[]): void {
    this.#time.onMembersChanged(members);
  }

  /** Called on becoming the leader, when entries up to `lastIndex` may still be unapplied. */
  lead(lastIndex: LogIndex): void {
    this.#setBackIndex = lastIndex;
  }

  /** How far the replicated time is ahead of the voters' known clocks. */
  get aheadMs(): number {
    return this.#time.aheadMs(this.#now(), this.#inputs());
  }

  /** @see ProposedTime.agreedMs */
  get agreedMs(): number | undefined {
    return this.#time.agreedMs(this.#now(), this.#inputs().others);
  }

  /** @see ProposedTime.correctedMs */
  get correctedMs(): number | undefined {
    return this.#time.correctedMs(this.#now(), this.#inputs().others);
  }

  /** The time that the next batch would get. */
  get nextMs(): number {
    const inputs = this.#inputs();
    return Math.min(Math.floor(this.#time.peek(this.#now(), this.#known(inputs))), NOW_MS_END - 1);
  }

  /** Stamps the payloads of one batch in place. Their seeds differ by an odd constant. */
  stamp(batch: readonly Proposal[], applyVersion: number): void {
    const inputs = this.#inputs();
    const now = this.#now();
    const setBack = batch.findLastIndex(({ payload }) => kindByteOf(payload) === KIND.setTime);
    if (setBack >= 0) {
      this.#setBackIndex = inputs.lastIndex + 1 + setBack;
      this.#time.forget();
    }
    // Only some kinds of entry advance the database's time. Other batches do not record their time,
    // so that a clock that is wrong only for them does not affect later entries.
    const isUsed = setBack >= 0 ||
      batch.some(({ payload }) => advancesTime(kindByteOf(payload)));
    const known = this.#known(inputs);
    const timeMs = isUsed ? this.#time.next(now, known) : Math.floor(this.#time.peek(now, known));
    const nowMs = Math.min(timeMs, NOW_MS_END - 1);
    const stampedMs = Math.floor(now.monotonicMs);
    // Only the first entry gets the elapsed time; no time passes within a batch.
    let elapsedMs = Math.min(stampedMs - this.#stampedMs, ELAPSED_MS_MAX);
    this.#stampedMs = stampedMs;
    const bytes = this.#entropy.bytes(8);
    let seed = new DataView(bytes.buffer, bytes.byteOffset, 8).getBigUint64(0);
    const { isZoneUtc } = this.#clock;
    for (const proposal of batch) {
      stampCommand(proposal.payload, { nowMs, elapsedMs, seed, applyVersion, isZoneUtc });
      elapsedMs = 0;
      seed = BigInt.asUintN(64, seed + SEED_STEP);
      proposal.onProposed?.();
    }
  }

  #known(inputs: TimeInputs): TimeInputs {
    return inputs.appliedIndex < this.#setBackIndex ? { ...inputs, stateMs: 0 } : inputs;
  }

  #now(): Moment {
    return { wallMs: this.#clock.wallMs(), monotonicMs: this.#clock.monotonicMs() };
  }
}
