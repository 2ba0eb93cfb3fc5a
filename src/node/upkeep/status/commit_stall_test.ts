/** A leader that cannot commit names the voters that hold it up. */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { asNodeParts } from "../../testing/exposed_node.ts";
import { COMMIT_STALL_MS, CommitStall } from "./commit_stall.ts";

Deno.test("CommitStall reports once why entries are not committed, and when they are again", () => {
  const members = [
    { id: 1, state: "replicate", match: 5, isLearner: false },
    { id: 2, state: "snapshot", match: 0, isLearner: false },
    { id: 3, state: "probe", match: 0, isLearner: false },
    { id: 4, state: "probe", match: 0, isLearner: true },
  ];
  const node = {
    ...{ id: 1, isLeader: true, commitIndex: 4, lastIndex: 5 },
    progress: () => members,
    row: (id: number) => ({ name: `n${id}` }),
    linkTo: (member: number) => member === 3 ? "down" : "good",
  };
  const events: string[] = [];
  const stall = new CommitStall({
    ...asNodeParts(node),
    onStall: (reason) => events.push(reason),
    onEnd: () => events.push("end"),
  });
  for (const nowMs of [0, COMMIT_STALL_MS - 1]) stall.onTick(nowMs);
  deepStrictEqual([events.length, stall.reason], [0, ""]);
  for (const nowMs of [COMMIT_STALL_MS, 2 * COMMIT_STALL_MS]) stall.onTick(nowMs);
  const reason =
    "entry 5 is not on a majority of the voters: n2 needs a snapshot first; n3 is unreachable";
  strictEqual(stall.reason, reason);
  node.commitIndex = 5;
  stall.onTick(3 * COMMIT_STALL_MS);
  deepStrictEqual([events, stall.reason], [[reason, "end"], ""]);
});
