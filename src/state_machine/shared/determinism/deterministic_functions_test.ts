/**
 * The overrides must match SQLite's built-in functions, apart from randomness and CPU-dependent
 * bits, wherever SQL can call them.
 */
import { deepStrictEqual, notStrictEqual, ok, strictEqual, throws } from "node:assert/strict";
import type { Connection } from "../../../sqlite/connection.ts";
import { setSwitches } from "../../../sqlite/settings.ts";
import { openMemory } from "../../../sqlite/testing/fixtures.ts";
import type { BindValue, ReadValue } from "../../../sqlite/values.ts";
import {
  installDeterministicMath,
  installWriterFunctions,
  OVERRIDDEN_FUNCTIONS,
} from "./deterministic_functions.ts";
import { RandomSource } from "./random_source.ts";
import { FUNCTION_RULES } from "./sql_policy.ts";

function frozen(random = new RandomSource()): Connection {
  const connection = openMemory();
  setSwitches(connection, { trustedSchema: false });
  installDeterministicMath(connection);
  installWriterFunctions(connection, random);
  return connection;
}

function both(sql: string, ...values: readonly BindValue[]): readonly [ReadValue, ReadValue] {
  using ours = frozen();
  using plain = openMemory();
  const one = (connection: Connection): ReadValue => {
    const [row] = connection.query(`SELECT ${sql}`, ...values);
    return row?.[0] ?? null;
  };
  return [one(ours), one(plain)];
}

function assertClose([left, right]: readonly [ReadValue, ReadValue], message: string): void {
  if (typeof left !== "number" || typeof right !== "number" || !Number.isFinite(right)) {
    return strictEqual(left, right, message);
  }
  const error = Math.abs(left - right) / Math.max(Math.abs(right), Number.MIN_VALUE);
  ok(error < 1e-12, `${message}: ${left} and ${right}`);
}

const UNARY = "acos acosh asin asinh atan atanh cos cosh exp ln log log10 log2 sin sinh tan tanh";

Deno.test("installDeterministicMath() matches SQLite's math functions except in the last bits", () => {
  const arguments_ = [0, 0.5, 1, -1, 2, -2.5, 10, 100.25, 1e-9, 1e300, -1e300, 700];
  for (const name of UNARY.split(" ")) {
    for (const x of arguments_) {
      assertClose(both(`${name}(?)`, { value: x }), `${name}(${x})`);
    }
    for (const sql of ["NULL", "'abc'", "' 2.5 '", "'2.5x'", "x'31'", "''", "1"]) {
      assertClose(both(`${name}(${sql})`), `${name}(${sql})`);
    }
  }
  for (const name of ["pow", "power", "atan2", "log"]) {
    for (const x of [...arguments_, NaN]) {
      for (const y of [0, 1, -1, 2.5, -0.5, 1e308]) {
        const results = both(`${name}(?, ?)`, { value: x }, { value: y });
        // SQLite has since allowed a base below 1, but stored results must not change (Q2).
        if (name === "log" && x < 1) strictEqual(results[0], null);
        else assertClose(results, `${name}(${x}, ${y})`);
      }
    }
    assertClose(both(`${name}(NULL, 2)`), `${name}(NULL, 2)`);
    assertClose(both(`${name}('3', '2')`), `${name}('3', '2')`);
    assertClose(both(`${name}('a', 2)`), `${name}('a', 2)`);
  }
  assertClose(both("pow(1, 9e999)"), "pow(1, inf)");
  assertClose(both("pow(-1, -9e999)"), "pow(-1, -inf)");
});

Deno.test("Math functions reject a long non-numeric text quickly, since they cannot be interrupted", () => {
  using connection = frozen();
  const digits = "replace(hex(zeroblob(1000000)), '0', '1')";
  deepStrictEqual(connection.query(`SELECT sin(${digits} || 'x'), pow(${digits} || '.x', 1)`), [
    [null, null],
  ]);
});

