/**
 * Which errors are results of a statement. Their effects are tested at the level of entries.
 */
import { deepStrictEqual } from "node:assert/strict";
import { ResultCode, SqliteError } from "../../../sqlite/errors.ts";
import { isResultOfStatement } from "./statement_runner.ts";

Deno.test("isResultOfStatement() treats a statement that conflicts with itself as failed, not as retryable (A3)", () => {
  const { ERROR, CONSTRAINT, BUSY, LOCKED, FULL, IOERR, NOMEM, INTERRUPT } = ResultCode;
  const verdicts = [ERROR, CONSTRAINT, BUSY, LOCKED, FULL, IOERR, NOMEM, INTERRUPT].map((code) =>
    isResultOfStatement(new SqliteError(code, "Failed"))
  );
  deepStrictEqual(verdicts, [true, true, true, true, false, false, false, false]);
});
