import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { PendingQuery } from "./pending_query.ts";
import { creditsOf } from "../../channels/reader_messages.ts";

Deno.test("PendingQuery.piece() returns exactly the credits that a chunk cost, however it is split", async () => {
  for (const length of [0, 1, 65_535, 300_000, 1_000_000]) {
    const query = new PendingQuery({
      ...{
        ticket: 1,
        id: undefined,
        flags: 0,
        timeoutMs: 0,
        addedMs: 0,
        body: { kind: "sql", text: "" },
      },
    });
    let credits = 0;
    const queued: number[] = [];
    query.piece(new Uint8Array(length), {
      index: 1,
      isLast: true,
      host: {
        onQueued: (bytes) => queued.push(bytes),
        onConsumed: (taken) => credits += taken,
        onCanceled: () => {},
      },
    });
    const outcome = await query.outcome;
    const results = outcome.kind === "answer" ? outcome.results : undefined;
    strictEqual((await new Response(results).bytes()).length, length);
    strictEqual(credits, creditsOf(length), String(length));
    deepStrictEqual(queued, [length, -length]);
  }
});
