/** Tests the check of interactive transactions on valid histories and on planted anomalies. */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import { SeededRandom } from "../raft_chaos/random.ts";
import { type Post, runInteractive } from "./interactive.ts";
import type { ListStep } from "./list_checker.ts";
import { checkSerialOrder, type SerialTransaction } from "./serial_checker.ts";

/** Elements 10 to 19 belong to list 1, 20 to 29 to list 2. */
function append(element: number): ListStep & { readonly kind: "append" } {
  return { kind: "append", list: Math.floor(element / 10), element };
}

function read(list: number, ...elements: number[]): ListStep {
  return { kind: "read", list, elements };
}

function withOutcome(
  outcome: SerialTransaction["outcome"],
): (invokedMs: number, returnedMs: number, ...steps: ListStep[]) => SerialTransaction {
  return (invokedMs, returnedMs, ...steps) => (
    { outcome, invokedMs, returnedMs, steps }
  );
}

const done = withOutcome("done");
const refused = withOutcome("refused");
const unknown = withOutcome("unknown");

/** A name, a history, and the final elements in rowid order. */
type Case = readonly [string, readonly SerialTransaction[], readonly number[]];

const VALID: readonly Case[] = [
  [
    "one after the other",
    [
      done(0, 1, append(10)),
      done(2, 3, read(1, 10), append(11), append(20), read(1, 10, 11)),
      done(4, 5, read(1, 10, 11), read(2, 20)),
    ],
    [10, 11, 20],
  ],
  [
    "a reader that keeps its snapshot",
    [done(0, 9, read(1), read(2)), done(1, 2, append(10), append(20))],
    [10, 20],
  ],
  [
    "unknown outcomes: late, and never",
    [unknown(0, 1, append(10)), unknown(0, 1, append(11)), done(2, 3, read(1), append(20))],
    [20, 10],
  ],
  [
    "a failed transaction that read a stale state and its own append",
    [done(0, 1, append(10)), refused(2, 3, append(11), read(1, 11))],
    [10],
  ],
];

const INVALID: readonly (readonly [...Case, RegExp])[] = [
  ["a lost commit", [done(0, 1, append(10))], [], /lost/],
  ["a failed transaction that committed", [refused(0, 1, append(10))], [10], /G1a/],
  ["half a transaction", [unknown(0, 1, append(10), append(20))], [20], /incomplete/],
  [
    "a write inside another transaction",
    [
      done(0, 9, append(10), append(11)),
      done(1, 2, append(20)),
    ],
    [10, 20, 11],
    /interleaved/,
  ],
  [
    "a lost update",
    [
      done(0, 9, read(1), append(10)),
      done(0, 9, read(1), append(11)),
    ],
    [10, 11],
    /G-single/,
  ],
  [
    "write skew by a transaction of unknown outcome",
    [
      done(0, 9, read(2), append(10)),
      unknown(0, 9, read(1), append(20)),
    ],
    [10, 20],
    /G2/,
  ],
  ["a missed own append", [done(0, 1, append(10), read(1))], [10], /did not read/],
  ["a dirty read", [refused(0, 9, append(10)), done(1, 2, read(1, 10))], [], /no single/],
  [
    "a read of half a transaction",
    [
      done(0, 9, append(10), append(20)),
      done(0, 9, read(1, 10), read(2)),
    ],
    [10, 20],
    /no single/,
  ],
  [
    "a snapshot that moves, in a failed transaction",
    [
      done(1, 2, append(10)),
      refused(0, 9, read(1), read(1, 10)),
    ],
    [10],
    /no single/,
  ],
  ["a stale snapshot", [done(0, 1, append(10)), done(2, 3, read(1))], [10], /had ended/],
  [
    "a reader that sees less than an earlier reader",
    [
      unknown(0, 1, append(10)),
      done(2, 3, read(1, 10)),
      done(4, 5, read(1)),
    ],
    [10],
    /had ended/,
  ],
  [
    "writers against real time",
    [
      done(0, 1, append(10)),
      done(2, 3, append(20)),
    ],
    [20, 10],
    /had ended/,
  ],
];

Deno.test("checkSerialOrder() accepts strictly serializable histories", () => {
  for (const [name, history, elements] of VALID) {
    deepStrictEqual(checkSerialOrder(history, elements.map(append)), [], name);
  }
});

Deno.test("checkSerialOrder() reports each planted anomaly", () => {
  for (const [name, history, elements, expected] of INVALID) {
    const anomalies = checkSerialOrder(history, elements.map(append));
    strictEqual(anomalies.length, 1, `${name}: ${anomalies}`);
    match(anomalies.join(), expected, name);
  }
});

/** A server on which every statement succeeds, until a pipeline with COMMIT gets this error. */
function failingAtCommit(code: string): Post {
  return (_, body) => {
    const result = { step_results: [], step_errors: [] };
    const response = JSON.stringify(body).includes("COMMIT")
      ? { code, message: "planted" }
      : { baton: "next", results: [{ response: { result } }] };
    return Promise.resolve(JSON.stringify(response));
  };
}

Deno.test("A commit that takes effect is an anomaly after SQLITE_BUSY or STREAM_EXPIRED, but not after OUTCOME_UNKNOWN", async () => {
  for (const code of ["SQLITE_BUSY", "STREAM_EXPIRED", "OUTCOME_UNKNOWN"]) {
    const options = { post: failingAtCommit(code), random: new SeededRandom(1) };
    const { transaction, ending } = await runInteractive("write", [append(10)], options);
    strictEqual(ending, `${code} at COMMIT`);
    deepStrictEqual(checkSerialOrder([transaction], []), []);
    const anomalies = checkSerialOrder([transaction], [append(10)]);
    strictEqual(anomalies.length, code === "OUTCOME_UNKNOWN" ? 0 : 1, `${code}: ${anomalies}`);
  }
});
