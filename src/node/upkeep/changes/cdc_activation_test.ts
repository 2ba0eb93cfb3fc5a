import { deepStrictEqual } from "node:assert/strict";
import { notLeader } from "../../../base/errors/errors.ts";
import type { Command } from "../../../command/command.ts";
import { CdcActivation } from "./cdc_activation.ts";

Deno.test("CdcActivation turns on change events as soon as this node becomes the leader", async () => {
  const failures: unknown[] = [];
  const kept: number[] = [];
  const node = {
    isLeader: false,
    writeCommand: (command: Command) => {
      const { deliveredIndex } = command as { deliveredIndex: number };
      kept.push(deliveredIndex);
      return Promise.reject(notLeader());
    },
  };
  const changes = new CdcActivation({
    status: node,
    writes: node,
    onFatal: (error) => void failures.push(error),
  });
  const counts = [false, true, true, false, true].map((isLeader) => {
    node.isLeader = isLeader;
    changes.onRoleChanged();
    return kept.length;
  });
  await Promise.resolve();
  deepStrictEqual([counts, kept, failures], [[0, 1, 1, 1, 2], [0, 0], []]);
});
