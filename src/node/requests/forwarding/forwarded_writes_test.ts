import { deepStrictEqual, ok, rejects } from "node:assert/strict";
import { OperatingError } from "../../../base/errors.ts";
import { RESULTS_TOTAL_LENGTH_MAX } from "../../../command/results_budget.ts";
import { executeWrites, resultOfWrite } from "./forwarded_writes.ts";

Deno.test("executeWrites() gives each write its own result, and resultOfWrite() reads one", async () => {
  const run = async (...bytes: number[]) => {
    const writes = bytes.map((format) => ({ format, sizeBytes: 1 }));
    const results = await executeWrites(
      { writes, body: Uint8Array.from(bytes) },
      ([byte = 0], { format }) => {
        if (byte > 9) {
          throw new OperatingError(
            byte === 10 ? "not_ready" : "key_reused",
            `not ${byte}`,
          );
        }
        return Promise.resolve({ results: `[${byte}]`, raftIndex: format });
      },
    );
    return { results, raftIndex: 0 };
  };
  deepStrictEqual(JSON.parse((await run(1, 20, 3)).results), [
    { results: "[1]", index: 1 },
    { code: "key_reused", error: "not 20" },
    { results: "[3]", index: 3 },
  ]);
  deepStrictEqual(await resultOfWrite(await run(3)), { results: "[3]", raftIndex: 3 });
  await rejects(resultOfWrite(await run(20)), { code: "key_reused" });
  // A stopping leader's successor must get the write.
  await rejects(resultOfWrite(await run(10)), { code: "not_leader" });
  await rejects(resultOfWrite(await run()), { code: "outcome_unknown" });
});

Deno.test("executeWrites() limits the total size of results: twenty of 30 MB would crash the leader", async () => {
  const writes = Array.from({ length: 3 }, () => ({ format: 0, sizeBytes: 0 }));
  const results = JSON.stringify(["x".repeat(RESULTS_TOTAL_LENGTH_MAX / 2)]);
  const answers = JSON.parse(
    await executeWrites(
      { writes, body: new Uint8Array(0) },
      () => Promise.resolve({ results, raftIndex: 1 }),
    ),
  );
  ok(answers[0].results === results);
  deepStrictEqual(answers.slice(1).map(({ code }: { code: string }) => code), [
    "conflict",
    "conflict",
  ]);
});
