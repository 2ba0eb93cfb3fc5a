/**
 * The writer's versions of the functions that describe the SQLite build (function overrides, Q3).
 * They return this node's values only in a query that stays out of the log. The authorizer denies
 * other calls, but does not see those in a column's DEFAULT.
 */
import { Connection } from "../../../sqlite/connection.ts";
import { SqlFunctionError } from "../../../sqlite/errors.ts";
import { createFunction, type ScalarFunction } from "../../../sqlite/hooks/functions.ts";
import type { Library } from "../../../sqlite/library.ts";
import { ValueType } from "../../../sqlite/values.ts";
import type { SqlSession } from "../../sql/sql_session.ts";
import { applyRulesOf } from "../../shared/determinism/apply_rules.ts";

interface BuildValues {
  /** The results of the functions without arguments, by name. */
  readonly constants: ReadonlyMap<string, string>;
  readonly options: readonly string[];
}

const valuesOf = new WeakMap<Library, BuildValues>();

/**
 * Reads the values from a separate connection, because an override permanently hides the built-in
 * function.
 */
function readValues(library: Library): BuildValues {
  using plain = Connection.open(library, { path: ":memory:", mode: "create" });
  const texts = (sql: string): string[] => plain.query(sql).map(([value]) => String(value));
  const hasFts5 = texts("PRAGMA module_list").includes("fts5");
  const names = ["sqlite_version", "sqlite_source_id", ...hasFts5 ? ["fts5_source_id"] : []];
  const constants = new Map(names.map((name) => [name, texts(`SELECT ${name}()`).join()]));
  const values = { constants, options: texts("PRAGMA compile_options") };
  valuesOf.set(library, values);
  return values;
}

export function installLocalFunctions({ connection, authorizer }: SqlSession): void {
  const { constants, options } = valuesOf.get(connection.library) ?? readValues(connection.library);
  const define = (name: string, argumentCount: number, local: ScalarFunction): void => {
    createFunction(connection, { name, argumentCount, innocuous: true }, (args) => {
      if (authorizer.allowsLocal) return local(args);
      const fixed = name === "sqlite_version"
        ? applyRulesOf(authorizer.applyVersion).sqliteVersion
        : undefined;
      if (fixed !== undefined) return fixed;
      throw new SqlFunctionError(`not authorized to use function: ${name}`);
    });
  };
  for (const [name, value] of constants) define(name, 0, () => value);
  define("sqlite_compileoption_get", 1, (args) => options[Number(args.integer(0))] ?? null);
  define("sqlite_compileoption_used", 1, (args) => {
    if (args.type(0) === ValueType.NULL) return null;
    const wanted = args.text(0).toUpperCase().replace(/^SQLITE_/, "");
    return options.some((option) => `${option.toUpperCase()}=`.startsWith(`${wanted}=`)) ? 1 : 0;
  });
}
