/** Ranges of the consistency check (V1) cover each row exactly once, whatever its key. */
import { deepStrictEqual, notStrictEqual, strictEqual } from "node:assert";
import type { CheckRange } from "../../../command/check_plan.ts";
import type { Connection } from "../../../sqlite/connection.ts";
import { openMemory, pinnedOnly } from "../../../sqlite/testing/fixtures.ts";
import { digestRange, type RangeDigest } from "./range_digest.ts";

const SIZE_BYTES = 70_000;
const KEYS = [
  "-9223372036854775808",
  "0.1",
  "1e300",
  "''",
  "'a''b'",
  "'B'",
  "'a' || char(0)",
  "CAST(x'ff' AS TEXT)",
  "x'00'",
];
const TABLES = [
  "(a, b, v)",
  "(a, b, v, rowid)",
  "(a, b, v, PRIMARY KEY(a, b)) WITHOUT ROWID",
  "(a, b, v, PRIMARY KEY(b DESC, a)) WITHOUT ROWID",
  "(a TEXT, b REAL, v, PRIMARY KEY(a COLLATE NOCASE DESC, b), UNIQUE(b, a)) WITHOUT ROWID",
];

function digest(db: Connection, range: CheckRange): RangeDigest {
  for (const slices = digestRange(db, range);;) {
    const slice = slices.next();
    if (slice.done) return slice.value;
  }
}

function pass(db: Connection): string[] {
  const contents = [];
  let from;
  while (contents.length < 100) {
    const { content, next } = digest(db, { kind: "next", from, sizeBytes: SIZE_BYTES });
    contents.push(content);
    if (next === undefined) return contents;
    from = JSON.parse(JSON.stringify(next));
  }
  throw new Error("The pass does not end");
}

function fill(db: Connection, name: string, definition: string): void {
  db.exec(`CREATE TABLE ${name}${definition}`);
  for (const key of KEYS) {
    for (const b of [1, 2, 3]) {
      db.exec(`INSERT INTO ${name}(a, b, v) VALUES(${key}, ${b}, zeroblob(20000))`);
    }
  }
}

for (const definition of [...TABLES, "(a, b, v, rowid, _rowid_, oid)"]) {
  Deno.test({
    ...pinnedOnly(`A changed row changes exactly one range of ${definition}`),
    fn() {
      using db = openMemory();
      for (const name of ["s", "T"]) fill(db, name, definition);
      const before = pass(db);
      strictEqual(before.length > 25, TABLES.includes(definition));
      for (const [at, key] of KEYS.entries()) {
        for (const b of [1, 2, 3]) {
          const table = at % 2 === 0 ? "s" : "T";
          db.exec(`BEGIN; UPDATE ${table} SET v = randomblob(20000) WHERE a = ${key} AND b = ${b}`);
          strictEqual(pass(db).filter((each, place) => each !== before[place]).length, 1, key);
          db.exec("ROLLBACK");
        }
      }
      db.exec("ANALYZE; DROP TABLE sqlite_stat1; PRAGMA page_size=1024; VACUUM");
      deepStrictEqual(pass(db), before);
    },
  });
}

Deno.test({
  ...pinnedOnly(
    "A recent range has the last rows of the written tables, and a pass survives a dropped table",
  ),
  fn() {
    using db = openMemory();
    for (const name of ["S", "t"]) fill(db, name, "(a, b, v)");
    const recent = () => digest(db, { kind: "recent", tables: ["s"], sizeBytes: SIZE_BYTES });
    const before = recent();
    db.exec("UPDATE t SET b = 0; UPDATE s SET b = 0 WHERE rowid = 1");
    deepStrictEqual(recent(), before);
    db.exec("UPDATE s SET b = 0 WHERE rowid = 26");
    notStrictEqual(recent().content, before.content);
    const from = { table: "gone", after: ["20"] };
    const { next } = digest(db, { kind: "next", from, sizeBytes: SIZE_BYTES });
    deepStrictEqual(next, { table: "t", after: ["2"] });
  },
});
