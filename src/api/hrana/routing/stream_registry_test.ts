import { deepStrictEqual, rejects, strictEqual } from "node:assert/strict";
import { NEW_CONNECTION } from "../../../command/connection_state.ts";
import { attemptAt } from "../../../command/request.ts";
import type { StreamsPort } from "../../../node/ports/clients.ts";
import { pagedResultBytesMax } from "../../../base/os/deno_memory.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { Caller } from "../stream/caller.ts";
import type { ConnectionOptions } from "../stream/connection.ts";
import { HranaStream } from "../stream/stream.ts";
import { StreamRegistry } from "./stream_registry.ts";

Deno.test("a pipeline whose relay has given up begins no transaction, but the next one may", async () => {
  const relayLeases = { grant: () => () => {}, poll() {} };
  const transaction = { isOpen: true, begin() {}, abort() {} };
  const host = { relayLeases, newTransaction: () => transaction } as unknown as StreamsPort;
  const registry = new StreamRegistry({ clock: new FakeClock(), idleMsMax: 1, host });
  const stream = new HranaStream({ host } as unknown as ConnectionOptions, NEW_CONNECTION);
  const caller = new Caller({
    credentials: undefined,
    mayWrite: true,
    attempt: attemptAt(1, "a", true),
  });
  const begin = () => stream.handle({ type: "execute", stmt: { sql: "BEGIN" } }, caller);
  registry.beginRelay(stream, { baton: "first", relay: 2 });
  registry.revoke("first");
  await rejects(begin(), { code: "conflict" });
  strictEqual(stream.isInTransaction, false);
  registry.keep("second", stream);
  registry.take("second");
  await begin();
  strictEqual(stream.isInTransaction, true);
});

Deno.test("a transaction is rolled back if the paged results of others leave no space for its own", () => {
  const host = {} as StreamsPort;
  const registry = new StreamRegistry({ clock: new FakeClock(), idleMsMax: 1, host });
  const aborted: string[] = [];
  const keep = (baton: string) => {
    const stream = {
      stored: { characters: 0 },
      pagedBytes: pagedResultBytesMax(),
      abortTransaction() {
        aborted.push(baton);
        stream.pagedBytes = 0;
      },
    };
    registry.keep(baton, stream as unknown as HranaStream);
  };
  ["a", "b", "c"].forEach(keep);
  registry.take("a");
  ["d", "e"].forEach(keep);
  deepStrictEqual(aborted, ["c", "e"]);
});
