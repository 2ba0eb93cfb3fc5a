/**
 * Wraps the real log and reports every write and every completed sync to the judge before the node
 * learns of it.
 */
import { OperatingError } from "../../../src/base/errors/errors.ts";
import type { LogIndex, Term } from "../../../src/base/names/ids.ts";
import type { SegmentedLog } from "../../../src/log/segmented_log.ts";
import type { HardState, LogEntry, LogPort, SnapshotPoint } from "../../../src/node/ports/log.ts";
import type { DurableFacts } from "./durable_facts.ts";
import type { Judge } from "./judge.ts";

export class WatchedLog implements LogPort {
  readonly #log: SegmentedLog;
  readonly #facts: DurableFacts;
  readonly #judge: Judge;

  constructor(
    options: { readonly log: SegmentedLog; readonly facts: DurableFacts; readonly judge: Judge },
  ) {
    this.#log = options.log;
    this.#facts = options.facts;
    this.#judge = options.judge;
  }

  get firstIndex(): LogIndex {
    return this.#log.firstIndex;
  }

  get lastIndex(): LogIndex {
    return this.#log.lastIndex;
  }

  get snapshotPoint(): SnapshotPoint {
    return this.#log.snapshotPoint;
  }

  get hardState(): HardState {
    return this.#log.hardState;
  }

  get sizeBytes(): number {
    return this.#log.sizeBytes;
  }

  term(index: LogIndex): Term | undefined {
    return this.#log.term(index);
  }

  get isBusy(): boolean {
    return this.#log.isBusy;
  }

  async append(
    options: { readonly entries: readonly LogEntry[]; readonly hardState: HardState },
  ): Promise<void> {
    const first = options.entries[0];
    const { durableUpTo } = this.#facts;
    // Replaced entries may be lost from here on, even if the power fails during the write.
    if (first !== undefined) this.#facts.durableUpTo = Math.min(durableUpTo, first.index - 1);
    try {
      await this.#log.append(options);
    } catch (error) {
      if (error instanceof OperatingError) this.#facts.durableUpTo = durableUpTo;
      throw error;
    }
    this.#judge.wrote(options.entries, this.#facts);
    this.#facts.wrote(options.entries, options.hardState);
  }

  async sync(): Promise<void> {
    await this.#log.sync();
    this.#facts.synced();
  }

  async read(options: {
    readonly from: LogIndex;
    readonly to: LogIndex;
    readonly sizeBytesMax: number;
  }): Promise<readonly LogEntry[]> {
    return await this.#log.read(options);
  }

  async saveSnapshotRecord(
    options: { readonly snapshotPoint: SnapshotPoint; readonly hardState: HardState },
  ): Promise<void> {
    const { snapshotPoint, hardState } = options;
    const { index, term } = snapshotPoint;
    const isReset = index > this.#log.lastIndex || this.#log.term(index) !== term;
    if (isReset) this.#facts.pendingReset = snapshotPoint;
    else this.#facts.hardState = hardState;
    await this.#log.saveSnapshotRecord(options);
    if (isReset) this.#facts.restarted(snapshotPoint, hardState);
    else this.#facts.synced();
  }

  async purge(index: LogIndex): Promise<void> {
    await this.#log.purge(index);
  }

  async entryChain(index: LogIndex): Promise<string | undefined> {
    return await this.#log.entryChain(index);
  }

  async close(): Promise<void> {
    await this.#log.close();
  }
}
