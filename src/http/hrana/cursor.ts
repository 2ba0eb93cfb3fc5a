/**
 * Cursors, which return a batch's results as a sequence of entries. A cursor runs as a pipeline
 * with one request of Dust's own type `cursor`, so that it can be forwarded like any other. Only
 * the node that has the client streams it; a forwarded one is built in memory.
 */
import { OperatingError } from "../../base/errors.ts";
import { CURSOR_CHARACTERS_MAX } from "../limits.ts";
import type { StepOutcome } from "./batch.ts";
import type { Caller } from "./caller.ts";
import { membersOf, RESULT_BYTES_MAX } from "./outcomes.ts";
import { type Pipeline, readPipeline, type Step } from "./request.ts";
import type { Rows } from "./result_pieces.ts";
import { changeMembers, columnsOf, rowsOf } from "./statement_result.ts";

const RESULT_HEAD = '{"type":"ok","response":{"type":"cursor","entries":';

/** Parses the body of POST /v3/cursor. @throws as `readPipeline` */
export function cursorPipeline(text: string): Pipeline {
  const { baton, batch } = readPipeline(text);
  return { baton, requests: [{ type: "cursor", batch }] };
}

/** The member of a cursor request's response that holds its entries. */
export function cursorMember(steps: readonly Step[], outcomes: readonly StepOutcome[]): string {
  const entries = steps.flatMap((step, at) => entriesOf(outcomes[at], { step, at }));
  return `"entries":[${entries.join()}]`;
}

/** A bounded queue of entries in JSON, between a running batch and its client. */
export class Cursor {
  /** Whether the rest of the batch only reads, and no longer uses its stream. */
  isDetached = false;
  readonly #caller: Caller;
  readonly #full = Promise.withResolvers<void>();
  #entries: string[] = [];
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
  static of(result: string, caller: Caller): Cursor {
    const cursor = new Cursor(caller);
    // A failure of the whole request has the same form as the entry for it.
    const isDone = result.startsWith(RESULT_HEAD);
    cursor.end(isDone ? membersOf(result.slice(RESULT_HEAD.length, -"}}".length)) : [result]);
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
  addRows(at: number, { head, rows }: Rows): void {
    if (!this.#hasBegun) this.#add([beginEntry(at, head)]);
    this.#hasBegun = true;
    this.#add(rows.map(rowEntry));
  }

  /** Ends a step, unless it has ended already. */
  endStep(outcome: StepOutcome, where: { readonly step: Step; readonly at: number }): void {
    if (where.at < this.#step) return;
    this.#add(entriesOf(outcome, where).slice(this.#hasBegun && outcome?.kind === "ok" ? 1 : 0));
    this.#step = where.at + 1;
    this.#hasBegun = false;
  }

  /** Ends the batch with its last entries. */
  end(entries: readonly string[] = []): void {
    this.#add(entries);
    if (this.#state === "running") this.#state = "ended";
  }

  /** Waits for entries, and removes some of them. @returns none only if it is done or for 0. */
  async take(countMax: number): Promise<readonly string[]> {
    while (this.#characters === 0 && this.#state === "running") await this.#changed();
    const taken: string[] = [];
    for (let characters = 0; taken.length < countMax && characters < CURSOR_CHARACTERS_MAX;) {
      const entry = this.#entries[this.#takenCount];
      if (entry === undefined) break;
      this.#takenCount++;
      this.#characters -= entry.length;
      characters += entry.length;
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

  #add(entries: readonly string[]): void {
    if (this.#state !== "running") return;
    for (const entry of entries) {
      this.#entries.push(entry);
      this.#characters += entry.length;
    }
    this.#wake?.();
  }

  #changed(): Promise<void> {
    return new Promise((resolve) => this.#wake = resolve);
  }
}

/** A skipped step has no entries. */
function entriesOf(
  outcome: StepOutcome,
  { step: { stmt }, at }: { readonly step: Step; readonly at: number },
): readonly string[] {
  if (outcome === undefined) return [];
  if (outcome.kind === "error") {
    return [`{"type":"step_error","step":${at},"error":${JSON.stringify(outcome.error)}}`];
  }
  const { result } = outcome;
  return [
    beginEntry(at, result),
    ...membersOf(rowsOf(result, stmt)).map(rowEntry),
    `{"type":"step_end",${changeMembers(result, stmt)}}`,
  ];
}

function beginEntry(at: number, result: string): string {
  return `{"type":"step_begin","step":${at},"cols":${columnsOf(result)}}`;
}

function rowEntry(row: string): string {
  return `{"type":"row","row":${row}}`;
}
