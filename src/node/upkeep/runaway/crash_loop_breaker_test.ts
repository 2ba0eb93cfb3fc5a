import { deepStrictEqual } from "node:assert/strict";
import { OperatingError } from "../../../base/errors/errors.ts";
import { logIndex, type NodeId, nodeId, term } from "../../../base/names/ids.ts";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { votersOnly } from "../../../raft/membership/configuration.ts";
import { asNodeParts } from "../../testing/exposed_node.ts";
import { ABSENT_WAIT_MS, CrashLoopBreaker } from "./crash_loop_breaker.ts";
import type { CrashRecordsPort, EntryStatus } from "../../ports/crash_records.ts";
import { settle } from "../../testing/fakes.ts";

const POISON = logIndex(7);
const TICK_MS = 50;

/** `down`: unreachable. `silent`: takes part in Raft, but lacks the status call. */
type Voter = EntryStatus["state"] | "down";

function onFatal(error: unknown): never {
  throw error;
}

/**
 * Node 1 leads term 3 of three voters; the entry is of term 2, which `proposer` led.
 * @returns what the breaker does, and whether it first waits for absent voters.
 */
async function run(
  states: readonly [Voter, Voter, Voter],
  { proposer = 2, isForced = false } = {},
): Promise<string[]> {
  const clock = new FakeClock();
  const startMs = clock.monotonicMs();
  const done = new Map<string, string>();
  const note = (action: string): void => {
    const when = clock.monotonicMs() - startMs < ABSENT_WAIT_MS ? "at once" : "after the wait";
    if (!done.has(action)) done.set(action, `${action} ${when}`);
  };
  const ids = [1, 2, 3].map(nodeId);
  const members = ids.map((id) => ({ id, isActive: states[id - 1] !== "down", isLearner: false }));
  const node = {
    configuration: votersOnly(ids),
    term: 3,
    isTransferring: false,
    progress: () => members,
    transferLeadership: (to: NodeId) => note(`transfer to ${to}`),
  };
  const crashes = {
    isAbortForced: () => isForced,
    poisonState: () => states[0],
    failureOf: () => undefined,
    onUndecided: () => note("report"),
  };
  const breaker = new CrashLoopBreaker({
    ...asNodeParts(node),
    log: { lastIndex: logIndex(POISON + 1), term: (index) => term(index === POISON ? 2 : 3) },
    crashes: crashes as unknown as CrashRecordsPort,
    clock,
    askEntryStatus: (member) => {
      const state = states[member - 1] ?? "down";
      if (state === "down") {
        return Promise.reject(new OperatingError("not_ready", "no answer"));
      }
      const ledTerms = [...(member === proposer ? [2] : []), ...(member === 1 ? [3] : [])];
      return Promise.resolve({ state, ledTerms });
    },
    onFatal,
  });
  for (let ms = 0; ms < 2 * ABSENT_WAIT_MS; ms += TICK_MS) {
    const decision = breaker.decide(POISON);
    if (decision !== "wait") return [...(note(decision), done.values())];
    await settle();
    clock.advance(TICK_MS);
  }
  return [...done.values()];
}

const CASES: readonly (readonly [string, Parameters<typeof run>, readonly string[]])[] = [
  [
    "aborts what no voter has applied",
    [["unapplied", "unapplied", "unapplied"]],
    ["abort at once"],
  ],
  ["waits for a voter that still runs it", [["unapplied", "unapplied", "running"]], []],
  [
    "yields to a voter that has applied it",
    [["unapplied", "unapplied", "applied"]],
    ["transfer to 3 at once"],
  ],
  [
    "passes over a voter that is down and has not led",
    [["unapplied", "unapplied", "down"]],
    ["abort after the wait"],
  ],
  [
    "does not pass over the voter that proposed it",
    [["unapplied", "unapplied", "down"], {
      proposer: 3,
    }],
    ["report after the wait"],
  ],
  [
    "needs a majority that has never applied it",
    [["unapplied", "behind", "down"], {
      proposer: 1,
    }],
    ["report after the wait"],
  ],
  [
    "lets a blocked voter try it first",
    [["unapplied", "unapplied", "blocked"]],
    ["transfer to 3 at once", "abort after the wait"],
  ],
  [
    "yields to a proposer that may have applied it",
    [["unapplied", "uncertain", "unapplied"]],
    ["report at once", "transfer to 2 at once"],
  ],
  [
    "retries what this node may have applied",
    [["uncertain", "unapplied", "unapplied"]],
    ["report at once", "retry at once"],
  ],
  [
    "obeys the operator",
    [["uncertain", "uncertain", "down"], { isForced: true }],
    ["abort at once"],
  ],
  [
    "prefers a voter's state to the operator's abort",
    [["uncertain", "applied", "down"], {
      isForced: true,
    }],
    ["transfer to 2 at once"],
  ],
];

for (const [name, input, expected] of CASES) {
  Deno.test(`CrashLoopBreaker ${name} (A4b)`, async () => {
    deepStrictEqual(await run(...input), expected);
  });
}
