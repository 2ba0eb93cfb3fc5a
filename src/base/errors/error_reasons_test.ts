import { deepStrictEqual, ok } from "node:assert/strict";
import { hasReason, ReasonError, receivedError } from "./error_reasons.ts";

Deno.test("receivedError() knows the errors of released nodes, and they still know ours", () => {
  const released = [
    ["locked", "timeout", "database is locked: a transaction or a load holds the write lock"],
    ["no_peer", "internal", "cannot find peer"],
    ["precondition_failed", "internal", "precondition failed: the database has changed since"],
    [
      "transaction_conflict",
      "conflict",
      "the data that this transaction has seen was changed meanwhile: begin it again",
    ],
  ] as const;
  for (const [reason, code, message] of released) {
    ok(hasReason(receivedError(code, message), reason));
    ok(!hasReason(receivedError(code, `${message}?`), reason));
    const own = new ReasonError(reason);
    deepStrictEqual([own.code, own.message], [code, message]);
  }
});
