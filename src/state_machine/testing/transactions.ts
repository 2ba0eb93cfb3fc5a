/** Drives interactive transactions (F2) on a writer of this thread. */
import type { Statement } from "../../command/command.ts";
import type { TransactionStep } from "../../node/ports/step.ts";
import type {
  StepResult,
  WriterSteps,
  WriterStepsOptions,
} from "../../node/requests/transaction/writer_steps.ts";
import type { FileWriter } from "../writer/file_writer.ts";

export function stepsOn(writer: FileWriter): WriterStepsOptions["stateMachine"] {
  return {
    runStep: (step) => Promise.resolve(writer.runStep(step)),
    rollback: (id) => writer.rollback(id),
  };
}

/** The first step of a transaction that has the lock. */
export function firstStep(id: number, payload: Uint8Array): TransactionStep {
  return {
    ...{ id, payload, isWhole: true, earlierCount: 0, earlierMark: 0, format: 0, rowidEpoch: 0 },
    ...{ keepsReads: false, isConcurrent: false, mayTakeRowids: false, hasOtherReads: false },
    keepsRuns: false,
    ...{ nowMs: 0, sinceIndex: 0, turn: 0 },
  };
}

/** Runs one statement. A concurrent transaction goes on as if it had got the lock when it needs it. */
export async function runStatement(
  transaction: WriterSteps,
  statement: Statement,
): Promise<Pick<StepResult, "end"> & { readonly result: string }> {
  const outcome = await transaction.run([statement], { format: 0, mayTakeRowids: true });
  if (typeof outcome !== "string") {
    const [records = "{}"] = outcome.results;
    const result = typeof records === "string" ? records : new TextDecoder().decode(records);
    return { result, end: outcome.end };
  }
  transaction.onLocked();
  return await runStatement(transaction, statement);
}
