/**
 * The commit of a concurrent transaction (F6). Usually its entry just follows the others, takes its
 * time and rowids there, and fails if that changes a result. A transaction that may have been
 * overtaken first runs again in a turn with the lock (commit_turns.ts).
 */
import { hasReason, ReasonError } from "../../../base/errors/error_reasons.ts";
import { RECORDS_FORMAT } from "../../../command/hrana/result_records.ts";
import type { WriteOutcome } from "../../loop/write/proposals.ts";
import type { MemberWrites } from "../../member/write/member_writes.ts";
import type { TurnMember } from "../../member/lock/commit_turns.ts";
import type { DatabaseLock } from "../../member/lock/database_locks.ts";
import type { LockTicket } from "../../member/lock/write_lock.ts";
import type { WriterSteps } from "./writer_steps.ts";

/** An entry that fails has no effect, so another can follow it. */
const ENTRIES_MAX = 3;

/** The turn releases the lock, after all its entries. */
const IN_TURN = { release: (): void => {} };

export interface ConcurrentCommitOptions {
  readonly writes: Pick<MemberWrites, "commit">;
  readonly shared: DatabaseLock;
  readonly transaction: WriterSteps;
  readonly entry: Uint8Array;
  /** Throws unless this node still leads in the transaction's term. */
  readonly assertLeading: () => void;
}

export class ConcurrentCommit {
  readonly #options: ConcurrentCommitOptions;
  #entry: Uint8Array;
  #failedCount = 0;

  constructor(options: ConcurrentCommitOptions) {
    this.#options = options;
    this.#entry = options.entry;
  }

  /** @param ticket set if it has the lock, which is released. @throws as `MemberWrites.commit`. */
  async run(ticket?: LockTicket): Promise<WriteOutcome> {
    const { shared: { lock, heldRowids, commitTurns }, transaction } = this.#options;
    const rank = heldRowids.rankOf(transaction.id);
    const member: TurnMember<WriteOutcome> = {
      rank,
      prepare: (turn) => this.#isInDoubt ? this.#runAgain(turn) : Promise.resolve("last"),
      propose: () => this.#propose(IN_TURN),
    };
    // It would wait for a turn anyway, and then be overtaken by the members.
    const joinsTurn = this.#isInDoubt || ticket === undefined && rank > 0 && commitTurns.isBusy;
    try {
      return await (joinsTurn ? commitTurns.commit(member, ticket) : this.#propose(ticket));
    } catch (error) {
      if (!(error instanceof FailedEntry)) throw error;
    }
    if (++this.#failedCount === ENTRIES_MAX) throw new ReasonError("transaction_conflict");
    // Most conflicts show without the lock, together with their statement.
    if (!lock.isExclusive) await this.#runAgain(0);
    return await this.run();
  }

  get #isInDoubt(): boolean {
    const { shared: { heldRowids }, transaction } = this.#options;
    return this.#failedCount > 0 || transaction.isOvertaken ||
      heldRowids.mayBeOvertaken(transaction.id);
  }

  async #runAgain(turn: number): ReturnType<TurnMember<WriteOutcome>["prepare"]> {
    const { transaction } = this.#options;
    const outcome = await transaction.run([], {
      format: RECORDS_FORMAT,
      mayTakeRowids: true,
      turn,
    });
    if (outcome === "needs_turn") return outcome;
    const entry = typeof outcome === "string" ? undefined : transaction.entry();
    if (entry === undefined) throw new ReasonError("transaction_conflict");
    this.#entry = entry;
    return transaction.isOvertaken ? "placed" : "last";
  }

  async #propose(ticket: Pick<LockTicket, "release"> | undefined): Promise<WriteOutcome> {
    const { writes, shared, transaction, assertLeading } = this.#options;
    try {
      assertLeading();
      shared.heldRowids.onProposed(transaction.id);
      return await writes.commit(this.#entry, { format: RECORDS_FORMAT, ticket });
    } catch (error) {
      ticket?.release();
      // Its foreign keys held at its last statement, so another write has broken them.
      const hasFailed = hasReason(error, "transaction_conflict") || hasReason(error, "foreign_key");
      throw hasFailed ? new FailedEntry() : error;
    }
  }
}

/** The entry was applied, and has given other results. */
class FailedEntry extends Error {}
