import { strictEqual } from "node:assert/strict";
import { FakeClock } from "../../../base/os/testing/fake_clock.ts";
import { NodeReport, type NodeReportOptions } from "./node_report.ts";
import type { StateMachineStats } from "../../ports/queries.ts";

const STATS: StateMachineStats = {
  path: "/data/db.sqlite",
  mode: "ram",
  databaseBytes: 1,
  walBytes: 0,
  pages: { total: 1, free: 0, bytesEach: 4096 },
  sqliteVersion: "3.53.2",
  sqlitePinned: true,
  compileOptions: [],
  readers: 0,
  queriesInFlight: 0,
  lastWriteIndex: 0,
  foreignKeys: false,
  hasChecksums: true,
};

/** A report for a node whose writer completes each stats request when the test allows it. */
function setUp(): {
  report: NodeReport;
  clock: FakeClock;
  answers: ((stats: StateMachineStats) => void)[];
} {
  const clock = new FakeClock();
  const answers: ((stats: StateMachineStats) => void)[] = [];
  const stateMachine = {
    stats: () => new Promise((resolve) => answers.push(resolve)),
  };
  const report = new NodeReport({ stateMachine, clock } as unknown as NodeReportOptions);
  return { report, clock, answers };
}

Deno.test("NodeReport.stats() returns the previous stats while the writer is busy, and asks only once", async () => {
  const { report, clock, answers } = setUp();
  const first = report.stats();
  answers[0]?.(STATS);
  strictEqual((await first).databaseBytes, 1);

  const busy = report.stats();
  const alsoBusy = report.stats();
  clock.advance(200);
  strictEqual((await busy).databaseBytes, 1);
  strictEqual((await alsoBusy).databaseBytes, 1);
  strictEqual(answers.length, 2);

  answers[1]?.({ ...STATS, databaseBytes: 2 });
  await Promise.resolve();
  await Promise.resolve();
  const fresh = report.stats();
  answers[2]?.({ ...STATS, databaseBytes: 3 });
  strictEqual((await fresh).databaseBytes, 3);
  strictEqual(clock.timerCount, 0);
});
