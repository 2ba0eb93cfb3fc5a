/**
 * Every function, pragma, module and action of the build has a rule, and there are no other rules.
 */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { readFileSync } from "node:fs";
import { Action } from "../../../sqlite/hooks/authorizer.ts";
import { SOURCE } from "../../../sqlite/build/pinned_build.ts";
import { openMemory } from "../../../sqlite/testing/fixtures.ts";
import { ADDED_FUNCTIONS, ADDED_MODULES, LATER_FUNCTIONS } from "../../testing/added_sql.ts";
import {
  ACTION_RULES,
  actionRule,
  ALLOWED_MODULES,
  FUNCTION_RULES,
  functionRule,
  LOCAL_MODULES,
  PRAGMA_RULES,
  pragmaRules,
} from "./sql_policy.ts";

function names(sql: string): string[] {
  using connection = openMemory();
  return connection.query(sql).map(([name]) => String(name));
}

Deno.test("FUNCTION_RULES or a list of added functions names every function of the build, and no other", () => {
  const built = new Set(names("SELECT DISTINCT name FROM pragma_function_list"));
  deepStrictEqual(
    [...built].filter((name) => !FUNCTION_RULES.has(name)).sort(),
    [...ADDED_FUNCTIONS, ...LATER_FUNCTIONS].sort(),
  );
  deepStrictEqual([...FUNCTION_RULES.keys()].filter((name) => !built.has(name)), []);
});

Deno.test("PRAGMA_RULES names every pragma of the build, and no other", () => {
  const built = new Set(names("SELECT name FROM pragma_pragma_list"));
  deepStrictEqual([...built].filter((name) => !PRAGMA_RULES.has(name)), []);
  deepStrictEqual([...PRAGMA_RULES.keys()].filter((name) => !built.has(name)), []);
});

Deno.test("Every module of the build is either allowed or node-local", () => {
  const built = names("SELECT name FROM pragma_module_list");
  ok(built.length > 8);
  const unknown = built.filter((name) => !ALLOWED_MODULES.has(name) && !LOCAL_MODULES.has(name));
  deepStrictEqual(unknown.sort(), ADDED_MODULES);
});

Deno.test("No rule names a module that the build does not have", () => {
  const built = new Set(names("SELECT name FROM pragma_module_list"));
  using connection = openMemory();
  for (const name of [...ALLOWED_MODULES, ...LOCAL_MODULES]) {
    // Pragma modules are created on first use.
    if (name.startsWith("pragma_")) connection.query(`SELECT * FROM ${name} LIMIT 0`);
    else ok(built.has(name), name);
  }
});

/** The action names and codes defined in the pinned source. */
function actionsOfSource(): Record<string, number> {
  const manifest = import.meta.resolve(`${SOURCE.package}/package.json`);
  const source = readFileSync(new URL(SOURCE.file, manifest), "utf8");
  const [block = ""] = /#define SQLITE_CREATE_INDEX [^]*?\n\n/.exec(source) ?? [];
  const found = [...block.matchAll(/^#define SQLITE_(\w+) +(\d+)/gm)];
  return Object.fromEntries(found.map(([, name, action]) => [String(name), Number(action)]));
}

Deno.test("ACTION_RULES names every action of the pinned source, by its number, and no other", () => {
  // Code 0 is the obsolete COPY action.
  const { COPY: _unused, ...actions } = actionsOfSource();
  deepStrictEqual(actions, { ...Action });
  deepStrictEqual(Object.keys(ACTION_RULES), Object.keys(actions));
});

Deno.test("actionRule() denies attached files, temporary objects and unknown actions", () => {
  for (const name of ["ATTACH", "DETACH", "CREATE_TEMP_TABLE", "DROP_TEMP_VIEW"] as const) {
    strictEqual(actionRule(Action[name]), "refuse", name);
  }
  for (const action of [0, -1, 34, 1000]) strictEqual(actionRule(action), "refuse");
  strictEqual(actionRule(Action.READ), "check");
});

Deno.test("functionRule() and pragmaRules() deny unknown names and ignore case", () => {
  strictEqual(functionRule("no_such"), undefined);
  strictEqual(functionRule("RANDOM"), "freeze");
  deepStrictEqual(pragmaRules("no_such", 1), { write: "refuse", read: "skip" });
  deepStrictEqual(pragmaRules("Table_Info", 1), { write: "any", read: "any" });
});
