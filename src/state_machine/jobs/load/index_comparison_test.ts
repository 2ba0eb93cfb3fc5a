import { strictEqual } from "node:assert/strict";
import { openMemory, pinnedOnly } from "../../../sqlite/testing/fixtures.ts";
import { areIndexesProven } from "./index_comparison.ts";

Deno.test(pinnedOnly("areIndexesProven() accepts right indexes only"), () => {
  // Each index is built by one definition, and then given another.
  for (
    const [built, declared, isProven] of [
      ["INDEX i ON t(a)", "INDEX i ON t(a)", true],
      ["INDEX i ON t(a COLLATE NOCASE DESC, b)", "INDEX i ON t(a COLLATE NOCASE DESC, b)", true],
      ["UNIQUE INDEX i ON t(a)", "UNIQUE INDEX i ON t(a)", true],
      ["INDEX i ON t(b)", "INDEX i ON t(a)", false],
      ["INDEX i ON t(a DESC)", "INDEX i ON t(a)", false],
      ["INDEX i ON t(a COLLATE NOCASE)", "INDEX i ON t(a)", false],
      ["INDEX i ON t(a) WHERE b=1", "INDEX i ON t(a)", false],
      ["INDEX i ON t(b)", "UNIQUE INDEX i ON t(b)", false],
      ["INDEX i ON t(lower(a))", "INDEX i ON t(lower(a))", false],
    ] as const
  ) {
    using made = openMemory();
    made.exec(`CREATE TABLE t(a, b); INSERT INTO t VALUES('a', 1), ('B', 1), (NULL, 2), (NULL, 3);
      CREATE ${built}; PRAGMA writable_schema=ON;
      UPDATE sqlite_schema SET sql='CREATE ${declared}' WHERE name='i'; PRAGMA writable_schema=RESET`);
    strictEqual(areIndexesProven(made, "t"), isProven, `${built} as ${declared}`);
  }
});
