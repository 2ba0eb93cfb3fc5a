/**
 * The marker of the log goes forward, whoever writes one (rule S2).
 */
import { deepStrictEqual } from "node:assert/strict";
import { FakeClock } from "../../os/testing/fake_clock.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  settle,
  writePayload,
} from "../testing/fakes.ts";

Deno.test("Node takes no marker back to an older one of the same generation, which the log no longer holds", async () => {
  const log = new MemoryLog();
  const stateMachine = new MemoryStateMachine(log);
  // On disk a state has one generation for life.
  stateMachine.snapshot = () =>
    Promise.resolve({ ...stateMachine.applied, generation: log.marker.generation });
  const clock = new FakeClock();
  const node = makeTestNode({
    log,
    stateMachine: stateMachine.port,
    clock,
  });
  node.start();
  await settle();
  log.hang();
  const held = node.write(writePayload(), 0);
  await settle();
  // Both wait for the log, and the second was begun with the marker before the first.
  const snapshot = node.snapshot(undefined);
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
