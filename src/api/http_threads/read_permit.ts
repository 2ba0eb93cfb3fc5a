/**
 * Tells the HTTP threads, through shared memory, which reads need no confirmation on this node. It
 * mirrors the checks that node/requests/read_requests.ts makes without waiting; all other reads go there.
 *
 * The main thread updates it before Raft's messages leave, so a leader that steps down has
 * withdrawn it before its vote can elect another node. If the main thread stalls, the permission for
 * weak reads (E4) expires with the lease (E3), and that for local reads (E8) by itself too.
 */
import type { QueryRequest } from "../../command/request.ts";
import type { Node } from "../../node/member/node.ts";
import { SystemClock } from "../../base/os/deno_system_clock.ts";

/** Bits that say what is permitted. */
const READS = 1n;
const AUTO_IS_NONE = 2n;
const IS_ALONE = 4n;
const HAS_LOCAL_READS = 8n;
const FLAG_BITS = 4n;

/** Later than any time of the monotonic clock. */
const FOREVER_MS = 2 ** 50;

type PermitSource = Pick<Node, "status" | "reads" | "members">;

/** Each thread creates its own over the same memory. */
export class ReadPermit {
  /** The first has the end of weak reads and the flags below it, which change together. The second has the end of local reads. */
  readonly #words: BigInt64Array<SharedArrayBuffer>;
  readonly #clock: Pick<SystemClock, "nowMs">;

  constructor(
    memory: SharedArrayBuffer,
    clock: Pick<SystemClock, "nowMs"> = new SystemClock("monotonic"),
  ) {
    this.#words = new BigInt64Array(memory);
    this.#clock = clock;
  }

  /** Allocates the memory of a permit that permits nothing. */
  static allocate(): SharedArrayBuffer {
    return new SharedArrayBuffer(16);
  }

  /** Main thread only. Undefined permits nothing. */
  update(node: PermitSource | undefined): void {
    const local = node?.reads.local;
    if (local !== undefined) Atomics.store(this.#words, 1, this.#endOf(() => local.leftMs));
    Atomics.store(this.#words, 0, node?.reads.isUnhindered ? this.#of(node) : 0n);
  }

  /** Whether the read may run here with a confirmation. Must hold before and after, as `permits`. */
  permitsConfirmed({ level, minIndex }: Pick<QueryRequest, "level" | "minIndex">): boolean {
    const word = Atomics.load(this.#words, 0);
    const isNone = level === "none" || level === "auto" && (word & AUTO_IS_NONE) !== 0n;
    return (word & READS) !== 0n && !isNone && !isLocal(level, word) && level !== "strong" &&
      minIndex === undefined;
  }

  /** Must hold both before and after the read. The caller checks `minIndex` on the result. */
  permits({ level, freshnessMs }: Pick<QueryRequest, "level" | "freshnessMs">): boolean {
    const word = Atomics.load(this.#words, 0);
    if ((word & READS) === 0n || level === "strong") return false;
    if (isLocal(level, word)) {
      return freshnessMs === 0 && this.#clock.nowMs() < Number(Atomics.load(this.#words, 1));
    }
    if (level === "linearizable" && (word & IS_ALONE) === 0n) return false;
    const isNone = level === "none" || level === "auto" && (word & AUTO_IS_NONE) !== 0n;
    // A leader satisfies any freshness bound.
    return isNone && freshnessMs === 0 || this.#clock.nowMs() < Number(word >> FLAG_BITS);
  }

  #of({ status, reads, members }: PermitSource): bigint {
    return this.#endOf(() => reads.weakReadsUntilMs - status.clock.monotonicMs()) << FLAG_BITS |
      READS | (reads.automaticLevel === "none" ? AUTO_IS_NONE : 0n) |
      (members.isAlone ? IS_ALONE : 0n) | (reads.local === undefined ? 0n : HAS_LOCAL_READS);
  }

  #endOf(timeLeftMs: () => number): bigint {
    // In this order, a pause between the two clock reads can only shorten the permission.
    const [nowMs, leftMs] = [this.#clock.nowMs(), timeLeftMs()];
    return BigInt(leftMs > 0 ? Math.min(Math.floor(nowMs + leftMs), FOREVER_MS) : 0);
  }
}

function isLocal(level: QueryRequest["level"], word: bigint): boolean {
  return level === "default" && (word & HAS_LOCAL_READS) !== 0n;
}
