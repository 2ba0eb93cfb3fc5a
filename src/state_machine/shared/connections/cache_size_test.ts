/** The size of the writer's cache, on which neither results nor long writes (A4) depend. */
import { deepStrictEqual, strictEqual } from "node:assert";
import { pinnedOnly } from "../../../sqlite/testing/fixtures.ts";
import { entry } from "../../testing/fixtures.ts";
import { megabytes, SupervisedWriter } from "../../testing/long_writes.ts";
import { cacheBytesFor } from "./cache_size.ts";

const MIB = 1024 * 1024;

Deno.test("The cache grows with the database, up to the flag and while space lasts", () => {
  const mib = (database: number, limit: number, free = Infinity) =>
    cacheBytesFor({
      databaseBytes: database * MIB,
      limitBytes: limit * MIB,
      freeBytes: free * MIB,
    }) / MIB;
  deepStrictEqual([mib(30, 0), mib(800, 500), mib(8000, 500), mib(8000, 1)], [4, 100, 500, 4]);
  deepStrictEqual([mib(8000, 500, 100), mib(8000, 500, 640)], [4, 20]);
});

Deno.test({
  ...pinnedOnly("Writers with different caches agree on results, and on what may be aborted (A4)"),
  fn() {
    const [small, large] = [4, 256].map((mib) => {
      using test = new SupervisedWriter({ entryMemoryBytes: 48 * MIB });
      strictEqual(test.writer.resizeCache(mib * MIB), mib * MIB);
      const run = (...statements: string[]) => {
        const { answers } = test.apply([entry(test.nextIndex, statements)]);
        return { answers, isAbortable: test.supervisor.take().includes("abortable") };
      };
      return [
        run(`WITH RECURSIVE n(x) AS (SELECT 1 UNION ALL SELECT x + 1 FROM n LIMIT 3000)
          INSERT INTO t SELECT zeroblob(3000) FROM n`),
        // The small cache writes these 12 MB again and again.
        run(
          ...[1, 2, 3, 4, 5, 6, 7].map((each) => `UPDATE t SET a = printf('%.3000c', '${each}')`),
        ),
        run("UPDATE t SET a = iif(rowid < 2900, 0, json('{'))", "SELECT sum(length(a)) FROM t"),
        // The large one writes nothing before the commit, and outgrows the memory limit.
        run(megabytes(120)),
        run("PRAGMA cache_size"),
      ];
    });
    deepStrictEqual(large, small);
    deepStrictEqual(large?.map(({ isAbortable }) => isAbortable), [
      false,
      false,
      false,
      true,
      false,
    ]);
  },
});
