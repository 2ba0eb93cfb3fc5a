/** The fuzzer's logs in several named databases at once. TEST_RUNS sets the number of rounds. */
import { deepStrictEqual, ok } from "node:assert/strict";
import { testSeed } from "../../../src/base/testing/seed.ts";
import { withDatabase } from "../../../src/command/database_id.ts";
import { FEATURE_LEVEL } from "../../../src/command/feature_level.ts";
import { connectionBudget } from "../../../src/state_machine/shared/connections/connection_budget.ts";
import { entry } from "../../../src/state_machine/testing/fixtures.ts";
import { command, creation, type Draft, WriterNode } from "../../features/databases/writer_node.ts";
import { SimEntropy } from "../sim/sim_entropy.ts";
import { contentHashes, integrityFaults } from "./content_hash.ts";
import { describeEntry, encodeEntry, generateLog } from "./generated_log.ts";

const RUNS = Number(Deno.env.get("TEST_RUNS") ?? 2);
const IDS = [1, 2, 3, 4];
const STATEMENTS_EACH = 1_000;

function* interleavedLogs(seed: number) {
  const entropy = new SimEntropy(seed);
  const logs = IDS.map((id) => ({
    id,
    entries: generateLog(seed * IDS.length + id, STATEMENTS_EACH),
  }));
  for (let left = logs; left.length > 0; left = left.filter(({ entries }) => entries.length > 0)) {
    const { id, entries } = left[entropy.below(left.length)] ?? {};
    const next = entries?.shift();
    ok(next);
    // No leader would abort these.
    if (next.statements.some(({ marks }) => marks.includes("endless"))) continue;
    const payload = withDatabase(encodeEntry(next), next.own === undefined ? id : undefined);
    yield { next, draft: (index: number) => ({ ...entry(index, []), payload }) };
  }
}

/** A batch returns early before a long write. */
function answerOf(node: WriterNode, draft: Draft) {
  for (let attempt = 0;; attempt++) {
    const { answers } = node.apply(draft);
    if (answers.length > 0) return answers[0];
    ok(attempt < 3, "the entry is not applied");
  }
}

Deno.test("a replica with two connections agrees with one that keeps every database open (A1)", () => {
  for (let seed = testSeed(); seed < testSeed() + RUNS; seed++) {
    using small = new WriterNode();
    using large = new WriterNode({ budget: connectionBudget("writer", { isRam: false }) });
    for (const node of [small, large]) {
      node.apply(
        command({ kind: "raise_level", level: FEATURE_LEVEL }),
        ...IDS.map((id) => creation(`d${id}`)),
      );
    }
    for (const { next, draft } of interleavedLogs(seed)) {
      const [answer, expected] = [answerOf(small, draft), answerOf(large, draft)];
      const text = describeEntry(next);
      // The output of EXPLAIN depends on the connection. The stored hash of results covers the rest.
      if (!text.includes("EXPLAIN")) deepStrictEqual(answer, expected, `seed ${seed}\n${text}`);
    }
    deepStrictEqual([small, large].map(({ databases }) => databases.namedFiles.size), [
      2,
      IDS.length,
    ]);
    for (const id of IDS) {
      const [path = "", reference = ""] = [small, large].map(({ paths }) => `${paths.get(id)}`);
      const hashes = contentHashes(path);
      ok("vt" in hashes, "the table with vector indexes is missing");
      deepStrictEqual(hashes, contentHashes(reference), `seed ${seed}`);
      deepStrictEqual(integrityFaults(path), [], `seed ${seed}`);
    }
  }
});
