/**
 * `DATA_DIR/state/progress` records what the next start needs to know if this process dies
 * (crash-loop breaker, A4b). A segmentation fault or the OOM killer leaves no time to write
 * anything, so the writer records each batch before it runs.
 *
 * The file is not synced, so it is valid only until the machine reboots. It holds 64-bit floats in
 * native byte order: the fields of `WriterProgress`, written by the writer thread, then those of
 * `ProcessNotes`, written by the main thread.
 */
import { NumberFile } from "../../base/os/files/deno_number_file.ts";
import { joinPath } from "../../base/os/files/file_system.ts";

export const PROGRESS_FILE_NAME = "progress";

/** How many of the terms in which this node was the leader are kept. */
const LED_TERMS_MAX = 32;

const WRITER_SLOTS = 4;
const NOTE_SLOTS = 7;
const SLOTS = WRITER_SLOTS + NOTE_SLOTS + LED_TERMS_MAX;

/** Entries `[first, last]` that run together; `first` is 0 for none. */
export interface EntryRun {
  readonly first: number;
  readonly last: number;
  /**
   * Whether they may use much memory: a large entry, a very long write, or one with a run decision.
   */
  readonly isLarge: boolean;
}

export const NO_RUN: EntryRun = { first: 0, last: 0, isLarge: false };

/** The writer thread's part of the file. */
export interface WriterProgress {
  /** No process on this data directory has applied, or acknowledged, an entry above this index. */
  readonly appliedMax: number;
  readonly running: EntryRun;
}

/** The main thread's part of the file. */
export interface ProcessNotes {
  readonly bootId: number;
  /** The process exited for a reason that is no entry's fault, such as SIGTERM or a failed disk. */
  readonly isExcused: boolean;
  /** The entry in which the watchdog found the writer hung; 0 for none. */
  readonly hungIndex: number;
  /** What was running when an earlier process crashed. */
  readonly suspects: EntryRun;
  /** How many processes crashed while the only suspect ran alone. */
  readonly crashCount: number;
  /** Terms in which this node was the leader, oldest first. */
  readonly ledTerms: readonly number[];
}

/** One thread's handle on the file. */
export class ProgressFile implements Disposable {
  readonly #file: NumberFile;
  readonly #writerSlots = new Float64Array(WRITER_SLOTS);

  constructor(dataDirectory: string, options: { readonly create: boolean }) {
    this.#file = new NumberFile(joinPath(dataDirectory, `state/${PROGRESS_FILE_NAME}`), options);
  }

  /** Undefined when the file is missing or incomplete. */
  read(): (WriterProgress & ProcessNotes) | undefined {
    const slots = this.#file.read(SLOTS);
    if (slots === undefined) return undefined;
    const [appliedMax = 0, first = 0, last = 0, isLarge, ...notes] = slots;
    const [bootId = 0, isExcused, hungIndex = 0, crashCount = 0, ...rest] = notes;
    const [suspectFirst = 0, suspectLast = 0, isSuspectLarge, ...terms] = rest;
    return {
      appliedMax,
      running: { first, last, isLarge: isLarge === 1 },
      bootId,
      isExcused: isExcused === 1,
      hungIndex,
      suspects: { first: suspectFirst, last: suspectLast, isLarge: isSuspectLarge === 1 },
      crashCount,
      ledTerms: terms.filter((term) => term > 0),
    };
  }

  /**
   * Replaces both parts at once, with nothing running. Call at startup, before the writer thread
   * uses the file.
   */
  reset(appliedMax: number, notes: ProcessNotes): void {
    const slots = new Float64Array(SLOTS);
    slots[0] = appliedMax;
    slots.set(encodeNotes(notes), WRITER_SLOTS);
    this.#file.write(0, slots);
  }

  writeProgress(appliedMax: number, running: EntryRun): void {
    const slots = this.#writerSlots;
    slots[0] = appliedMax;
    slots[1] = running.first;
    slots[2] = running.last;
    slots[3] = running.isLarge ? 1 : 0;
    this.#file.write(0, slots);
  }

  writeNotes(notes: ProcessNotes): void {
    this.#file.write(WRITER_SLOTS, encodeNotes(notes));
  }

  /** A new leader must not wait for its disk (E7). A term that is missing can only prevent an abort. */
  writeLedTerms(notes: ProcessNotes): Promise<void> {
    const terms = encodeNotes(notes).subarray(NOTE_SLOTS);
    return this.#file.writeInBackground(WRITER_SLOTS + NOTE_SLOTS, terms);
  }

  [Symbol.dispose](): void {
    this.#file[Symbol.dispose]();
  }
}

/** The writer's side: keeps its part of the file up to date. */
export class ProgressWriter implements Disposable {
  readonly #file: ProgressFile;
  #appliedMax: number;
  #running = NO_RUN;

  constructor(dataDirectory: string) {
    this.#file = new ProgressFile(dataDirectory, { create: false });
    this.#appliedMax = this.#file.read()?.appliedMax ?? 0;
  }

  /**
   * Call before the entries run, and again before any result leaves the thread, with the entries
   * that still count as running.
   */
  note(appliedIndex: number, running: EntryRun): void {
    if (appliedIndex <= this.#appliedMax && running === this.#running) return;
    this.#appliedMax = Math.max(this.#appliedMax, appliedIndex);
    this.#running = running;
    this.#file.writeProgress(this.#appliedMax, running);
  }

  get isRunning(): boolean {
    return this.#running !== NO_RUN;
  }

  [Symbol.dispose](): void {
    this.#file[Symbol.dispose]();
  }
}

function encodeNotes(notes: ProcessNotes): Float64Array {
  const { bootId, isExcused, hungIndex, crashCount, suspects, ledTerms } = notes;
  const slots = new Float64Array(NOTE_SLOTS + LED_TERMS_MAX);
  slots.set([bootId, Number(isExcused), hungIndex, crashCount]);
  slots.set([suspects.first, suspects.last, Number(suspects.isLarge)], 4);
  slots.set(ledTerms.slice(-LED_TERMS_MAX), NOTE_SLOTS);
  return slots;
}
