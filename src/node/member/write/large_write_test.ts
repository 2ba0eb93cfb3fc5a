/**
 * A large write that does not fit on the disk is rejected before it is proposed (error classes,
 * A3).
 */
import { rejects, strictEqual } from "node:assert/strict";
import { LARGE_ENTRY_BYTES } from "../../../base/limits.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import {
  makeTestNode,
  MemoryLog,
  MemoryStateMachine,
  settle,
  writePayload,
} from "../../testing/fakes.ts";

Deno.test("Node.write() rejects a large write that does not fit on the disk, and accepts a small one (A3)", async () => {
  const payload = writePayload(`INSERT INTO t VALUES('${"x".repeat(LARGE_ENTRY_BYTES)}')`);
  let freeBytes = 3 * payload.length - 1;
  const log = Object.assign(new MemoryLog(), { freeBytes: () => Promise.resolve(freeBytes) });
  const node = makeTestNode({
    log,
    stateMachine: new MemoryStateMachine(log).port,
    clock: new FakeClock(),
  });
  node.start();
  await settle();
  const { lastIndex } = log;
  await rejects(node.writes.write(payload, 0), { code: "disk_full" });
  strictEqual(log.lastIndex, lastIndex);
  await node.writes.write(writePayload(), 0);
  freeBytes += 1;
  await node.writes.write(payload, 0);
  strictEqual(log.lastIndex, lastIndex + 2);
  await node.stop();
});
