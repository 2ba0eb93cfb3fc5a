/**
 * Runs a generated entry as an interactive transaction (F2) on the leader, one statement at a time.
 * The entry that results is what all replicas then apply.
 */
import { isCode } from "../../../src/base/errors/errors.ts";
import { encodeCommand, stampCommand } from "../../../src/command/command_encoder.ts";
import { HeldRowids } from "../../../src/node/member/lock/held_rowids.ts";
import { WriterSteps } from "../../../src/node/requests/transaction/writer_steps.ts";
import { runStatement, stepsOn } from "../../../src/state_machine/testing/transactions.ts";
import type { FileWriter } from "../../../src/state_machine/writer/file_writer.ts";
import type { GeneratedEntry } from "./generated_log.ts";

/** In every so many transactions the writer is taken away once, so that they run again. */
const SUSPENDED_TURN = 4;

export interface InteractiveOutcome {
  /** The stamped command; a barrier if the transaction has committed nothing. */
  readonly payload: Uint8Array;
  /** The JSON results of the generated statements that ran. */
  readonly results: readonly string[];
}

/** @throws {OperatingError} `conflict` if a statement gives another result when it runs again. */
export async function runInteractive(
  writer: FileWriter,
  entry: GeneratedEntry,
): Promise<InteractiveOutcome> {
  const { number: id, nowMs, seed, connection, statements } = entry;
  const transaction = new WriterSteps({
    id,
    stateMachine: stepsOn(writer),
    // Every second one is concurrent (F6), and so runs again before each statement.
    hasLock: id % 2 === 0,
    rowids: new HeldRowids(),
    start: { nowMs, seed: [Number(seed & 0xffff_ffffn), Number(seed >> 32n)] },
    connection,
    sizeBytesMax: Infinity,
  });
  const steps = [{ sql: "BEGIN", values: [] }, ...statements, { sql: "COMMIT", values: [] }];
  const results: string[] = [];
  let committed: Uint8Array | undefined;
  try {
    for (const [at, { sql, values }] of steps.entries()) {
      if (at === 3 && id % SUSPENDED_TURN === 0) writer.rollback(id);
      const { result, end } = await runStatement(transaction, {
        sql,
        positional: values,
        named: [],
      });
      results.push(result);
      committed = end?.entry?.slice();
      if (end !== undefined) break;
    }
  } catch (error) {
    // The writer has ended it, for example after RAISE(ROLLBACK) or an endless statement.
    if (!isCode(error, "internal")) throw error;
  } finally {
    transaction.close();
  }
  const payload = committed ?? encodeCommand({ kind: "barrier" });
  stampCommand(payload, entry);
  return { payload, results: results.slice(1) };
}
