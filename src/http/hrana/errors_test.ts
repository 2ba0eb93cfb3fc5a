import { deepStrictEqual } from "node:assert/strict";
import { OperatingError } from "../../base/errors.ts";
import { TRANSACTION_CONFLICT_MESSAGE } from "../../command/request.ts";
import { transactionError } from "./errors.ts";

Deno.test("transactionError() returns SQLITE_BUSY only when a retry is safe", () => {
  const cases = [
    ["conflict", TRANSACTION_CONFLICT_MESSAGE, "SQLITE_BUSY"],
    ["internal", TRANSACTION_CONFLICT_MESSAGE, "SQLITE_BUSY"],
    ["conflict", "the leader has changed", "SQLITE_BUSY"],
    ["not_leader", "leader not found", "SQLITE_BUSY"],
    ["timeout", "it held the write lock for too long", "TIMEOUT"],
    ["internal", "FOREIGN KEY constraint failed", "SQLITE_CONSTRAINT"],
  ] as const;
  for (const [code, message, shown] of cases) {
    deepStrictEqual(transactionError(new OperatingError(code, message)), {
      message: `The transaction was rolled back: ${message}`,
      code: shown,
    });
  }
  const message = "The write may still happen";
  deepStrictEqual(transactionError(new OperatingError("outcome_unknown", message)), {
    message,
    code: "OUTCOME_UNKNOWN",
  });
});
