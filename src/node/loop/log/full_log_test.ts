/**
 * A snapshot can free space in a full log even while entries are waiting for that space.
 */
import { ok, strictEqual } from "node:assert/strict";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  settle,
  writePayload,
} from "../../testing/fakes.ts";

Deno.test("Node.snapshot() does not queue behind entries that wait for the space it frees", async () => {
  const log = new MemoryLog();
  const clock = new FakeClock();
  const node = makeTestNode({
    log,
    stateMachine: new MemoryStateMachine(log).port,
    clock,
  });
  node.start();
  await settle();
  log.isFull = true;
  const written = node.writes.write(writePayload(), 0);
  await settle();
  const { purge } = log;
  log.purge = (index) => {
    log.isFull = false;
    return purge.call(log, index);
  };
  const snapshot = node.compaction.snapshotOnRequest(undefined);
  for (let ms = 0; ms < 2_000; ms += 50) {
    clock.advance(50);
    await settle();
  }
  ok(!log.isFull);
  ok(await snapshot);
  strictEqual((await written).raftIndex, log.lastIndex);
  await node.stop();
});
