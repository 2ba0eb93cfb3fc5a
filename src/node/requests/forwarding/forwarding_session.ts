/**
 * Assigns ids for forwarded-write deduplication (X1). An id is this process's session, opened
 * through the log before its first forwarded write, and a sequence number. A write can be retried
 * with any leader and is applied once. The database keeps the results from the lowest outstanding
 * sequence number on.
 *
 * Each database keeps its own, within a window of numbers. Each therefore has its own sequence, or a
 * write that waits in one would close the window of all.
 */
import { assert } from "../../../base/errors/assert.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { ForwardingSession as SessionName } from "../../../command/deduplication.ts";
import type { ResultFormat } from "../../../command/request.ts";
import { FORWARDED_WRITES_MAX } from "../../limits.ts";

/** The id of an outstanding write. */
export interface DeduplicatedWrite {
  /** The id to attach to the next attempt. */
  name(format: ResultFormat): SessionName;
  /** Releases the id when the caller no longer waits for the result. */
  end(): void;
  /** The database does not know its session. The next write opens another. */
  onRefused(): void;
}

/** The writes of a database that has outstanding ones. */
interface Sequence {
  last: number;
  /** In ascending order, because sequence numbers are assigned in order. */
  readonly outstanding: Set<number>;
}

/** One per process. */
export class ForwardingSession {
  readonly #nodeId: () => number;
  /** Random at first. Each later session of this process takes the next value. */
  #bootNonce: bigint;
  /** Writes `open_session` to the log through the leader. */
  readonly #open: (
    session: { readonly nodeId: number; readonly bootNonce: bigint },
  ) => Promise<void>;
  #opening: Promise<void> | undefined;
  #isOpen = false;
  /** No database has had a higher number, so a new sequence begins here. */
  #writeCount = 0;
  #outstandingCount = 0;
  readonly #sequences = new Map<number, Sequence>();

  constructor(options: {
    readonly nodeId: () => number;
    /** 8 random bytes that identify this process. */
    readonly bootNonce: Uint8Array;
    readonly open: (
      session: { readonly nodeId: number; readonly bootNonce: bigint },
    ) => Promise<void>;
  }) {
    const { bootNonce } = options;
    assert(bootNonce.length === 8, "ForwardingSession: boot nonce");
    this.#nodeId = options.nodeId;
    this.#open = options.open;
    this.#bootNonce = new DataView(bootNonce.buffer, bootNonce.byteOffset, 8).getBigUint64(0);
  }

  /** Whether `begin` may be called without waiting for `open`. */
  get isOpen(): boolean {
    return this.#isOpen;
  }

  /**
   * Assigns the next id. The session must have been opened.
   * @throws {OperatingError} `overloaded`.
   */
  begin(database: number): DeduplicatedWrite {
    if (this.#outstandingCount >= FORWARDED_WRITES_MAX) {
      throw new OperatingError(
        "overloaded",
        "Cannot forward write: too many forwarded writes are in flight",
      );
    }
    const own = this.#sequences.getOrInsertComputed(
      database,
      () => ({ last: this.#writeCount, outstanding: new Set() }),
    );
    const [sequence, bootNonce] = [++own.last, this.#bootNonce];
    this.#writeCount += 1;
    this.#outstandingCount += 1;
    own.outstanding.add(sequence);
    return {
      name: (format) => ({
        kind: "session",
        nodeId: this.#nodeId(),
        bootNonce,
        sequence,
        lowestOutstanding: lowestOf(own, sequence),
        format,
      }),
      end: () => {
        if (!own.outstanding.delete(sequence)) return;
        this.#outstandingCount -= 1;
        if (own.outstanding.size === 0) this.#sequences.delete(database);
      },
      onRefused: () => this.#abandon(bootNonce),
    };
  }

  /** Outstanding writes keep the old session. Its results are gone, so under a new one they could run twice. */
  #abandon(bootNonce: bigint): void {
    if (bootNonce !== this.#bootNonce) return;
    this.#bootNonce = BigInt.asUintN(64, bootNonce + 1n);
    this.#opening = undefined;
    this.#isOpen = false;
  }

  /** Opens the session, or joins an attempt in progress. @throws {OperatingError} */
  async open(): Promise<void> {
    const opening = this.#opening ??
      this.#open({ nodeId: this.#nodeId(), bootNonce: this.#bootNonce });
    this.#opening = opening;
    try {
      await opening;
      if (this.#opening === opening) this.#isOpen = true;
    } catch (error) {
      if (this.#opening === opening) this.#opening = undefined;
      throw error;
    }
  }
}

function lowestOf({ outstanding }: Sequence, own: number): number {
  for (const sequence of outstanding) return Math.min(sequence, own);
  return own;
}
