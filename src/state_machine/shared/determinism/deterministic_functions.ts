/**
 * Overrides of SQLite's built-in functions that make every replica compute the same values
 * (deterministic math, Q2; function overrides, Q3; deterministic `random()`, Q4).
 *
 * Math functions use V8's `Math` where that is CPU-independent software, and otherwise
 * arithmetic.ts or arctangent.ts. Random values come from the entry's seed. Functions that reveal details of the
 * connection or the build raise an error. An override replaces the built-in with the same name and
 * argument count. All are registered as innocuous, because they must work in DEFAULT, CHECK,
 * triggers and views (Q4).
 */
import type { Connection } from "../../../sqlite/connection.ts";
import { SqlFunctionError } from "../../../sqlite/errors.ts";
import {
  createFunction,
  type FunctionArguments,
  type ScalarFunction,
} from "../../../sqlite/hooks/functions.ts";
import { type BindValue, ValueType } from "../../../sqlite/values.ts";
import { VALUE_BYTES_MAX } from "./replicated_limits.ts";
import { arctangent, arctangent2 } from "./arctangent.ts";
import { hyperbolicTangent, power } from "./arithmetic.ts";
import type { RandomSource } from "./random_source.ts";
import { FUNCTION_RULES } from "./sql_policy.ts";

/** Matches in linear time: no digit can be matched by two alternative parts of the pattern. */
const NUMERIC_TEXT = /^[ \t\n\v\f\r]*[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d+)?[ \t\n\v\f\r]*$/;

/** Functions of one argument. As in SQLite, a NaN result becomes NULL. */
export const MATHEMATICS: Readonly<Record<string, (x: number) => number>> = {
  acos: Math.acos,
  acosh: Math.acosh,
  asin: Math.asin,
  asinh: Math.asinh,
  atan: arctangent,
  atanh: Math.atanh,
  cos: Math.cos,
  cosh: Math.cosh,
  exp: Math.exp,
  ln: (x) => x > 0 ? Math.log(x) : NaN,
  log: (x) => x > 0 ? Math.log10(x) : NaN,
  log10: (x) => x > 0 ? Math.log10(x) : NaN,
  log2: (x) => x > 0 ? Math.log2(x) : NaN,
  sin: Math.sin,
  sinh: Math.sinh,
  tan: Math.tan,
  tanh: hyperbolicTangent,
};

/** The argument counts under which each forbidden function must be overridden. */
const REFUSED_ARGUMENT_COUNTS: Readonly<Record<string, readonly number[]>> = {
  fts3_tokenizer: [1, 2],
  fts5: [1],
  fts5_source_id: [0],
  sqlite_compileoption_get: [1],
  sqlite_compileoption_used: [1],
  sqlite_log: [2],
  sqlite_source_id: [0],
  sqlite_version: [0],
};

/** Names of all overridden functions. sql/connection_settings.ts overrides the counters,
 * among them `last_insert_rowid()`, whose values it leaves as they are. */
export const OVERRIDDEN_FUNCTIONS: readonly string[] = [
  ...Object.keys(MATHEMATICS),
  ..."atan2 pow power log/2 random randomblob changes total_changes".split(
    " ",
  ),
];

/** Installs the overrides that every connection needs, readers included. */
export function installDeterministicMath(connection: Connection): void {
  const define = definer(connection, { deterministic: true });
  for (const [name, compute] of Object.entries(MATHEMATICS)) {
    define(name, 1, (args) => real(number(args, 0), compute));
  }
  define("atan2", 2, (args) => real2(args, arctangent2));
  define("pow", 2, (args) => real2(args, power));
  define("power", 2, (args) => real2(args, power));
  define("log", 2, (args) => real2(args, logarithm));
  refuse(connection, "refuse");
}

/** Installs the additional overrides that only the writer needs. */
export function installWriterFunctions(connection: Connection, random: RandomSource): void {
  const define = definer(connection, { deterministic: false });
  define("random", 0, () => random.int64());
  define("randomblob", 1, (args) => {
    const size = Number(args.integer(0));
    if (size > VALUE_BYTES_MAX) throw new SqlFunctionError("string or blob too big");
    return random.bytes(Math.max(1, size));
  });
  refuse(connection, "local");
}

function definer(
  connection: Connection,
  options: { readonly deterministic: boolean },
): (name: string, argumentCount: number, implementation: ScalarFunction) => void {
  return (name, argumentCount, implementation) =>
    createFunction(
      connection,
      { name, argumentCount, innocuous: true, ...options },
      implementation,
    );
}

function refuse(connection: Connection, rule: "refuse" | "local"): void {
  const define = definer(connection, { deterministic: false });
  for (const [name, counts] of Object.entries(REFUSED_ARGUMENT_COUNTS)) {
    if (FUNCTION_RULES.get(name) !== rule) continue;
    for (const count of counts) {
      define(name, count, () => {
        throw new SqlFunctionError(`not authorized to use function: ${name}`);
      });
    }
  }
}

/** Converts an argument to a number. Undefined where SQLite's functions would return NULL. */
function number(args: FunctionArguments, index: number): number | undefined {
  switch (args.type(index)) {
    case ValueType.INTEGER:
    case ValueType.REAL:
      return args.real(index);
    case ValueType.TEXT: {
      const text = args.text(index);
      return NUMERIC_TEXT.test(text) ? Number(text) : undefined;
    }
    default:
      return undefined;
  }
}

function real(x: number | undefined, compute: (x: number) => number): BindValue {
  if (x === undefined) return null;
  const value = compute(x);
  return Number.isNaN(value) ? null : { value };
}

function real2(args: FunctionArguments, compute: (x: number, y: number) => number): BindValue {
  const x = number(args, 0);
  const y = number(args, 1);
  return x === undefined || y === undefined ? null : real(x, () => compute(x, y));
}

function logarithm(base: number, x: number): number {
  if (!(base > 0) || !(x > 0)) return NaN;
  const divisor = Math.log(base);
  return divisor > 0 ? Math.log(x) / divisor : NaN;
}
