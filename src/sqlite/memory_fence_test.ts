import { ok, strictEqual, throws } from "node:assert/strict";
import { fenceMemory, hasMetFence, shareMemory } from "./memory_fence.ts";
import { openMemory, testLibrary } from "./testing/fixtures.ts";

const MIB = 1024 * 1024;
/** Sorts rows of a megabyte each. */
const SORT = `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT ?)
  SELECT count(*) FROM (SELECT zeroblob(1000000) || x AS b FROM c ORDER BY b LIMIT -1 OFFSET 1)`;

Deno.test("fenceMemory() fails a sort over the limit, and the connection stays usable", () => {
  using connection = openMemory();
  try {
    fenceMemory(testLibrary(), 32 * MIB);
    strictEqual(connection.query(SORT, 10)[0]?.[0], 9);
    ok(!hasMetFence(testLibrary()));
    throws(() => connection.query(SORT, 100), /out of memory/);
    ok(hasMetFence(testLibrary()));
    fenceMemory(testLibrary(), 32 * MIB);
    ok(!hasMetFence(testLibrary()));
    strictEqual(connection.query(SORT, 10)[0]?.[0], 9);
  } finally {
    fenceMemory(testLibrary(), Infinity);
  }
  strictEqual(connection.query(SORT, 100)[0]?.[0], 99);
});

Deno.test("shareMemory() enforces the shared budget, and resetting a limit returns its share", () => {
  using connection = openMemory();
  const library = testLibrary();
  shareMemory(library, 32 * MIB);
  try {
    for (let query = 0; query < 4; query++) {
      fenceMemory(library, 1000 * MIB);
      strictEqual(connection.query(SORT, 20)[0]?.[0], 19);
    }
    throws(() => connection.query(SORT, 100), /out of memory/);
    fenceMemory(library, Infinity);
    strictEqual(connection.query(SORT, 100)[0]?.[0], 99);
  } finally {
    shareMemory(library, Infinity);
    fenceMemory(library, Infinity);
  }
});
