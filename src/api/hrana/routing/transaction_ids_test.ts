import { deepStrictEqual } from "node:assert/strict";
import { Caller } from "../stream/caller.ts";
import { TransactionIds } from "./transaction_ids.ts";

const BATON = `open-1-${"0".repeat(32)}`;

Deno.test("TransactionIds closes the stream whether the request or its abandonment arrives first", async () => {
  for (const order of [[false, true], [true, false]]) {
    const closed: unknown[] = [];
    const ids = new TransactionIds(({ baton, transactionId }) => {
      if (transactionId === undefined) closed.push(baton);
      return Promise.resolve({ baton: BATON, results: [] });
    });
    const caller = new Caller({ credentials: undefined, mayWrite: true });
    await ids.run(
      { baton: undefined, requests: [], transactionId: "other", abandons: true },
      caller,
    );
    for (const abandons of order) {
      deepStrictEqual(closed, []);
      await ids.run({ baton: undefined, requests: [], transactionId: "id", abandons }, caller);
    }
    deepStrictEqual(closed, [BATON]);
  }
});
