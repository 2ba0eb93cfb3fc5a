/** The vector functions, against libSQL's own library and on both of the library's code paths. */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { messageOf } from "../../../base/errors/errors.ts";
import { testSeed } from "../../../base/testing/seed.ts";
import type { Connection } from "../../connection.ts";
import { openMemory, pinnedOnly, testLibrary } from "../../testing/fixtures.ts";
import { LibsqlDatabase, randomNumbers, randomVector } from "../../testing/vectors.ts";

const TYPES = ["vector", "vector32", "vector64", "vector1bit", "vector8", "vector16", "vectorb16"];
const EDGES = "0 -0 1 -1 .5 5. +2 1e3 1E-3 65504 65520 6e-8 3e-8 6.1e-5 1e-40 16777217".split(" ");
const BAD = [
  ..."''|'['|']'|'1,2'|'[1,2'|'[1,]'|'[,]'|'[1,,2]'|'[a]'|'[1e]'|'[1]x'|'[[1]]'|'[nan]'".split("|"),
  ..."'[0x10]'|'[1;2]'|'[\"1\"]'|'{}'|NULL|1|1.5|x'07'|x'000000'|x'000001'|x'000002'".split("|"),
  "x'03'",
  "x'04'",
  "zeroblob(262148)",
  "'[' || replace(hex(zeroblob(65536)), '00', '1,') || '1]'",
];

interface Expression {
  readonly sql: string;
  /** The function whose blob the result shows. */
  readonly type?: string;
}

function expressions(count: number): Expression[] {
  const random = randomNumbers(testSeed());
  const below = (end: number) => Math.floor(random() * end);
  const pick = <Item>(list: readonly Item[]) => list[below(list.length)] as Item;
  const number = () =>
    random() < 0.15 ? pick(EDGES) : ((random() - 0.5) * 10 ** below(3)).toFixed(below(9));
  const text = (size: number) =>
    `'${pick(["", " "])}[${Array.from({ length: size }, number).join(pick([",", ", ", " ,\n"]))}]'`;
  const source = (size: number) =>
    random() < 0.1 ? pick(BAD) : pick([
      () => text(size),
      () => `x'${randomVector(random, size).toHex()}'`,
      () => `${pick(TYPES)}(${text(size)})`,
    ])();
  return Array.from({ length: count }, () => {
    const [size, type] = [pick([below(9), below(40), below(400)]), pick(TYPES)];
    const other = random() < 0.1 ? source(size + below(2)) : `${type}(${source(size)})`;
    return pick<() => Expression>([
      () => ({ sql: `hex(${type}(${source(size)}))`, type }),
      () => ({ sql: `vector_extract(${source(size)})` }),
      () => ({ sql: `vector_distance_cos(${type}(${source(size)}), ${other})` }),
      () => ({ sql: `vector_distance_l2(${type}(${source(size)}), ${other})` }),
    ])();
  });
}

function outcome(database: Connection | LibsqlDatabase, { sql, type }: Expression): unknown {
  let value;
  try {
    value = database.query(`SELECT ${sql}`)[0]?.[0];
  } catch (error) {
    return `error: ${messageOf(error)}`;
  }
  if (type !== "vector8") return value;
  // libSQL leaves the padding of an 8-bit vector uninitialized.
  const bytes = Uint8Array.fromHex(`${value}`);
  return bytes.fill(0, bytes.length - 11 - (bytes.at(-2) ?? 0), bytes.length - 11).toHex();
}

Deno.test({
  ...pinnedOnly("1,000 random vector expressions give libSQL's bytes, errors and distances"),
  fn: () => {
    using dust = openMemory();
    using libsql = new LibsqlDatabase();
    let errorCount = 0;
    for (const expression of expressions(1000)) {
      // On arm64, libSQL decodes these with a fused multiply-add. Dust keeps the bytes of x86-64.
      if (Deno.build.arch === "aarch64" && expression.sql.includes("(vector8(")) continue;
      const [ours, theirs] = [outcome(dust, expression), outcome(libsql, expression)];
      if (`${theirs}`.startsWith("error")) errorCount += 1;
      const isClose = typeof ours === "number" && typeof theirs === "number" &&
        Math.abs(ours - theirs) <= 1e-5 * Math.max(1, Math.min(ours, theirs));
      if (!isClose) strictEqual(ours, theirs, expression.sql);
    }
    ok(errorCount > 50 && errorCount < 300, `${errorCount} errors`);
  },
});

Deno.test({
  ...pinnedOnly("A blob whose length contradicts its type is an error wherever it is read"),
  fn: () => {
    using db = openMemory();
    const error = (sql: string) => outcome(db, { sql });
    const size = "error: vector: unexpected data part size: type=1, dims=1, 6 != 4";
    strictEqual(error("vector_extract(zeroblob(6))"), size);
    strictEqual(error("vector_distance_l2(zeroblob(6), zeroblob(4))"), size);
    strictEqual(error("vector32(x'00ff03')"), "error: vector: blob is too short for type 3");
    strictEqual(error("vector32(x'000004')"), "error: vector: blob is too short for type 4");
  },
});

Deno.test({
  ...pinnedOnly("Distances have the same bits with vector instructions and without"),
  fn: () => {
    using db = openMemory();
    const distances = (isPortable: boolean) => {
      const usesAvx2 = testLibrary().symbols.dust_choose_vector_code?.(isPortable ? 1 : 0);
      ok(!isPortable || usesAvx2 === 0);
      const random = randomNumbers(1);
      return Array.from({ length: 600 }, (_, size) => {
        const [x, y] = ["?1", "?2"].map((name) => `${["vector", "vector16"][size % 2]}(${name})`);
        const sql = `SELECT vector_distance_cos(${x}, ${y}), vector_distance_l2(${x}, ${y})`;
        return db.query(sql, randomVector(random, size + 1), randomVector(random, size + 1))[0];
      });
    };
    const portable = distances(true);
    deepStrictEqual(distances(false), portable);
    // Stored results depend on these bits, so no build on any processor may change them.
    const digest = db.query("SELECT sha1(?)", JSON.stringify(portable))[0]?.[0];
    strictEqual(digest, "34a195ea1da946d2df35db02db3b41ff14906934");
  },
});
