import { deepStrictEqual, ok } from "node:assert/strict";
import { logIndex, nodeId } from "../../../base/names/ids.ts";
import { DenoFileSystem } from "../../../base/os/files/deno_file_system.ts";
import { votersOnly } from "../../../raft/membership/configuration.ts";
import type { ConsistencyResult } from "./consistency_result.ts";
import { HealthFile } from "../../upkeep/integrity/health_file.ts";
import { CLEAN_RECORD, type HealthRecord, ReplicaHealth } from "./replica_health.ts";

const FIVE = votersOnly([1, 2, 3, 4, 5].map(nodeId));
const SELF = nodeId(5);

function decided(healthy: readonly number[], diverged: readonly number[]): ConsistencyResult {
  const ids = { healthy: healthy.map(nodeId), diverged: diverged.map(nodeId) };
  return { kind: "decided", digest: "a", ...ids };
}

Deno.test("ReplicaHealth allows no snapshots in quarantine or while a check is undecided (V1, V2)", () => {
  const health = new ReplicaHealth();
  ok(health.maySendSnapshot);
  health.recordResult({ kind: "undecided", reported: [nodeId(1)] }, FIVE);
  deepStrictEqual(
    [health.maySendSnapshot, health.mustRetainLog, health.isUndecided],
    [false, true, true],
  );
  health.unblockSnapshots();
  deepStrictEqual(
    [health.maySendSnapshot, health.mustRetainLog, health.isUndecided],
    [true, false, true],
  );
  health.recordResult({ kind: "undecided", reported: [nodeId(1)] }, FIVE);
  health.recordResult({ kind: "unknown" }, FIVE);
  ok(!health.maySendSnapshot, "too few reports decide nothing");
  health.recordResult(decided([1, 2, 3], []), FIVE);
  deepStrictEqual([health.maySendSnapshot, health.isUndecided], [true, false]);
  health.setRecord({ cleanIndex: 0, quarantine: { index: 7, verdictIndex: 8 } });
  deepStrictEqual([health.maySendSnapshot, health.isQuarantined], [false, true]);
  health.setRecord(health.replacedAt(logIndex(20)));
  deepStrictEqual(health.record, { cleanIndex: 20, quarantine: undefined });
  deepStrictEqual(health.replacedAt(logIndex(10)), { cleanIndex: 20, quarantine: undefined });
});

Deno.test("ReplicaHealth tracks diverged members until they report the correct digest or are removed (V1)", () => {
  const health = new ReplicaHealth();
  ok(!health.isWorthCommitting(decided([1, 2, 3, 4, 5], [])));
  ok(!health.isWorthCommitting({ kind: "unknown" }));
  health.recordResult(decided([1, 2, 3], [4, 5]), FIVE);
  deepStrictEqual([...health.diverged], [4, 5]);
  ok(!health.isWorthCommitting(decided([1, 2, 3], [])), "they have not reported");
  ok(health.isWorthCommitting(decided([1, 2, 3, 4], [])));
  health.recordResult(decided([1, 2, 3, 4], []), FIVE);
  deepStrictEqual([...health.diverged], [5]);
  health.recordResult(decided([1, 2, 3, 4], []), votersOnly([1, 2, 3, 4].map(nodeId)));
  deepStrictEqual([...health.diverged], []);
});

Deno.test("ReplicaHealth never lets half of the voters enter quarantine (V2)", () => {
  const health = new ReplicaHealth();
  ok(health.mayQuarantine(SELF, FIVE));
  health.recordResult(decided([1, 2, 3], [4]), FIVE);
  ok(health.mayQuarantine(SELF, FIVE));
  // Members were removed meanwhile.
  const four = votersOnly([1, 2, 4, 5].map(nodeId));
  ok(!health.mayQuarantine(SELF, four));
  ok(!health.mayQuarantine(SELF, { ...FIVE, votersOutgoing: four.voters }));
  ok(!health.mayQuarantine(SELF, votersOnly([SELF])));
  ok(health.mayStayQuarantined(SELF, four));
  ok(!health.mayStayQuarantined(SELF, votersOnly([1, 4, 5].map(nodeId))));
  ok(!health.mayStayQuarantined(SELF, votersOnly([SELF])));
  const learner = { ...votersOnly([nodeId(1)]), learners: [SELF] };
  ok(health.mayQuarantine(SELF, learner));
});

Deno.test("HealthFile persists the record, and treats an unparsable one as quarantine (V2, S4)", async () => {
  const directory = await Deno.makeTempDir({ prefix: "dust-health-" });
  const options = { fileSystem: new DenoFileSystem(), directory };
  deepStrictEqual((await HealthFile.open(options)).record, CLEAN_RECORD);
  const marks: HealthRecord[] = [
    { cleanIndex: 0, quarantine: { index: 7, verdictIndex: 9 } },
    { cleanIndex: 20, quarantine: undefined },
    { cleanIndex: 20, quarantine: { index: 30, verdictIndex: 31 } },
  ];
  const file = await HealthFile.open(options);
  // A file left over from an interrupted save.
  Deno.writeTextFileSync(`${directory}/replica.new`, "{");
  for (const record of marks) {
    await file.save(record);
    deepStrictEqual((await HealthFile.open(options)).record, record);
  }
  for (const text of ["", "{", "null", '{"cleanIndex":-1}', '{"cleanIndex":1,"quarantine":{}}']) {
    Deno.writeTextFileSync(`${directory}/replica`, text);
    const { record } = await HealthFile.open(options);
    deepStrictEqual(record, { cleanIndex: 0, quarantine: { index: 0, verdictIndex: 0 } }, text);
    deepStrictEqual(new ReplicaHealth(record).quarantineCause, "corrupt");
  }
  await Deno.remove(directory, { recursive: true });
});
