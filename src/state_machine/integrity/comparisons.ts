/**
 * Computes digests of the replicated database for the consistency check (V1), on a dedicated
 * thread. A compare entry requests the digest at its index. At most one digest runs at a time: a
 * newer request cancels the older. The thread starts with the first request and keeps the file open
 * until `close`.
 */
import { FatalError } from "../../base/errors.ts";
import { logIndex } from "../../base/ids.ts";
import { KIND, kindByteOf } from "../../command/command_format.ts";
import type { LogEntry, StateDigest } from "../../node/ports.ts";
import type { LibraryLocation } from "../../sqlite/library_location.ts";
import { cellOf, type DigestReply, type DigestRequest, STOPPED } from "./digest_messages.ts";
import { errorOfReply } from "../fatal_reply.ts";
import { startWorker } from "../../os/deno_embedded_files.ts";

export interface ComparisonsOptions {
  readonly location: LibraryLocation;
  readonly path: string;
  /** Shared memory of the read gate (reader/read_gate.ts). */
  readonly gate: SharedArrayBuffer;
  readonly onFatal: (error: Error) => void;
}

interface Running {
  readonly index: number;
  readonly pinned: PromiseWithResolvers<void>;
  readonly digest: PromiseWithResolvers<StateDigest | undefined>;
}

/** One instance per live file, on the main thread. */
export class Comparisons {
  readonly #options: ComparisonsOptions;
  readonly #wanted = new Int32Array(new SharedArrayBuffer(4));
  #worker: Worker | undefined;
  /** Unfinished digests by index: the newest, and older ones that are being canceled. */
  readonly #running = new Map<number, Running>();
  #newest: Running | undefined;
  /**
   * True while the thread checkpoints the WAL. No digest starts then, or apply would have to wait.
   */
  #isCheckpointing = false;
  readonly #closed = Promise.withResolvers<void>();
  #isClosed = false;

  constructor(options: ComparisonsOptions) {
    this.#options = options;
  }

  /**
   * Starts a digest of the current state, whose last applied entry is `index`.
   * @returns a promise that resolves when entries may be applied again.
   */
  begin(index: number): Promise<void> {
    if (this.#isClosed || this.#isCheckpointing) return Promise.resolve();
    this.#worker ??= this.#start();
    this.#want(cellOf(index));
    const running: Running = {
      index,
      pinned: Promise.withResolvers(),
      digest: Promise.withResolvers(),
    };
    this.#newest = running;
    this.#running.set(index, running);
    this.#post({ kind: "pin", index });
    return running.pinned.promise;
  }

  /** The digest at `index`; undefined if it was canceled or never started. */
  async digest(index: number): Promise<StateDigest | undefined> {
    return this.#newest?.index === index ? await this.#newest.digest.promise : undefined;
  }

  /** Cancels any running digest and closes the file. Idempotent. */
  async close(): Promise<void> {
    this.#isClosed = true;
    this.#want(STOPPED);
    if (this.#worker === undefined) return;
    this.#post({ kind: "close" });
    await this.#closed.promise;
    this.#end();
  }

  /** Terminates the thread without cleanup. Only for a process that is about to exit. */
  abandon(): void {
    this.#isClosed = true;
    this.#end();
  }

  #end(): void {
    this.#worker?.terminate();
    this.#worker = undefined;
    for (const { pinned, digest } of this.#running.values()) {
      pinned.resolve();
      digest.resolve(undefined);
    }
    this.#running.clear();
    this.#closed.resolve();
  }

  #want(cell: number): void {
    Atomics.store(this.#wanted, 0, cell);
    Atomics.notify(this.#wanted, 0);
  }

  #start(): Worker {
    const { onFatal, location: library, path, gate } = this.#options;
    const worker = startWorker(new URL("./digest_worker.ts", import.meta.url), "dust-digest");
    worker.onmessage = ({ data }: MessageEvent<DigestReply>) => this.#onReply(data);
    worker.onerror = (event) => {
      event.preventDefault();
      onFatal(new FatalError(74, `The digest thread failed: ${event.message}`));
    };
    worker.postMessage({ kind: "open", library, path, gate, wanted: this.#wanted.buffer });
    return worker;
  }

  #post(request: DigestRequest): void {
    this.#worker?.postMessage(request);
  }

  #onReply(reply: DigestReply): void {
    switch (reply.kind) {
      case "pinned":
        return this.#running.get(reply.index)?.pinned.resolve();
      case "digested": {
        const { index, digest } = reply;
        this.#isCheckpointing = reply.isCheckpointing;
        const result = digest === undefined ? undefined : { index: logIndex(index), ...digest };
        this.#running.get(index)?.digest.resolve(result);
        this.#running.delete(index);
        return;
      }
      case "checkpointed":
        this.#isCheckpointing = false;
        return;
      case "closed":
        return this.#closed.resolve();
      case "fatal":
        return this.#options.onFatal(errorOfReply(reply));
    }
  }
}

/** Whether an entry requests a digest of the state at its index. */
export function isCompareEntry({ kind, payload }: Pick<LogEntry, "kind" | "payload">): boolean {
  return kind === "normal" && kindByteOf(payload) === KIND.compare;
}
