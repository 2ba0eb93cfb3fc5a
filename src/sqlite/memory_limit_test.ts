import { ok, strictEqual, throws } from "node:assert/strict";
import { hasHitMemoryLimit, setMemoryLimit, shareMemoryBudget } from "./memory_limit.ts";
import { openMemory, testLibrary } from "./testing/fixtures.ts";

const MIB = 1024 * 1024;
/** Sorts rows of a megabyte each. */
const SORT = `WITH RECURSIVE c(x) AS (SELECT 1 UNION ALL SELECT x+1 FROM c LIMIT ?)
  SELECT count(*) FROM (SELECT zeroblob(1000000) || x AS b FROM c ORDER BY b LIMIT -1 OFFSET 1)`;

Deno.test("setMemoryLimit() fails a sort over the limit, and the connection stays usable", () => {
  using connection = openMemory();
  try {
    setMemoryLimit(testLibrary(), 32 * MIB);
    strictEqual(connection.query(SORT, 10)[0]?.[0], 9);
    ok(!hasHitMemoryLimit(testLibrary()));
    throws(() => connection.query(SORT, 100), /out of memory/);
    ok(hasHitMemoryLimit(testLibrary()));
    setMemoryLimit(testLibrary(), 32 * MIB);
    ok(!hasHitMemoryLimit(testLibrary()));
    strictEqual(connection.query(SORT, 10)[0]?.[0], 9);
  } finally {
    setMemoryLimit(testLibrary(), Infinity);
  }
  strictEqual(connection.query(SORT, 100)[0]?.[0], 99);
});

Deno.test("shareMemoryBudget() enforces the shared budget, and resetting a limit returns its share", () => {
  using connection = openMemory();
  const library = testLibrary();
  using _shared = shareMemoryBudget(library, 32 * MIB, () => true);
  try {
    for (let query = 0; query < 4; query++) {
      setMemoryLimit(library, 1000 * MIB);
      strictEqual(connection.query(SORT, 20)[0]?.[0], 19);
    }
    throws(() => connection.query(SORT, 100), /out of memory/);
    setMemoryLimit(library, Infinity);
    strictEqual(connection.query(SORT, 100)[0]?.[0], 99);
  } finally {
    setMemoryLimit(library, Infinity);
  }
});

Deno.test("shareMemoryBudget() asks before a query grows, but not for a small one", () => {
  using connection = openMemory();
  const library = testLibrary();
  let askedBytes = 0;
  const grant = (bytes: number) => (askedBytes += bytes) < 50 * MIB;
  using _shared = shareMemoryBudget(library, 1000 * MIB, grant);
  try {
    setMemoryLimit(library, 1000 * MIB);
    strictEqual(connection.query(SORT, 2)[0]?.[0], 1);
    strictEqual(askedBytes, 0);
    strictEqual(connection.query(SORT, 30)[0]?.[0], 29);
    ok(askedBytes > 20 * MIB);
    throws(() => connection.query(SORT, 100), /out of memory/);
  } finally {
    setMemoryLimit(library, Infinity);
  }
});
