/**
 * The writer's versions of the functions that describe the SQLite build (function overrides, Q3).
 * They return this node's values only in a query that stays out of the log. The authorizer denies
 * other calls, but does not see those in a column's DEFAULT.
 */
import { Connection } from "../../sqlite/connection.ts";
import { SqlFunctionError } from "../../sqlite/errors.ts";
import { createFunction, type ScalarFunction } from "../../sqlite/hooks/functions.ts";
import { ValueType } from "../../sqlite/values.ts";
import { sqliteVersionAt } from "./sql_policy.ts";
import type { SqlSession } from "./sql_session.ts";

export function installLocalFunctions({ connection, authorizer }: SqlSession): void {
  // An override hides the built-in function for good, so another connection provides the values.
  using plain = Connection.open(connection.library, { path: ":memory:", mode: "create" });
  const define = (name: string, argumentCount: number, local: ScalarFunction): void => {
    createFunction(connection, { name, argumentCount, innocuous: true }, (args) => {
      if (authorizer.allowsLocal) return local(args);
      const fixed = name === "sqlite_version"
        ? sqliteVersionAt(authorizer.applyVersion)
        : undefined;
      if (fixed !== undefined) return fixed;
      throw new SqlFunctionError(`not authorized to use function: ${name}`);
    });
  };
  const texts = (sql: string): string[] => plain.query(sql).map(([value]) => String(value));
  const hasFts5 = texts("PRAGMA module_list").includes("fts5");
  for (const name of ["sqlite_version", "sqlite_source_id", ...hasFts5 ? ["fts5_source_id"] : []]) {
    const [value = null] = texts(`SELECT ${name}()`);
    define(name, 0, () => value);
  }
  const options = texts("PRAGMA compile_options");
  define("sqlite_compileoption_get", 1, (args) => options[Number(args.integer(0))] ?? null);
  define("sqlite_compileoption_used", 1, (args) => {
    if (args.type(0) === ValueType.NULL) return null;
    const wanted = args.text(0).toUpperCase().replace(/^SQLITE_/, "");
    return options.some((option) => `${option.toUpperCase()}=`.startsWith(`${wanted}=`)) ? 1 : 0;
  });
}
