import { ok, rejects } from "node:assert/strict";
import { logIndex, term } from "../../../base/names/ids.ts";
import type { AppliedState } from "../../ports/apply.ts";
import { assertMatchesLog, matchesLog } from "./history_check.ts";
import { memoryEntry, MemoryLog, MemoryStateMachine } from "../../testing/fakes.ts";

/** Entries 5 to 8 of term 3, after a snapshot record at index 4 of term 2. */
function compactedLog(): MemoryLog {
  const log = new MemoryLog();
  log.firstIndex = logIndex(5);
  log.snapshotPoint = { ...log.snapshotPoint, index: logIndex(4), term: term(2) };
  log.entries = [5, 6, 7, 8].map((index) => memoryEntry(index, { term: 3 }));
  return log;
}

function stateAt(log: MemoryLog, index: number, stateTerm: number): AppliedState {
  return { ...new MemoryStateMachine(log, index).applied, term: term(stateTerm) };
}

Deno.test("matchesLog() accepts a database whose term and entry chain match the log (D4)", async () => {
  const log = compactedLog();
  ok(await matchesLog(stateAt(log, 6, 3), log));
  ok(await matchesLog(stateAt(log, 8, 3), log));
  // The snapshot record's index is the only purged index that the log still knows.
  ok(await matchesLog(stateAt(log, 4, 2), log));
});

Deno.test("matchesLog() rejects a database from another history, or whose entries were purged (D4, S3)", async () => {
  const log = compactedLog();
  const state = stateAt(log, 6, 3);
  ok(!(await matchesLog({ ...state, term: term(2) }, log)));
  ok(!(await matchesLog({ ...state, entryChain: "ffffffffffffffff" }, log)));
  ok(!(await matchesLog(stateAt(log, 3, 2), log)));
  await rejects(assertMatchesLog({ ...state, term: term(2) }, log), { exitStatus: 65 });
});

Deno.test("matchesLog() fails when the log ends before the database's applied index (D5)", async () => {
  const log = compactedLog();
  const what = { name: "FatalError", exitStatus: 65, message: /entry 9 but the log ends at 8/ };
  await rejects(matchesLog(stateAt(log, 9, 3), log), what);
  await rejects(assertMatchesLog(stateAt(log, 9, 3), log), what);
});

Deno.test("matchesLog() names the in-memory directory that is ahead of a restored data directory (D5)", async () => {
  const log = compactedLog();
  const message =
    /in memory, \/shm\/x, has applied entry 9 .* ends at 8,.* from a backup, delete \/shm\/x$/;
  await rejects(matchesLog(stateAt(log, 9, 3), log, "/shm/x"), { exitStatus: 65, message });
});
