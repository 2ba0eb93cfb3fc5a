/**
 * How a batch treats a long write (A4): it runs once, alone, and commits only on a decision.
 * writer/entries/write_monitor_test.ts tests when a write is long.
 */
import { deepStrictEqual, match, strictEqual } from "node:assert/strict";
import type { ApplyEntry } from "../../../node/ports/apply.ts";
import { Connection } from "../../../sqlite/connection.ts";
import { testLibrary } from "../../../sqlite/testing/fixtures.ts";
import type { Supervisor } from "../../channels/supervisor.ts";
import { applyOnce, entry } from "../../testing/fixtures.ts";
import { counting, ENDLESS_WRITE, SupervisedWriter } from "../../testing/long_writes.ts";
import { firstStep } from "../../testing/transactions.ts";

const LONG = counting(1_500_000);
const NOTHING = { answers: [], blocked: undefined, isDiskFull: false };
const ONE_ROW = '[{"last_insert_id":1,"rows_affected":1}]';

function noted(text: string): string {
  return `INSERT INTO t VALUES(note('${text}'))`;
}

Deno.test("A long write runs once, and commits on the decision to run it (A4)", () => {
  using test = new SupervisedWriter();
  const item = entry(test.nextIndex, [noted("begin"), LONG, noted("end")]);
  strictEqual(applyOnce(test.writer, [item]).answers.length, 1);
  deepStrictEqual(test.notes, ["begin", "end"]);
  deepStrictEqual(test.supervisor.take(), ["running", "finished"]);
  strictEqual(test.rows("SELECT count(*) FROM t"), "[[3]]");
});

Deno.test("A long write has a batch of its own, and only its start below the threshold is repeated (A4)", () => {
  using test = new SupervisedWriter();
  const writes = [
    [noted("before")],
    [noted("begin"), LONG, noted("past the threshold"), LONG, noted("end")],
    [noted("after")],
    [noted("last")],
  ];
  const entries = writes.map((statements, at) => entry(test.nextIndex + at, statements));
  const send = (from: number): [number, string[]] => {
    const { answers, ...rest } = applyOnce(test.writer, entries.slice(from));
    deepStrictEqual(rest, { blocked: undefined, isDiskFull: false });
    return [answers.length, [...test.notes.splice(0), ...test.supervisor.take()]];
  };
  deepStrictEqual(send(0), [1, ["before", "begin", "before"]]);
  deepStrictEqual(send(1), [1, ["begin", "past the threshold", "end", "running", "finished"]]);
  deepStrictEqual(send(2), [2, ["after", "last"]]);
  using alone = new SupervisedWriter();
  for (const item of entries) alone.apply([item]);
  strictEqual(test.state, alone.state);
});

Deno.test("A reader does not see a long write before the decision to run it (A4)", () => {
  using test = new SupervisedWriter();
  using reader = Connection.open(testLibrary(), { path: test.path, mode: "readonly" });
  const count = (): unknown => reader.query("SELECT count(*) FROM t")[0]?.[0];
  const seen: unknown[] = [];
  test.supervisor.respond = ({ state }) =>
    state === "finished" && seen.push(count()) === 3 ? "run" : "none";
  strictEqual(test.run([LONG]), ONE_ROW);
  deepStrictEqual([...seen, count()], [0, 0, 0, 1]);
});

Deno.test("A long write has the same effect whether its decision comes before, during or after its run (A4)", () => {
  const outcomes = (["before", "during", "after"] as const).map((when) => {
    using test = new SupervisedWriter();
    const index = test.nextIndex;
    if (when === "before") test.writer.setDecision({ index, decision: "run", reason: "" });
    if (when === "during") test.supervisor.respond = () => "run";
    const result = test.run(["INSERT INTO t VALUES(random())", counting(5_000_000), noted("end")]);
    deepStrictEqual(test.notes, ["end"]);
    const reports = when === "after" ? ["running", "abortable", "finished"] : ["running"];
    deepStrictEqual(test.supervisor.take(), reports, when);
    return `${result} ${test.state}`;
  });
  strictEqual(new Set(outcomes).size, 1);
});

