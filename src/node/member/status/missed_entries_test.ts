import { deepStrictEqual } from "node:assert/strict";
import { nodeId } from "../../../base/names/ids.ts";
import { LEADER_SILENCE_MS_MAX } from "../../limits.ts";
import { MissedEntries } from "./missed_entries.ts";

Deno.test("MissedEntries does not trust its own leadership after a suspension", () => {
  const missed = new MissedEntries({
    status: { leaderId: nodeId(1), leaderContactAgeMs: 0 },
    onChanged: () => {},
    onFatal: () => {},
  });
  const seen: boolean[] = [];
  const lead = (term: number): void => {
    missed.onLeading(term);
    seen.push(missed.isCaughtUp);
  };
  lead(2);
  missed.tick(0);
  missed.tick(LEADER_SILENCE_MS_MAX - 1);
  lead(2);
  missed.tick(2 * LEADER_SILENCE_MS_MAX);
  lead(2);
  lead(3);
  deepStrictEqual(seen, [true, true, false, true]);
});
