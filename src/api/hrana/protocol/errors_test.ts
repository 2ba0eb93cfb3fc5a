import { deepStrictEqual } from "node:assert/strict";
import { reasonText, receivedError } from "../../../base/errors/error_reasons.ts";
import { OperatingError } from "../../../base/errors/errors.ts";
import { transactionError } from "./errors.ts";

Deno.test("transactionError() returns SQLITE_BUSY only when a retry is safe", () => {
  const cases = [
    ["conflict", reasonText("transaction_conflict"), "SQLITE_BUSY"],
    ["internal", reasonText("transaction_conflict"), "SQLITE_BUSY"],
    ["conflict", "the leader has changed", "SQLITE_BUSY"],
    ["not_leader", "leader not found", "SQLITE_BUSY"],
    ["timeout", "it held the write lock for too long", "TIMEOUT"],
    ["internal", "FOREIGN KEY constraint failed", "SQLITE_CONSTRAINT"],
  ] as const;
  for (const [code, message, shown] of cases) {
    deepStrictEqual(transactionError(receivedError(code, message)), {
      message: `The transaction was rolled back: ${message}${
        message === reasonText("transaction_conflict") ? " (conflict)" : ""
      }`,
      code: shown,
    });
  }
  const message = "The write may still happen";
  deepStrictEqual(transactionError(new OperatingError("outcome_unknown", message)), {
    message,
    code: "OUTCOME_UNKNOWN",
  });
});