for (const when of ["running", "finished"] as const) {
  Deno.test(`A long write that is stopped when ${when} leaves nothing, and its abort equals that on a replica that never started it (A4)`, () => {
    using started = new SupervisedWriter();
    using spared = new SupervisedWriter();
    const index = started.nextIndex;
    const retry = { kind: "key", user: "", key: "k", format: 0 } as const;
    const statements = [
      noted("begin"),
      "CREATE TABLE u AS SELECT random()",
      "PRAGMA foreign_keys=ON",
      when === "running" ? ENDLESS_WRITE : LONG,
    ];
    const entries = [
      entry(index, statements, { retry }),
      entry(index + 1, ["INSERT INTO t VALUES(last_insert_rowid())", "SELECT * FROM u"]),
      entry(index + 2, statements, { retry }),
    ];
    const before = started.state;
    started.supervisor.respond = ({ state }) => state === when ? "stop" : "none";
    deepStrictEqual(applyOnce(started.writer, entries), NOTHING);
    strictEqual(started.state, before);
    const [one, other] = [started, spared].map((test) => {
      test.writer.setDecision({ index, decision: "abort", reason: "execute timeout" });
      return test.apply(entries).answers;
    });
    strictEqual(one?.[0], '[{"error":"execute timeout"}]');
    strictEqual(one.length, 3);
    deepStrictEqual(one, other);
    deepStrictEqual([started.notes, spared.notes], [["begin"], []]);
    strictEqual(started.state, spared.state);
  });
}

Deno.test("A long write that was stopped without a decision needs one when it comes again (A4)", () => {
  using test = new SupervisedWriter();
  const item = entry(test.nextIndex, [LONG]);
  const { respond } = test.supervisor;
  test.supervisor.respond = () => "stop";
  deepStrictEqual(test.apply([item]), NOTHING);
  test.supervisor.respond = respond;
  deepStrictEqual(test.apply([item]).answers, [ONE_ROW]);
  deepStrictEqual(test.supervisor.take(), ["running", "running", "finished"]);
});

/** Each fails after the work of a long write. */
const FAILURES: Readonly<Record<string, readonly string[]>> = {
  "an error": [LONG.replace("max(x)", "abs(-9223372036854775807 - sign(max(x)))")],
  "OR ROLLBACK": [
    "INSERT INTO t(rowid) VALUES(1)",
    LONG.replace("INTO t", "OR ROLLBACK INTO t(rowid)").replace("max(x)", "sign(max(x))"),
  ],
  "OR ROLLBACK in a slow step": [
    "INSERT OR ROLLBACK INTO t(rowid) VALUES(1), (1 + spend(101, 0))",
  ],
  "an error of the whole entry": ["CREATE TEMP TABLE t(x)", LONG],
};

for (const [name, statements] of Object.entries(FAILURES)) {
  Deno.test(`A write that fails with ${name} after much work still needs a decision (A4)`, () => {
    using test = new SupervisedWriter();
    const entries = [entry(test.nextIndex, ["SELECT 1"]), entry(test.nextIndex + 1, statements)];
    const waiting: number[] = [];
    test.supervisor.respond = ({ state }) => {
      if (state !== "finished") return "none";
      waiting.push(test.nextIndex);
      return "run";
    };
    const errors = /integer overflow|UNIQUE constraint failed|cannot commit: the temporary/;
    match(String(test.apply(entries).answers[1]), errors);
    deepStrictEqual(waiting, [entries[1]?.index]);
  });
}

Deno.test("A poison entry is blocked; on a retry it runs once and needs a decision, however small it is (A4b)", () => {
  using test = new SupervisedWriter({ poisonIndexes: [4] });
  const entries: ApplyEntry[] = [3, 4, 5].map((index) => entry(index, [noted(`${index}`)]));
  const { answers, blocked } = test.apply(entries);
  strictEqual(answers.length, 1);
  deepStrictEqual(blocked, { state: "blocked", index: 4, shortage: undefined });
  deepStrictEqual(test.apply(entries.slice(1)), { ...NOTHING, blocked });
  deepStrictEqual(test.notes, ["3"]);
  test.writer.retry(4);
  strictEqual(test.apply(entries.slice(1)).answers.length, 2);
  deepStrictEqual(test.notes, ["3", "4", "5"]);
  deepStrictEqual(test.supervisor.take(), ["running", "finished"]);
});

Deno.test("An endless write in an interactive transaction stops on its signal, and needs no decision (A4, F2)", () => {
  using test = new SupervisedWriter();
  const supervisor: Supervisor = test.supervisor;
  let pollsLeft = 20;
  supervisor.transactionSignal = (id) => id === 7 && --pollsLeft < 0 ? "stop" : "none";
  const before = test.state;
  const { payload } = entry(test.nextIndex, ["BEGIN", noted("first"), ENDLESS_WRITE]);
  const step = firstStep(7, payload);
  const ended = { kind: "ended", reason: "it was interrupted", isDiskFull: false };
  deepStrictEqual(test.writer.runStep(step), ended);
  deepStrictEqual([test.notes, test.supervisor.take()], [["first"], []]);
  strictEqual(test.state, before);
  strictEqual(test.run(["INSERT INTO t VALUES(1)"]), ONE_ROW);
});