Deno.test("installDeterministicMath() returns V8's values on any CPU", () => {
  using connection = frozen();
  const [[sine, power] = []] = connection.query("SELECT sin(0.7), pow(1.1, 3.3)");
  deepStrictEqual([sine, power], [Math.sin(0.7), Math.pow(1.1, 3.3)]);
});

Deno.test("replace() replaces every character of a long text without crashing the node", () => {
  using connection = frozen();
  const sql = "SELECT length(replace(hex(zeroblob(34000000)), '0', '1'))";
  deepStrictEqual(connection.query(sql), [[68_000_000]]);
});

Deno.test("random() and randomblob() work in DEFAULT, CHECK, triggers and views (Q4)", () => {
  const content = (seed: number): ReadValue[][] => {
    const random = new RandomSource();
    random.seed(seed, 1);
    using connection = frozen(random);
    connection.exec(`CREATE TABLE t(a, r DEFAULT (random()), b DEFAULT (randomblob(4)),
        CHECK(random() IS NOT NULL));
      CREATE TABLE l(x);
      CREATE TRIGGER tt AFTER INSERT ON t BEGIN INSERT INTO l VALUES(random()); END;
      CREATE VIEW v AS SELECT random() AS r FROM t;
      INSERT INTO t(a) VALUES(1), (2)`);
    return connection.query(
      "SELECT r, hex(b) FROM t UNION ALL SELECT x, 0 FROM l UNION ALL SELECT r, 1 FROM v",
    );
  };
  deepStrictEqual(content(7), content(7));
  notStrictEqual(JSON.stringify(content(7), bigText), JSON.stringify(content(8), bigText));
  const values = content(7).map(([value]) => value);
  strictEqual(
    new Set(values).size,
    values.length,
    "one value for each call, not for each statement",
  );
});

function bigText(_key: string, value: unknown): unknown {
  return typeof value === "bigint" ? value.toString() : value;
}

Deno.test("RandomSource output never changes, because it is stored in databases", () => {
  const random = new RandomSource();
  random.seed(0x89abcdef, 0x01234567);
  deepStrictEqual(
    [random.int64(), random.int64(), random.bytes(6)],
    [-5967738577450402668n, 2135476700150227770n, Uint8Array.of(203, 75, 183, 36, 243, 201)],
  );
});

Deno.test("randomblob() interprets sizes as SQLite does", () => {
  using connection = frozen();
  deepStrictEqual(
    connection.query("SELECT length(randomblob(0)), length(randomblob(-3)), length(randomblob(7))"),
    [[1, 1, 7]],
  );
  throws(() => connection.query("SELECT randomblob(2000000000)"), {
    message: "string or blob too big",
  });
});

Deno.test("Functions that reveal node-local details raise an error, even in a DEFAULT (Q3)", () => {
  using connection = frozen();
  connection.exec("CREATE TABLE t(a, s DEFAULT (sqlite_source_id()))");
  throws(() => connection.exec("INSERT INTO t(a) VALUES(1)"), /not authorized to use function/);
  for (const [name, rule] of FUNCTION_RULES) {
    if (rule !== "local") continue;
    const argument = name.startsWith("sqlite_compileoption") ? "1" : "";
    throws(() => connection.query(`SELECT ${name}(${argument})`), /not authorized/, name);
  }
});

Deno.test("OVERRIDDEN_FUNCTIONS covers every function that the policy makes deterministic, except date and time", () => {
  const clock = /^(?:current_|date|datetime|julianday|strftime|time|timediff|unixepoch)/;
  // A connection counter that is set and not overridden (entry isolation, Q6).
  const reset = ["last_insert_rowid"];
  const missing = [...FUNCTION_RULES]
    .filter(([name, rule]) => rule === "freeze" && !clock.test(name) && !reset.includes(name))
    .filter(([name]) => !OVERRIDDEN_FUNCTIONS.includes(name));
  deepStrictEqual(missing, []);
});
