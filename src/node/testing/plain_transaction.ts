/** A transaction whose client sends each statement once, and gets no baton. */
import type { Results } from "../../command/hrana/result_records.ts";
import { attemptAt, type ParsedRequest } from "../../command/request.ts";
import type { StreamsPort } from "../ports/clients.ts";
import type { TransactionClient, TransactionOptions } from "../ports/transaction.ts";

export interface PlainTransaction {
  readonly isOpen: boolean;
  run(body: ParsedRequest): Promise<Results>;
  rollback(): Promise<boolean>;
}

/** Its methods throw `InterruptedError` where a commit may have taken effect. */
export async function beginPlainly(
  host: Pick<StreamsPort, "newTransaction" | "timeMs">,
  options: Partial<TransactionOptions> & Pick<TransactionOptions, "entropy">,
): Promise<PlainTransaction> {
  const id = options.entropy.bytes(12).toHex();
  const client: TransactionClient = {
    attempt: attemptAt(host.timeMs, id, true),
    effects: { mayWrite: false, mayCommit: false, writesOutside: false },
    mayWrite: true,
    scoped: (id) => `${id}:`,
  };
  const transaction = host.newTransaction({
    ...{ mayWrite: true, beginsWriting: false, isConcurrent: false, beginsItself: false },
    ...{ sizeBytesMax: 1024 * 1024, onLockExpired: () => {} },
    ...options,
  });
  await transaction.begin(client, id);
  return {
    get isOpen(): boolean {
      return transaction.isOpen;
    },
    run: (body) => transaction.run(client, { body, describes: false }),
    rollback: () => transaction.rollback(client),
  };
}
