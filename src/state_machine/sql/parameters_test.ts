/**
 * Binding by name, as in rqlite's API: which parameters a name matches, and that finding any number
 * of them costs no more than compiling the statement.
 */
import { deepStrictEqual, ok, throws } from "node:assert/strict";
import { Connection } from "../../sqlite/connection.ts";
import { findLibrary } from "../../sqlite/loader.ts";
import { bindValues } from "./parameters.ts";
import { SqlSession } from "./sql_session.ts";

const { library } = findLibrary({ path: undefined });

function open(): { readonly session: SqlSession } & Disposable {
  const connection = Connection.open(library, { path: ":memory:", mode: "create" });
  const session = new SqlSession(connection, { isWriter: true });
  return { session, [Symbol.dispose]: () => connection.close() };
}

Deno.test("bindValues() binds a name under every prefix, and the last duplicate wins", () => {
  using opened = open();
  const { statement } = opened.session.compile("SELECT :a, @a, $a, ?2, ?7, $a::b, :ab");
  ok(statement !== undefined);
  const named = [
    { name: "a", value: 1 },
    { name: "a", value: 2 },
    { name: "ab", value: 3 },
    { name: "nobody", value: 4 },
    { name: "b", value: 5 },
    { name: "a::b", value: 6 },
  ];
  throws(
    () =>
      bindValues(opened.session, statement, {
        positional: [],
        named: [...named, ...named],
        taken: 0,
      }),
    /no value for parameter 4/,
  );
  opened.session.authorizer.applyVersion = 7;
  bindValues(opened.session, statement, { positional: [], named: [...named, ...named], taken: 0 });
  ok(statement.step());
  const row = Array.from({ length: 7 }, (_, column) => statement.columnValue(column));
  deepStrictEqual(row, [2, 2, 2, 2, null, 6, 3]);
  statement.reset();
  for (const name of ["", ":a", "7", "?7"]) {
    const values = { positional: [], named: Array(9).fill({ name, value: 1 }), taken: 0 };
    throws(() => bindValues(opened.session, statement, values), /does not begin with a letter/);
  }
});

Deno.test("bindValues() finds thousands of names in less time than SQLite needs to compile them", () => {
  const names = Array.from({ length: 8000 }, (_, at) => `parameter${at}`);
  const named = names.map((name, value) => ({ name, value }));
  const sql = `SELECT max(${names.map((name) => `:${name}`).join(",")}) WHERE 0`
    .replace(/(?:[^,]*,){100}/g, (part) => `${part.slice(0, -1)}) + max(`);
  let ratio = Infinity;
  for (let attempt = 0; attempt < 5; attempt++) {
    using opened = open();
    const startedMs = performance.now();
    const { statement } = opened.session.compile(sql);
    ok(statement !== undefined);
    const compiledMs = performance.now();
    bindValues(opened.session, statement, { positional: [], named, taken: 0 });
    const boundMs = performance.now() - compiledMs;
    statement.finalize();
    ratio = Math.min(ratio, boundMs / (compiledMs - startedMs));
  }
  // SQLite's lookup makes three linear searches per name, which takes over three times as long.
  ok(ratio < 1.5, `binding took ${ratio.toFixed(2)} times as long as compiling`);
});

Deno.test("bindValues() looks up only the names that a statement uses, so a long script cannot stall writes", () => {
  const named = Array.from({ length: 100_000 }, (_, value) => ({ name: `a${value}`, value }));
  const values = { positional: [], named, taken: 0 };
  using opened = open();
  const { statement } = opened.session.compile("SELECT :a7");
  ok(statement !== undefined);
  const startedMs = performance.now();
  for (let count = 0; count < 5000; count++) {
    bindValues(opened.session, statement, values);
  }
  // Looking up every name would take half a minute.
  ok(performance.now() - startedMs < 5000);
  ok(statement.step());
  deepStrictEqual(statement.columnValue(0), 7);
});
