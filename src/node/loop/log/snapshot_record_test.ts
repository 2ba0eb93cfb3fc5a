/**
 * The log's snapshot record never moves backward (atomic snapshot install, S2).
 */
import { deepStrictEqual } from "node:assert/strict";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  settle,
  writePayload,
} from "../../testing/fakes.ts";

Deno.test("Node does not replace a snapshot record with an older one of the same generation", async () => {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  // In disk mode a database keeps its generation.
  stateMachine.snapshot = () =>
    Promise.resolve({ ...stateMachine.applied, generation: log.snapshotPoint.generation });
  const clock = new FakeClock();
  const node = makeTestNode({
    log,
    stateMachine: stateMachine.port,
    clock,
  });
  node.start();
  await settle();
  log.hang();
  const held = node.writes.write(writePayload(), 0);
  await settle();
  // Both wait for the log. The second was started with the record that precedes the first.
  const snapshot = node.compaction.snapshotOnRequest(undefined);
  await settle();
  const dropped = node.compaction.dropApplied();
  await settle();
  log.recover();
  for (let ms = 0; ms < 2_000; ms += 50) {
    clock.advance(50);
    await settle();
  }
  await Promise.all([held, snapshot, dropped]);
  deepStrictEqual(log.calls.slice(0, 2), ["marker 2", "purge 2"]);
  await node.stop();
});
