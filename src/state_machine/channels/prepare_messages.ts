/** The job of prepare_worker.ts, its reply, and the memory through which the job is controlled. */
import type { ResultFormat } from "../../command/request.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";

export interface PrepareJob {
  readonly library: LibraryLocation;
  /** The database file, which is changed in place. It is alone in its folder. */
  readonly path: string;
  /** If set, the file is a copy of the replicated database, on which this SQL runs first. */
  readonly script: { readonly path: string; readonly format: ResultFormat } | undefined;
  readonly isFork?: boolean;
  /** The memory of a `JobControl`. */
  readonly control: SharedArrayBuffer;
}

/** `results` and `lastWriteIndex` are those of `ScriptOutcome`, or empty and 0 without a script. */
export interface PrepareReply {
  readonly kind: "prepared" | "script_failed";
  readonly results: string;
  readonly lastWriteIndex: number;
  /** The size of the prepared file's free pages. */
  readonly freeBytes: number;
  /** For the log: the indexes that were wrong, and whether they were rebuilt. */
  readonly notes: readonly string[];
}

/** Each thread creates its own view. */
export class JobControl {
  readonly memory: SharedArrayBuffer;
  readonly #cells: BigInt64Array<SharedArrayBuffer>;

  constructor(memory = new SharedArrayBuffer(16)) {
    this.memory = memory;
    this.#cells = new BigInt64Array(memory);
  }

  stop(): void {
    Atomics.store(this.#cells, 0, 1n);
  }

  get isStopped(): boolean {
    return Atomics.load(this.#cells, 0) === 1n;
  }

  get doneBytes(): number {
    return Number(Atomics.load(this.#cells, 1));
  }

  set doneBytes(count: number) {
    Atomics.store(this.#cells, 1, BigInt(count));
  }
}

/** Where a job writes its file again (file_rewrite.ts), before that takes the file's place. */
export function rewrittenPath(path: string): string {
  return `${path}.new`;
}
