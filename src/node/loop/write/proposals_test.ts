import { deepStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex } from "../../../base/names/ids.ts";
import { PROPOSALS_IN_FLIGHT_BYTES_MAX, PROPOSALS_IN_FLIGHT_MAX } from "../../../base/limits.ts";
import { withDatabase } from "../../../command/database_id.ts";
import { writePayload } from "../../testing/fakes.ts";
import { type Proposal, Proposals } from "./proposals.ts";

/** A proposal that records its outcome in `outcomes`. */
function proposal(
  outcomes: string[],
  options: {
    readonly size?: number;
    readonly queueDeadlineMs?: number;
    readonly deadlineMs?: number;
    readonly isUrgent?: boolean;
  } = {},
): Proposal {
  return {
    isUrgent: options.isUrgent ?? false,
    payload: new Uint8Array(options.size ?? 10),
    format: 0,
    queueDeadlineMs: options.queueDeadlineMs ?? 1000,
    deadlineMs: options.deadlineMs ?? 1000,
    resolve: (outcome) => outcomes.push(`${outcome.raftIndex}: ${outcome.results}`),
    reject: (error) => outcomes.push(error.code),
  };
}

Deno.test("Proposals.settle() resolves only the write at that index", () => {
  const outcomes: string[] = [];
  const proposals = new Proposals();
  proposals.add(proposal(outcomes));
  proposals.add(proposal(outcomes));
  const taken = proposals.takeQueued(1000);
  taken.forEach((each, place) => proposals.place(logIndex(7 + place), each));
  proposals.settle(logIndex(6), "[]");
  proposals.settle(logIndex(8), "[{}]");
  proposals.settle(logIndex(7), { error: "no" });
  deepStrictEqual(outcomes, ["8: [{}]", "internal"]);
  strictEqual(proposals.count, 0);
});

Deno.test("Proposals.takeQueued() takes at least one write, and more within the size limit", () => {
  const proposals = new Proposals();
  for (const size of [50, 5, 5]) proposals.add(proposal([], { size }));
  strictEqual(proposals.takeQueued(10).length, 1);
  strictEqual(proposals.takeQueued(10).length, 2);
  ok(!proposals.hasQueued);
});

Deno.test("Proposals.abandon() rejects queued writes, reports proposed ones as unknown, and keeps committed ones", () => {
  const outcomes: string[] = [];
  const proposals = new Proposals();
  for (let count = 0; count < 3; count++) proposals.add(proposal(outcomes));
  const taken = proposals.takeQueued(100);
  taken.forEach((each, place) => proposals.place(logIndex(3 + place), each));
  proposals.add(proposal(outcomes));
  const refused = new OperatingError("not_leader", "gone");
  proposals.abandon({ refused, unknown: "lost", committed: logIndex(4) });
  deepStrictEqual(outcomes, ["not_leader", "outcome_unknown"]);
  proposals.settle(logIndex(3), "[]");
  // The database was replaced by one that contains entry 4.
  proposals.forget(logIndex(4));
  deepStrictEqual(outcomes.slice(2), ["3: []", "outcome_unknown"]);
  strictEqual(proposals.count, 0);
});

Deno.test("Proposals.expire() rejects queued writes and reports proposed ones as unknown", () => {
  const outcomes: string[] = [];
  const proposals = new Proposals();
  proposals.add(proposal(outcomes, { queueDeadlineMs: 5, deadlineMs: 20 }));
  proposals.takeQueued(100).forEach((each) => proposals.place(logIndex(3), each));
  proposals.add(proposal(outcomes, { queueDeadlineMs: 20, deadlineMs: 99 }));
  proposals.add(proposal(outcomes, { queueDeadlineMs: 30, deadlineMs: 99 }));
  // The first write is in the log and waits only for its result.
  proposals.expire(19);
  deepStrictEqual(outcomes, []);
  proposals.expire(20);
  deepStrictEqual(outcomes, ["timeout", "outcome_unknown"]);
  strictEqual(proposals.count, 1);
});

