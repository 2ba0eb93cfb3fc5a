import { ok, strictEqual } from "node:assert/strict";
import { AssertionError } from "../../base/errors/assert.ts";
import { FatalError, OperatingError } from "../../base/errors/errors.ts";
import { ResultCode, SqliteError } from "../../sqlite/errors.ts";
import { describeError, exitStatusOf } from "./crash.ts";

Deno.test("exitStatusOf() distinguishes bugs, fatal errors and operating errors", () => {
  strictEqual(exitStatusOf(new AssertionError("x")), 70);
  strictEqual(exitStatusOf(new TypeError("x")), 70);
  strictEqual(exitStatusOf("x"), 70);
  strictEqual(exitStatusOf(new FatalError(74, "x")), 74);
  strictEqual(exitStatusOf(new FatalError(65, "x")), 65);
  strictEqual(exitStatusOf(new OperatingError("bad_request", "x")), 1);
});

Deno.test("describeError() is one sentence for operators, and a stack for bugs", () => {
  const cause = new Error("disk on fire");
  strictEqual(
    describeError(new FatalError(74, "Cannot sync log", { cause })),
    "fatal: Cannot sync log (cause: disk on fire)\n",
  );
  strictEqual(
    describeError(new FatalError(74, "Cannot sync log: disk on fire", { cause })),
    "fatal: Cannot sync log: disk on fire\n",
  );
  strictEqual(describeError(new OperatingError("timeout", "Too late")), "fatal: Too late\n");
  const bug = describeError(new AssertionError("commitTo: past last index"));
  ok(
    bug.startsWith("fatal: this is a bug in Dust: AssertionError: commitTo: past last index\n"),
    bug,
  );
  ok(bug.includes("crash_test.ts"));
  ok(describeError(new TypeError("odd", { cause })).endsWith("(cause: disk on fire)\n"));
  strictEqual(describeError("text"), "fatal: unexpected error: text\n");
});

Deno.test("a system error is reported as one sentence, not as a bug", () => {
  const message = "EACCES: permission denied, mkdir 'data/state/live'";
  const refused = Object.assign(new Error(message), { code: "EACCES" });
  strictEqual(
    describeError(refused),
    `fatal: ${message}; all files in the data directory must belong to the user that runs the node\n`,
  );
  strictEqual(exitStatusOf(refused), 74);
  // Deno sets no code on this error.
  const failed = new Error("Input/output error (os error 5)");
  strictEqual(exitStatusOf(failed), 74);
  const unknown = Object.assign(new Error("refused"), { code: "ECONNREFUSED" });
  ok(describeError(unknown).startsWith("fatal: unexpected error: Error: refused\n    at "));
  strictEqual(exitStatusOf(unknown), 70);
});

Deno.test("an unhandled SQLite I/O error is reported as a disk failure, not as an operating error", () => {
  const error = new SqliteError(ResultCode.IOERR_WRITE, "disk I/O error", -1);
  strictEqual(describeError(error), "fatal: Cannot go on: SQLite reported 778: disk I/O error\n");
  strictEqual(exitStatusOf(error), 74);
});
