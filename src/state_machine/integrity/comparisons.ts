/**
 * Computes digests of the replicated database for the consistency check (V1), on a dedicated
 * thread. A compare entry requests the digest at its index. At most one digest runs at a time: a
 * newer request cancels the older. The thread starts with the first request and keeps the file open
 * until `close`.
 */
import { runInBackground } from "../../base/background.ts";
import type { CompareCommand } from "../../command/command.ts";
import { decodeCommand } from "../../command/command_decoder.ts";
import { KIND, kindByteOf } from "../../command/command_format.ts";
import type { LogEntry, StateDigest } from "../../node/ports.ts";
import { WorkerThread } from "../../os/deno_worker_thread.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import type { DigestListener, DigestService } from "./digest_worker.ts";
import { WantedDigest } from "./wanted_digest.ts";

export interface ComparisonsOptions {
  readonly location: LibraryLocation;
  readonly path: string;
  /** Shared memory of the read gate (reader/read_gate.ts). */
  readonly gate: SharedArrayBuffer;
  readonly onFatal: (error: unknown) => void;
}

interface Running {
  readonly index: number;
  readonly pinned: PromiseWithResolvers<void>;
  readonly digest: PromiseWithResolvers<StateDigest | undefined>;
}

/** One instance per live file, on the main thread. */
export class Comparisons {
  readonly #options: ComparisonsOptions;
  readonly #wanted = new WantedDigest();
  #thread: WorkerThread<DigestService, DigestListener> | undefined;
  #newest: Running | undefined;

  constructor(options: ComparisonsOptions) {
    this.#options = options;
  }

  /**
   * Starts a digest of the current state, whose last applied entry is this one.
   * @returns a promise that resolves when entries may be applied again.
   */
  begin({ index, payload }: Pick<LogEntry, "index" | "payload">): Promise<void> {
    if (this.#wanted.isStopped) return Promise.resolve();
    this.#thread ??= this.#start();
    this.#wanted.set(index);
    const running: Running = {
      index,
      pinned: Promise.withResolvers(),
      digest: Promise.withResolvers(),
    };
    this.#newest = running;
    const range = (decodeCommand(payload) as CompareCommand).plan?.range;
    const compared = this.#thread.call("compare", { index, range }).then((digest) => {
      running.pinned.resolve();
      running.digest.resolve(digest && { index, ...digest });
    });
    runInBackground(compared, this.#options.onFatal);
    return running.pinned.promise;
  }

  /** The digest at `index`; undefined if it was canceled or never started. */
  async digest(index: number): Promise<StateDigest | undefined> {
    return this.#newest?.index === index ? await this.#newest.digest.promise : undefined;
  }

  /** Cancels any running digest and closes the file. Idempotent. */
  async close(): Promise<void> {
    this.#wanted.set(undefined);
    using thread = this.#thread;
    this.#thread = undefined;
    await thread?.call("close", undefined);
  }

  #start(): WorkerThread<DigestService, DigestListener> {
    const { onFatal, location: library, path, gate } = this.#options;
    const service: DigestListener = {
      onPinned: (index) => {
        if (index === this.#newest?.index) this.#newest.pinned.resolve();
      },
    };
    const source = new URL("./digest_worker.ts", import.meta.url);
    const thread = new WorkerThread<DigestService, DigestListener>(source, { service, onFatal });
    thread.notify("open", { library, path, gate, wanted: this.#wanted.memory });
    return thread;
  }
}

/** Whether an entry requests a digest of the state at its index. */
export function isCompareEntry({ kind, payload }: Pick<LogEntry, "kind" | "payload">): boolean {
  return kind === "normal" && kindByteOf(payload) === KIND.compare;
}
