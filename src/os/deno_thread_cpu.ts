/**
 * The CPU time of the calling thread, which Deno does not offer.
 */
import { openCLibrary } from "./deno_c_library.ts";

const SYMBOLS = { clock_gettime: { parameters: ["i32", "buffer"], result: "i32" } } as const;
const CLOCK_THREAD_CPUTIME_ID = 3;

/** Create it on the thread that reads it. */
export class ThreadCpuClock implements Disposable {
  readonly #library = Deno.build.os === "linux" ? openCLibrary(SYMBOLS) : undefined;
  /** A `struct timespec`. */
  readonly #time = new BigInt64Array(2);

  /** Milliseconds since an arbitrary start. Always 0 on systems other than Linux. */
  nowMs(): number {
    if (this.#library?.symbols.clock_gettime(CLOCK_THREAD_CPUTIME_ID, this.#time) !== 0) return 0;
    const [seconds = 0n, nanoseconds = 0n] = this.#time;
    return Number(seconds) * 1e3 + Number(nanoseconds) / 1e6;
  }

  [Symbol.dispose](): void {
    this.#library?.close();
  }
}
