import { deepStrictEqual, rejects } from "node:assert/strict";
import { type ErrorCode, OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { answerWrite, resultOfWrite } from "./forwarded_writes.ts";

function answer({ code, sizes = [1] }: { code?: ErrorCode; sizes?: number[] }) {
  const writes = sizes.map((sizeBytes) => ({ format: 0, sizeBytes }));
  return answerWrite(writes, Uint8Array.of(3), ({ payload }) => {
    if (code !== undefined) throw new OperatingError(code, "no");
    return Promise.resolve({ results: `[${payload}]`, raftIndex: logIndex(7) });
  });
}

Deno.test("answerWrite() responds as 0.7 expects, and resultOfWrite() reads that", async () => {
  deepStrictEqual((await answer({})).results, '[{"results":"[3]","index":7}]');
  deepStrictEqual(
    (await answer({ code: "conflict" })).results,
    '[{"code":"conflict","error":"no"}]',
  );
  deepStrictEqual(await resultOfWrite(await answer({})), { results: "[3]", raftIndex: 7 });
  await rejects(resultOfWrite(await answer({ code: "key_reused" })), { code: "key_reused" });
  // A stopping leader's successor must get the write.
  await rejects(resultOfWrite(await answer({ code: "not_ready" })), { code: "not_leader" });
  await rejects(resultOfWrite({ results: "[]", raftIndex: 0 }), { code: "outcome_unknown" });
  for (const sizes of [[], [2], [1, 0]]) {
    await rejects(resultOfWrite(await answer({ sizes })), { code: "bad_request" });
  }
});
