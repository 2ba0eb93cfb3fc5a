/** A leader that cannot commit names the voters that hold it up. */
import { deepStrictEqual, strictEqual } from "node:assert/strict";
import { COMMIT_STALL_MS, CommitStall, type CommitStallOptions } from "./commit_stall.ts";

Deno.test("CommitStall reports once why entries are not committed, and when they are again", () => {
  const log = { commit: 4, lastIndex: 5 };
  const members = [
    { id: 1, state: "replicate", match: 5, isLearner: false },
    { id: 2, state: "snapshot", match: 0, isLearner: false },
    { id: 3, state: "probe", match: 0, isLearner: false },
    { id: 4, state: "probe", match: 0, isLearner: true },
  ];
  const loop = {
    raft: { id: 1, role: "leader", state: { log }, status: () => ({ ...log, members }) },
    members: { members: members.map(({ id }) => ({ nodeId: id, name: `n${id}` })) },
    appendQueue: { isDiskFull: false },
  } as unknown as CommitStallOptions["loop"];
  const events: string[] = [];
  const stall = new CommitStall({
    loop,
    isConnected: (member) => member !== 3,
    onStall: (reason) => events.push(reason),
    onEnd: () => events.push("end"),
  });
  for (const nowMs of [0, COMMIT_STALL_MS - 1]) stall.onTick(nowMs);
  deepStrictEqual([events.length, stall.reason], [0, ""]);
  for (const nowMs of [COMMIT_STALL_MS, 2 * COMMIT_STALL_MS]) stall.onTick(nowMs);
  const reason =
    "entry 5 is not on a majority of the voters: n2 needs a snapshot first; n3 is unreachable";
  strictEqual(stall.reason, reason);
  log.commit = 5;
  stall.onTick(3 * COMMIT_STALL_MS);
  deepStrictEqual([events, stall.reason], [[reason, "end"], ""]);
});
