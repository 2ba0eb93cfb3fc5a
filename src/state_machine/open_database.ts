/**
 * One open database: a live file, its threads, and the batches and copies that are on their way.
 * Another file or other extensions need another instance.
 *
 * Not here: the position in the log, and when the database is replaced (state_machine.ts).
 */
import { runInBackground } from "../base/background.ts";
import { FatalError } from "../base/errors.ts";
import type { ApplyEntry, ApplyOutcome } from "../node/ports.ts";
import type { Clock } from "../os/clock.ts";
import { Gate } from "./gate.ts";
import type { Host, Threads } from "./host.ts";
import { isCompareEntry } from "./integrity/comparisons.ts";
import type { LiveState } from "./live_state.ts";
import type { CopiedState } from "./storage/copied_state.ts";
import type { CopyTarget } from "./storage/copy_worker.ts";
import { isLarge, packBatch, packLargeEntry } from "./writer/apply_batch.ts";
import type { AppliedReply } from "./writer/writer_messages.ts";

interface DatabaseOptions {
  readonly live: LiveState;
  readonly threads: Threads;
  readonly host: Pick<Host, "copyOnThread">;
  readonly clock: Clock;
  readonly onFatal: (error: unknown) => void;
}

/** Called with each reply of the writer, in the order of the batches. */
type OutcomeOf = (reply: AppliedReply) => ApplyOutcome;

export class OpenDatabase {
  readonly live: LiveState;
  readonly threads: Threads;
  readonly #options: DatabaseOptions;
  /** Closed while a batch takes time to send, because the writer needs consecutive entries. */
  readonly #batchGate = new Gate();
  /** Copies of the file that are in progress. */
  readonly #copies = new Set<Promise<unknown>>();

  constructor(options: DatabaseOptions) {
    this.#options = options;
    this.live = options.live;
    this.threads = options.threads;
  }

  get isCopying(): boolean {
    return this.#copies.size > 0;
  }

  /** Sends a batch to the writer, after all earlier ones. */
  async apply(entries: readonly ApplyEntry[], outcomeOf: OutcomeOf): Promise<ApplyOutcome> {
    if (isLarge(entries) || entries.some(isCompareEntry)) {
      return await this.#applyAlone(entries, outcomeOf);
    }
    if (this.#batchGate.isClosed) await this.#batchGate.wait();
    return outcomeOf(await this.threads.writer.apply(packBatch(entries)));
  }

  /**
   * Later batches wait until this one is sent. After a compare entry, nothing is sent until the
   * digest thread has opened a read transaction on the state as of that entry.
   */
  #applyAlone(entries: readonly ApplyEntry[], outcomeOf: OutcomeOf): Promise<ApplyOutcome> {
    const { promise: outcome, resolve } = Promise.withResolvers<ApplyOutcome>();
    const send = async (batch: ArrayBuffer) => outcomeOf(await this.threads.writer.apply(batch));
    const sent = this.#batchGate.closeFor(async () => {
      const compareAt = entries.findLastIndex(isCompareEntry);
      if (compareAt < 0 || !this.threads.comparisons) {
        return resolve(send(await this.#pack(entries)));
      }
      const first = await send(await this.#pack(entries.slice(0, compareAt + 1)));
      if (first.appliedIndex !== entries[compareAt]?.index) return resolve(first);
      const rest = entries.slice(compareAt + 1);
      if (rest.length === 0) resolve(first);
      await this.threads.comparisons.begin(entries[compareAt]);
      if (rest.length === 0) return;
      const second = await send(await this.#pack(rest));
      resolve({ ...second, results: [...first.results, ...second.results] });
    });
    runInBackground(sent, this.#options.onFatal);
    return outcome;
  }

  async #pack(entries: readonly ApplyEntry[]): Promise<ArrayBuffer> {
    const [first] = entries;
    return isLarge(entries) && entries.length === 1 && first !== undefined
      ? await packLargeEntry(first, () => this.#options.clock.sleep(0))
      : packBatch(entries);
  }

  async copy(target: CopyTarget): Promise<CopiedState> {
    const { location: library, path: from } = this.live;
    this.threads.readGate.beginCopy();
    try {
      return await this.keepFileFor(this.#options.host.copyOnThread({ library, from, ...target }));
    } catch (error) {
      // Corruption is fatal here as in any other thread: the next start must not use this file.
      if (error instanceof FatalError && error.isStateDamaged) this.#options.onFatal(error);
      throw error;
    } finally {
      this.threads.readGate.endCopy();
    }
  }

  /** The file is not replaced until `copy` settles. */
  keepFileFor<Result>(copy: Promise<Result>): Promise<Result> {
    this.#copies.add(copy);
    return copy.finally(() => this.#copies.delete(copy));
  }

  /** Waits for the work that closing must not abort: copies, and batches that are not sent yet. */
  async finishWork(): Promise<void> {
    if (this.#batchGate.isClosed) await this.#batchGate.wait();
    await Promise.allSettled(this.#copies);
  }

  /** Gives the queries in flight some time to finish. */
  async finishReads(): Promise<void> {
    await this.threads.shortReads.finish();
    await this.threads.pool.finish();
  }
}
