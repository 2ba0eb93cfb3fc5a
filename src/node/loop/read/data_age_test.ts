import { strictEqual } from "node:assert/strict";
import { logIndex, nodeId, term } from "../../../base/names/ids.ts";
import type { HeartbeatMessage } from "../../../raft/message.ts";
import { DataAge } from "./data_age.ts";

function heartbeat(leader: { readonly term: number; readonly commit: number }): HeartbeatMessage {
  return {
    kind: "heartbeat",
    from: nodeId(1),
    to: nodeId(2),
    term: term(leader.term),
    commit: logIndex(100),
    leaderCommit: logIndex(leader.commit),
    readRound: 0,
  };
}

Deno.test("DataAge does not wait for entries that were lost with the leader that announced them", () => {
  const age = new DataAge();
  const appliedIndex = logIndex(100);
  age.onHeartbeat(heartbeat({ term: 2, commit: 150 }), { ms: 1_000, appliedIndex });
  age.onHeartbeat(heartbeat({ term: 3, commit: 101 }), { ms: 2_000, appliedIndex });
  strictEqual(age.ageMs(2_050), Infinity);
  age.onApplied(logIndex(101));
  strictEqual(age.ageMs(2_050), 50);
});
