/**
 * Interactive transactions (F2), in which the client sees each statement's result before it sends
 * the next. The node runs all statements so far, returns the results of the new ones, and rolls
 * back. On commit, the same statements become one log entry, which takes effect only if it gives
 * the same results.
 *
 * This is optimistic concurrency control: no lock is held between statements, any node can serve
 * them, and a client that commits has seen the state it changes. Results are compared by digest
 * (integrity/result_digest.ts).
 */
import { type EntryChain, entryChainText, parseEntryChain } from "../../base/entry_chain.ts";
import type { ResultFormat } from "../../command/request.ts";
import type { SpeculationOutcome } from "../../node/ports.ts";
import type { BatchRunner } from "./batch_runner.ts";
import type { EntryRunner } from "./entry_runner.ts";
import { NO_ENTRY } from "../runaway/watchdog.ts";
import { Interruption, type InterruptionCause, type KnownFailure } from "./interruption.ts";
import { causeOf, isOutOfMemory } from "./statement_runner.ts";
import type { WriterContext } from "./writer_context.ts";

export interface SpeculationRequest {
  /** An execute command with all statements so far. Its expected digest is ignored. */
  readonly payload: Uint8Array;
  readonly format: ResultFormat;
  /** How many of the statements have already returned results to the client. */
  readonly answeredCount: number;
  /** The digest of those results. */
  readonly digest: string;
}

/** The rejection reason for statements that fill the live file's file system. */
export const DISK_FULL_REASON = "the disk is full";

/** Limits each run, because all writes wait for it. It is not in the log, so nothing can abort it. */
const LIMIT = { steps: 10_000_000, ms: 10_000 };
const THRESHOLDS = { decision: LIMIT, abort: { steps: Infinity, cpuMs: Infinity } };

/** One per writer. */
export class Speculator {
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #batches: BatchRunner;

  constructor(context: WriterContext, entries: EntryRunner, batches: BatchRunner) {
    this.#context = context;
    this.#entries = entries;
    this.#batches = batches;
  }

  /** Blocks apply while it runs, and leaves no changes. @throws {FatalError} */
  run(request: SpeculationRequest): SpeculationOutcome {
    const failures: KnownFailure[] = [];
    for (;;) {
      try {
        return this.#once(request, failures);
      } catch (error) {
        const cause = causeOf(error);
        if (cause.kind === "rolled_back") failures.push(cause.failure);
        else if (cause.kind !== "busy") return { kind: "refused", reason: REASONS[cause.kind] };
      }
    }
  }

  #once(request: SpeculationRequest, failures: readonly KnownFailure[]): SpeculationOutcome {
    const { payload, format, answeredCount } = request;
    const since: EntryChain = parseEntryChain(request.digest);
    const { monitor } = this.#context;
    return this.#batches.runAndRollBack(payload, (command) => {
      monitor.begin({
        index: NO_ENTRY,
        mode: "short",
        thresholds: THRESHOLDS,
        timeoutMs: LIMIT.ms,
      });
      try {
        const answer = this.#entries.speculate(command, { format, failures }, {
          answeredCount,
          digest: since,
        });
        if (answer === undefined) return { kind: "changed" };
        return { kind: "ran", ...answer, digest: entryChainText(answer.digest) };
      } catch (error) {
        monitor.throwIfStopped();
        throw isOutOfMemory(error) ? new Interruption({ kind: "oversized" }) : error;
      } finally {
        monitor.end();
      }
    });
  }
}

const TOO_LONG = "it takes too long for an interactive transaction: send it separately";

const REASONS: {
  readonly [kind in Exclude<InterruptionCause["kind"], "rolled_back" | "busy">]: string;
} = {
  long: TOO_LONG,
  stopped: TOO_LONG,
  oversized: "it needs too much memory for an interactive transaction: send it separately",
  outside: "cannot VACUUM from within a transaction",
  full: DISK_FULL_REASON,
};
