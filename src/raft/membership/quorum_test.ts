import { strictEqual } from "node:assert/strict";
import * as fc from "fast-check";
import { type NodeId, nodeId } from "../../base/names/ids.ts";
import { assertProperty } from "../../base/testing/property.ts";
import { jointIndex, jointVote, majorityIndex, majorityVote, UNBOUNDED_INDEX } from "./quorum.ts";

const ids = fc.uniqueArray(fc.integer({ min: 1, max: 9 }), { maxLength: 7 })
  .map((list) => list.map(nodeId));
const indexes = fc.dictionary(
  fc.integer({ min: 1, max: 9 }).map(String),
  fc.integer({ min: 1, max: 20 }),
);
const votes = fc.dictionary(fc.integer({ min: 1, max: 9 }).map(String), fc.boolean());

/** Reference implementation: the largest index that more than half of the voters have reached. */
function naiveIndex(voters: readonly NodeId[], reached: (id: NodeId) => number): number {
  if (voters.length === 0) return UNBOUNDED_INDEX;
  const candidates = [0, ...voters.map(reached)];
  const agreed = candidates.filter((candidate) =>
    voters.filter((id) => reached(id) >= candidate).length * 2 > voters.length
  );
  return Math.max(...agreed);
}

/** Reference implementation: the result is final only if the missing votes cannot change it. */
function naiveVote(
  voters: readonly NodeId[],
  vote: (id: NodeId) => boolean | undefined,
): "won" | "lost" | "pending" {
  const wins = (fill: boolean): boolean =>
    voters.length === 0 || voters.filter((id) => vote(id) ?? fill).length * 2 > voters.length;
  const [filledNo, filledYes] = [false, true].map(wins);
  if (filledNo === true) return "won";
  return filledYes === true ? "pending" : "lost";
}

Deno.test("majorityIndex() and jointIndex() agree with the definition", async () => {
  await assertProperty(fc.property(ids, ids, indexes, (voters, votersOutgoing, known) => {
    const reached = (id: NodeId): number => known[id] ?? 0;
    const incoming = naiveIndex(voters, reached);
    const outgoing = naiveIndex(votersOutgoing, reached);
    strictEqual(majorityIndex(voters, reached), incoming);
    const joint = { voters, votersOutgoing };
    strictEqual(jointIndex(joint, reached), Math.min(incoming, outgoing));
    strictEqual(
      jointIndex({ voters: votersOutgoing, votersOutgoing: voters }, reached),
      Math.min(incoming, outgoing),
    );
    strictEqual(jointIndex({ voters, votersOutgoing: voters }, reached), incoming);
    strictEqual(jointIndex({ voters, votersOutgoing: [] }, reached), incoming);
  }));
});

Deno.test("majorityIndex() does not depend on how far behind the minority is", async () => {
  await assertProperty(fc.property(ids, indexes, (voters, known) => {
    const reached = (id: NodeId): number => known[id] ?? 0;
    const result = majorityIndex(voters, reached);
    const lowered = (id: NodeId): number => reached(id) < result ? 0 : reached(id);
    strictEqual(majorityIndex(voters, lowered), result);
  }));
});

Deno.test("majorityVote() and jointVote() agree with the definition", async () => {
  await assertProperty(fc.property(ids, ids, votes, (voters, votersOutgoing, cast) => {
    const vote = (id: NodeId): boolean | undefined => cast[id];
    const incoming = naiveVote(voters, vote);
    const outgoing = naiveVote(votersOutgoing, vote);
    strictEqual(majorityVote(voters, vote), incoming);
    const both = incoming === "won" && outgoing === "won"
      ? "won"
      : incoming === "lost" || outgoing === "lost"
      ? "lost"
      : "pending";
    strictEqual(jointVote({ voters, votersOutgoing }, vote), both);
    strictEqual(jointVote({ voters: votersOutgoing, votersOutgoing: voters }, vote), both);
  }));
});

Deno.test("majorityIndex() is the index that a quorum has, not that of the fastest node", () => {
  const match: Record<number, number> = { 1: 9, 2: 5, 3: 4 };
  strictEqual(majorityIndex([1, 2, 3].map(nodeId), (id) => match[id] ?? 0), 5);
});
