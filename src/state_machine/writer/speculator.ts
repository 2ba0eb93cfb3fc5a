/**
 * Interactive transactions (rule F2), whose client wants to see what each statement does before it sends the next one.
 * A node runs all statements of one so far, tells what the new ones answer, and undoes everything. When the client
 * commits, the same statements are one entry of the log, which changes nothing unless it answers the same.
 *
 * So nothing is locked while a client thinks, any node can do it, and whoever commits has seen the state that it
 * changes. A digest stands for the answers (integrity/result_digest.ts).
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

/** What to run. */
export interface SpeculationRequest {
  /** An execute command with all statements; what it expects does not count. */
  readonly payload: Uint8Array;
  readonly format: ResultFormat;
  /** So many of the statements have been answered, */
  readonly answeredCount: number;
  /** and this was the digest behind them. */
  readonly digest: string;
}

/** Why statements are refused that fill the live file's file system. */
export const DISK_FULL_REASON = "the disk is full";

/** All writes wait meanwhile, each time: in steps of SQLite, as a client's timeout counts. */
const TIMEOUT_MS = 1_000;

/** See the file's header. One per writer. */
export class Speculator {
  readonly #context: WriterContext;
  readonly #entries: EntryRunner;
  readonly #batches: BatchRunner;

  constructor(context: WriterContext, entries: EntryRunner, batches: BatchRunner) {
    this.#context = context;
    this.#entries = entries;
    this.#batches = batches;
  }

  /** Nothing is applied meanwhile, and nothing of it stays. @throws {FatalError} */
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
    const { budget, record } = this.#context;
    return this.#batches.rehearse(payload, (command) => {
      const { softLimitSteps } = record;
      const limits = { softLimitSteps, timeoutMs: TIMEOUT_MS };
      budget.open({ index: NO_ENTRY, mode: "apply", ...limits });
      try {
        const answer = this.#entries.speculate(command, { format, failures }, {
          answeredCount,
          digest: since,
        });
        if (answer === undefined) return { kind: "changed" };
        return { kind: "ran", ...answer, digest: entryChainText(answer.digest) };
      } catch (error) {
        const isOversized = budget.isOversized || isOutOfMemory(error);
        throw isOversized ? new Interruption({ kind: "oversized" }) : error;
      } finally {
        budget.leave();
      }
    });
  }
}

const REASONS: {
  readonly [kind in Exclude<InterruptionCause["kind"], "rolled_back" | "busy">]: string;
} = {
  exhausted: "it takes too long for an interactive transaction: send it by itself",
  oversized: "it needs too much memory for an interactive transaction: send it by itself",
  outside: "cannot VACUUM from within a transaction",
  full: DISK_FULL_REASON,
};