Deno.test("Proposals.expire() handles a short deadline after a long one, as for a strong read after a write", () => {
  const outcomes: string[] = [];
  const proposals = new Proposals();
  for (const deadlineMs of [60, 30, 40]) proposals.add(proposal(outcomes, { deadlineMs }));
  proposals.takeQueued(100).forEach((each, at) => proposals.place(logIndex(3 + 2 * at), each));
  for (const [nowMs, count] of [[29, 3], [30, 2], [39, 2], [40, 1], [59, 1], [60, 0]] as const) {
    proposals.expire(nowMs);
    strictEqual(proposals.count, count, `at ${nowMs}`);
  }
  deepStrictEqual(outcomes, Array(3).fill("outcome_unknown"));
});

Deno.test("Proposals.add() rejects writes at the count and size limits, and accepts them again below", () => {
  const many = new Proposals();
  for (let count = 0; count < PROPOSALS_IN_FLIGHT_MAX; count++) many.add(proposal([], { size: 0 }));
  throws(() => many.add(proposal([], { size: 0 })), { code: "overloaded" });

  const large = new Proposals();
  const payload = new Uint8Array(PROPOSALS_IN_FLIGHT_BYTES_MAX - 5);
  large.add({ ...proposal([]), payload });
  throws(() => large.add(proposal([], { size: 6 })), { code: "overloaded" });
  large.takeQueued(1).forEach((each) => large.place(logIndex(1), each));
  large.settle(logIndex(1), "[]");
  large.add(proposal([], { size: 6 }));
});

Deno.test("Proposals.add() accepts an urgent write past all limits, to be proposed first and alone", () => {
  const outcomes: string[] = [];
  const proposals = new Proposals();
  proposals.add(proposal(outcomes, { size: PROPOSALS_IN_FLIGHT_BYTES_MAX }));
  throws(() => proposals.add(proposal(outcomes)), { code: "overloaded" });
  const urgent = proposal(outcomes, { isUrgent: true });
  proposals.add(urgent);
  // Not compared by content, because the other payload is large.
  const taken = proposals.takeQueued(2 * PROPOSALS_IN_FLIGHT_BYTES_MAX);
  ok(taken.length === 1 && taken[0] === urgent);
  taken.forEach((each) => proposals.place(logIndex(1), each));
  strictEqual(proposals.queuedBytes, PROPOSALS_IN_FLIGHT_BYTES_MAX);
  proposals.settle(logIndex(1), "[]");
  strictEqual(proposals.queuedBytes, PROPOSALS_IN_FLIGHT_BYTES_MAX);
});

Deno.test("Proposals.expire() spares a patient write during a long write and for a while after it (A4)", () => {
  const outcomes: [string[], string[]] = [[], []];
  const proposals = new Proposals();
  proposals.add({ ...proposal(outcomes[0]), isPatient: true });
  proposals.add(proposal(outcomes[1]));
  proposals.takeQueued(1000).forEach((each, place) => proposals.place(logIndex(7 + place), each));
  for (const nowMs of [1_000, 100_000, 100_050]) proposals.expire(nowMs, { hasLongWrite: true });
  proposals.expire(130_049, { hasLongWrite: false });
  deepStrictEqual(outcomes, [[], ["outcome_unknown"]]);
  proposals.expire(130_050, { hasLongWrite: false });
  deepStrictEqual(outcomes[0], ["outcome_unknown"]);
});

Deno.test("Proposals.forget() drops the last index of a database once that entry is applied", () => {
  const proposals = new Proposals();
  for (const database of [5, 6]) {
    proposals.add({ ...proposal([]), payload: withDatabase(writePayload(), database) });
  }
  proposals.takeQueued(1000).forEach((each, place) => proposals.place(logIndex(7 + place), each));
  proposals.forget(logIndex(7));
  deepStrictEqual([proposals.lastIndexOf(5), proposals.lastIndexOf(6)], [0, 8]);
});
