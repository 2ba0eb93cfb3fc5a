/**
 * Cursors, which return a batch's results as a sequence of entries. A cursor runs as a pipeline
 * with one request of Dust's own type `cursor`, so that it can be forwarded like any other. Only
 * the node that has the client streams it; a forwarded one is built in memory.
 */
import { assert } from "../../../base/errors/assert.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import type { StatementResult } from "../../../command/hrana/result_records.ts";
import {
  type CursorEntry,
  entryJson,
  type StepOutcome,
  type StreamResult,
} from "../protocol/response.ts";
import { type Caller, RESULT_BYTES_MAX } from "./caller.ts";
import { type Pipeline, readPipeline } from "../protocol/request.ts";

/** How far a cursor's queries run ahead of its client, and about how much is sent at once. */
const CURSOR_CHARACTERS_MAX = 256 * 1024;

/** Parses the body of POST /v3/cursor. @throws as `readPipeline` */
export async function cursorPipeline(text: string): Promise<Pipeline> {
  const { baton, batch } = await readPipeline(text);
  return { baton, requests: [{ type: "cursor", batch }] };
}

/** The step of a cursor's batch with which a database request begins. */
export interface CursorStep {
  readonly cursor: Cursor;
  readonly at: number;
}

/** A bounded queue of entries, between a running batch and its client. */
export class Cursor {
  /** Whether the rest of the batch only reads, and no longer uses its stream. */
  isDetached = false;
  readonly #caller: Caller;
  readonly #full = Promise.withResolvers<void>();
  #entries: CursorEntry[] = [];
  /** How many of `#entries` the client has taken. */
  #takenCount = 0;
  #characters = 0;
  /** The first step that has not ended, and whether it has begun. */
  #step = 0;
  #hasBegun = false;
  #state: "running" | "ended" | "closed" = "running";
  /** Only one side waits at a time: the batch if the queue is full, the client if it is empty. */
  #wake: (() => void) | undefined;

  constructor(caller: Caller) {
    this.#caller = caller;
  }

  /** A cursor whose batch has finished, from the result of its request. */
  static of(result: StreamResult, caller: Caller): Cursor {
    const cursor = new Cursor(caller);
    assert(result.kind === "cursor" || result.kind === "error", "Cursor: not a cursor's result");
    cursor.end(result.kind === "cursor" ? result.entries : [result]);
    return cursor;
  }

  /** Resolves once the batch has to wait for the client. */
  get full(): Promise<void> {
    return this.#full.promise;
  }

  /** Total length of the entries that the client has not taken. */
  get characters(): number {
    return this.#characters;
  }

  get isRunning(): boolean {
    return this.#state === "running";
  }

  /** Whether no further entry will come. */
  get isDone(): boolean {
    return this.#state !== "running" && this.#characters === 0;
  }

  /** The batch calls this before further work. @throws {OperatingError} `canceled` */
  async waitForSpace(): Promise<void> {
    // A batch that waits needs its baton early. Unless it is detached, that baton can expire, so
    // such a batch waits only once it has outgrown any other response.
    const charactersMax = this.isDetached ? CURSOR_CHARACTERS_MAX : RESULT_BYTES_MAX;
    while (this.#characters >= charactersMax) {
      this.#full.resolve();
      await this.#changed();
    }
    if (this.#state === "closed") throw new OperatingError("canceled", "The cursor was closed");
  }

  /** Adds rows of a step that is still running. */
  addRows(at: number, { columns, rows }: StatementResult): void {
    if (!this.#hasBegun) this.#add([{ kind: "step_begin", step: at, columns }]);
    this.#hasBegun = true;
    this.#add(rows.map(rowEntry));
  }

  /** Ends a step, unless it has ended already. */
  endStep(outcome: StepOutcome, at: number): void {
    if (at < this.#step) return;
    this.#add(entriesOf(outcome, at).slice(this.#hasBegun && outcome?.kind === "ok" ? 1 : 0));
    this.#step = at + 1;
    this.#hasBegun = false;
  }

  /** Ends the batch with its last entries. */
  end(entries: readonly CursorEntry[] = []): void {
    this.#add(entries);
    if (this.#state === "running") this.#state = "ended";
  }

  /** Waits for entries, and removes some of them. @returns none only if it is done or for 0. */
  async take(countMax: number): Promise<readonly CursorEntry[]> {
    while (this.#characters === 0 && this.#state === "running") await this.#changed();
    const taken: CursorEntry[] = [];
    for (let characters = 0; taken.length < countMax && characters < CURSOR_CHARACTERS_MAX;) {
      const entry = this.#entries[this.#takenCount];
      if (entry === undefined) break;
      this.#takenCount++;
      this.#characters -= lengthOf(entry);
      characters += lengthOf(entry);
      taken.push(entry);
    }
    if (this.#takenCount * 2 >= this.#entries.length) {
      this.#entries = this.#entries.slice(this.#takenCount);
      this.#takenCount = 0;
    }
    this.#wake?.();
    return taken;
  }

  /** Drops the entries, and cancels the batch if it still runs. Idempotent. */
  close(): void {
    if (this.#state === "running") this.#caller.disconnect();
    this.#state = "closed";
    this.#entries = [];
    this.#characters = 0;
    this.#wake?.();
  }

  #add(entries: readonly CursorEntry[]): void {
    if (this.#state !== "running") return;
    for (const entry of entries) {
      this.#entries.push(entry);
      this.#characters += lengthOf(entry);
    }
    this.#wake?.();
  }

  #changed(): Promise<void> {
    return new Promise((resolve) => this.#wake = resolve);
  }
}

/** A skipped step has no entries. */
export function entriesOf(outcome: StepOutcome, step: number): readonly CursorEntry[] {
  if (outcome === undefined) return [];
  if (outcome.kind === "error") return [{ kind: "step_error", step, error: outcome.error }];
  const { columns, rows, changeCount, rowid } = outcome;
  return [
    { kind: "step_begin", step, columns },
    ...rows.map(rowEntry),
    { kind: "step_end", changeCount, rowid },
  ];
}

function rowEntry(row: string): CursorEntry {
  return { kind: "row", row };
}

/** V8 joins strings lazily, so this copies nothing. */
function lengthOf(entry: CursorEntry): number {
  return entryJson(entry).length;
}
