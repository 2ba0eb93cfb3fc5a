import { ok, strictEqual } from "node:assert/strict";
import { nodeId } from "../../base/ids.ts";
import { EMPTY_CONFIGURATION, votersOnly } from "../../raft/membership/configuration.ts";
import { QuorumClock } from "./quorum_clock.ts";

const [ONE, TWO, THREE] = [nodeId(1), nodeId(2), nodeId(3)] as const;
const THREE_VOTERS = votersOnly([1, 2, 3]);

Deno.test("confirmedMs() is the send time of the round that a majority acknowledged, not the response time (E4)", () => {
  const clock = new QuorumClock();
  strictEqual(clock.confirmedMs(THREE_VOTERS, ONE), -Infinity);
  for (const to of [TWO, THREE]) clock.sent(to, 100, 0);
  for (const to of [TWO, THREE]) clock.sent(to, 200, 0);
  clock.answered(TWO, 0);
  strictEqual(clock.confirmedMs(THREE_VOTERS, ONE), 100);
  clock.answered(THREE, 0);
  clock.answered(THREE, 0);
  strictEqual(clock.confirmedMs(THREE_VOTERS, ONE), 200);
  strictEqual(clock.confirmedMs(votersOnly([1, 2, 3, 4, 5]), ONE), 100);
});

Deno.test("confirmedMs() needs both majorities of a joint configuration, and none on a single node", () => {
  const clock = new QuorumClock();
  strictEqual(clock.confirmedMs(votersOnly([1]), ONE), Infinity);
  clock.sent(TWO, 5, 0);
  clock.answered(TWO, 0);
  const joint = { ...EMPTY_CONFIGURATION, voters: [ONE, TWO], votersOutgoing: [ONE, THREE] };
  strictEqual(clock.confirmedMs(joint, ONE), -Infinity);
});

Deno.test("responses to a round before a lost one never count for a later one", () => {
  const clock = new QuorumClock();
  for (let round = 0; round <= 64; round++) clock.sent(TWO, round * 100, 0);
  clock.answered(TWO, 0);
  strictEqual(
    clock.confirmedMs(votersOnly([1, 2]), ONE),
    -Infinity,
    "65 rounds without a response",
  );
  for (let late = 1; late < 64; late++) clock.answered(TWO, 0);
  strictEqual(clock.confirmedMs(votersOnly([1, 2]), ONE), -Infinity);
  clock.answered(TWO, 0);
  strictEqual(clock.confirmedMs(votersOnly([1, 2]), ONE), 6400);
  clock.reset();
  strictEqual(clock.confirmedMs(votersOnly([1, 2]), ONE), -Infinity);
});

Deno.test("confirmedMs() advances while reads start rounds faster than they are acknowledged", () => {
  const clock = new QuorumClock();
  const behind = 200;
  for (let round = 0; round < 2000; round++) {
    clock.sent(TWO, round, 0);
    if (round < behind) continue;
    clock.answered(TWO, 0);
    const ageMs = round - clock.confirmedMs(votersOnly([1, 2]), ONE);
    ok(ageMs >= behind && ageMs < behind + 20, `${ageMs} ms at ${round}`);
  }
});

Deno.test("lost() waits for the next read round, so no late response counts for a later heartbeat (E4)", () => {
  const clock = new QuorumClock();
  const confirmedMs = (): number => clock.confirmedMs(votersOnly([1, 2]), ONE);
  clock.sent(TWO, 100, 1);
  clock.sent(TWO, 200, 0);
  clock.lost(TWO);
  clock.sent(TWO, 2000, 1);
  clock.answered(TWO, 1);
  clock.answered(TWO, 0);
  strictEqual(confirmedMs(), -Infinity, "responses to earlier heartbeats");
  clock.sent(TWO, 2100, 2);
  clock.sent(TWO, 2200, 0);
  clock.answered(TWO, 0);
  strictEqual(confirmedMs(), -Infinity);
  clock.answered(TWO, 2);
  strictEqual(confirmedMs(), 2100);
  clock.answered(TWO, 0);
  strictEqual(confirmedMs(), 2200);
});
