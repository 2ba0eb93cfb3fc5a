/**
 * Shows long writes (A4) to the operator: the one that this node is running, and how many were
 * aborted. Every replica runs a long write, so each node reports its own run.
 */
import { runInBackground } from "../../../base/async/background.ts";
import { formatDuration } from "../../../base/formats/duration.ts";
import { type LogIndex, logIndex } from "../../../base/names/ids.ts";
import { databaseOf } from "../../../command/database_id.ts";
import { shortSqlOfCommand } from "../../../command/parsing/short_sql.ts";
import type { RunningWrite } from "../../../command/request.ts";
import type { Clock } from "../../../base/os/clock.ts";
import type { StatusTree } from "../../../base/telemetry/status_tree.ts";
import type { ApplyQueue } from "../../loop/apply/apply_queue.ts";
import type { DatabasesPort } from "../../ports/clients.ts";
import type { NodeObserver } from "../../member/node.ts";
import type { Decision } from "../../ports/apply.ts";
import type { LogPort } from "../../ports/log.ts";

/** How long a write runs before it is logged. */
export const SLOW_WRITE_MS = 10_000;

type Content = Pick<RunningWrite, "sql" | "database">;

export interface LongWritesOptions {
  readonly applyQueue: Pick<ApplyQueue, "longWrite" | "pending" | "appliedIndex">;
  readonly log: Pick<LogPort, "read">;
  readonly clock: Pick<Clock, "monotonicMs">;
  /** How long a write without a `db_timeout` may run. */
  readonly maxWriteMs: number;
  /** Called once for a write that has run for SLOW_WRITE_MS. */
  readonly onSlow: (write: Omit<RunningWrite, "sql">) => void;
  readonly onAborted: (decision: Decision & Pick<RunningWrite, "database">) => void;
  readonly nameOf: DatabasesPort["nameOf"];
  readonly onFatal: (error: unknown) => void;
}

/** One per node. */
export class LongWrites implements NodeObserver {
  readonly #options: LongWritesOptions;
  #slowIndex = 0;
  #abortedIndex = 0;
  #abortedCount = 0;
  /** Cached, because the entry may be large and the operator may poll. */
  #shown: { readonly index: number; readonly content: Content } | undefined;

  constructor(options: LongWritesOptions) {
    this.#options = options;
  }

  onTick(): void {
    const write = this.#current();
    if (write === undefined || write.elapsedMs < SLOW_WRITE_MS) return;
    if (write.index === this.#slowIndex) return;
    this.#slowIndex = write.index;
    this.#report(write, this.#options.onSlow);
  }

  onDecision(decision: Decision): void {
    // A decision is found again if the write restarts, for example after a spill.
    if (decision.decision !== "abort" || decision.index === this.#abortedIndex) return;
    this.#abortedIndex = decision.index;
    this.#abortedCount += 1;
    this.#report(decision, this.#options.onAborted);
  }

  /** The long or blocked write that holds up this node's apply, if any. */
  async running(): Promise<RunningWrite | undefined> {
    const write = this.#current();
    return write === undefined
      ? undefined
      : { ...write, ...await this.#contentAt(logIndex(write.index)) };
  }

  /** Has no SQL, because the `status` permission gives no access to data. */
  status(): StatusTree {
    const write = this.#current();
    return {
      aborted: this.#abortedCount,
      running_index: write?.index ?? 0,
      running_time: formatDuration(write?.elapsedMs ?? 0),
    };
  }

  /** How long the current long write has run; 0 if there is none. */
  get runningMs(): number {
    return this.#current()?.elapsedMs ?? 0;
  }

  get abortedCount(): number {
    return this.#abortedCount;
  }

  #current(): Omit<RunningWrite, "sql"> | undefined {
    const { applyQueue: { longWrite, pending, appliedIndex }, clock, maxWriteMs } = this.#options;
    if (pending?.state === "blocked") {
      return { index: pending.index, state: "blocked", elapsedMs: 0, limitMs: undefined };
    }
    // The writer's report can overtake the result of the batch before it.
    if (longWrite?.index !== appliedIndex + 1) return undefined;
    const { index, startedMs, timeoutMs } = longWrite;
    const elapsedMs = Math.round(clock.monotonicMs() - startedMs);
    if (pending === undefined) return { index, state: "decided", elapsedMs, limitMs: undefined };
    return { index, state: longWrite.state, elapsedMs, limitMs: timeoutMs || maxWriteMs };
  }

  /** Adds the database, which only the entry tells. */
  #report<Event extends { readonly index: number }>(
    event: Event,
    listener: (event: Event & Content) => void,
  ): void {
    const reported = this.#contentAt(logIndex(event.index)).then((content) =>
      listener({ ...event, ...content })
    );
    runInBackground(reported, this.#options.onFatal);
  }

  async #contentAt(index: LogIndex): Promise<Content> {
    if (this.#shown?.index === index) return this.#shown.content;
    const range = { from: index, to: logIndex(index + 1), sizeBytesMax: Infinity };
    // No entry is found if a snapshot from the leader has just replaced the log.
    const [entry] = await this.#options.log.read(range);
    const sql = entry === undefined ? "" : shortSqlOfCommand(entry.payload);
    const database = entry && this.#options.nameOf(databaseOf(entry.payload));
    this.#shown = { index, content: { sql, ...database && { database } } };
    return this.#shown.content;
  }
}
