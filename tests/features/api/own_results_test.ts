/** A result has only its own counters, both forms of an error, and infinities that JSON can hold. */
import { deepStrictEqual, ok, strictEqual } from "node:assert/strict";
import { STEADY_LEADER, TestCluster } from "../../support/cluster.ts";

async function results(url: string, body: unknown, headers: HeadersInit = {}): Promise<unknown> {
  const text = typeof body === "string" ? body : JSON.stringify(body);
  const response = await fetch(url, {
    method: "POST",
    body: new TextEncoder().encode(text),
    headers,
  });
  return (await response.json()).results;
}

/** Each statement follows an INSERT of two rows by another request. */
const COUNTERS: readonly (readonly [sql: string, result: object])[] = [
  ["CREATE TABLE u(a)", {}],
  ["CREATE VIRTUAL TABLE f USING fts5(a)", {}],
  ["DROP TABLE f; DROP TABLE u", {}],
  ["PRAGMA user_version=3", {}],
  ["VACUUM", {}],
  ["UPDATE t SET a=0 WHERE 0", {}],
  ["DELETE FROM t WHERE 0", {}],
  ["INSERT INTO t SELECT 1 WHERE 0", {}],
  ["UPDATE t SET a=0 WHERE rowid=1", { rows_affected: 1 }],
  ["BEGIN; DELETE FROM t; INSERT INTO t(rowid) VALUES(7); COMMIT", {
    last_insert_id: 7,
    rows_affected: 1,
  }],
];

Deno.test("results at a leader and a follower, in the default and a named database", async (test) => {
  await using cluster = await TestCluster.start(2, { flags: STEADY_LEADER });
  const [leader, follower] = cluster.members.map(({ node }) => node.url);
  const created = await fetch(`${leader}/v1/namespaces/a/create`, { method: "POST", body: "{}" });
  ok(created.ok, await created.text());
  const bases = [`${leader}/db`, `${follower}/d/a/db`];

  await test.step("no counter is that of an earlier statement", async () => {
    for (const base of bases) {
      for (const route of ["execute", "request", "execute?associative", "load"]) {
        await results(`${base}/execute`, ["DROP TABLE IF EXISTS t", "CREATE TABLE t(a)"]);
        for (const [sql, expected] of COUNTERS) {
          if (route === "load" && sql === "VACUUM") continue;
          await results(`${base}/execute`, ["INSERT INTO t VALUES(1), (2)"]);
          // /db/request has never reported counters for a string that ends with COMMIT.
          if (route === "request" && sql.endsWith("COMMIT")) continue;
          const found = await results(`${base}/${route}`, route === "load" ? sql : [sql]);
          const rows = route.endsWith("associative") ? { rows: null } : {};
          deepStrictEqual(found, [{ ...expected, ...rows }], `${base}/${route} ${sql}`);
        }
      }
      const batch = ["INSERT INTO t(rowid) VALUES(99)", "SELECT 1", "CREATE INDEX i ON t(a)"];
      deepStrictEqual(await results(`${base}/execute?transaction`, batch), [
        { last_insert_id: 99, rows_affected: 1 },
        {},
        {},
      ]);
      // This script runs on a copy of the database.
      const script = "CREATE TABLE v(a);\nPRAGMA writable_schema=ON;\nPRAGMA writable_schema=OFF;";
      deepStrictEqual(await results(`${base}/load`, script), [{}]);
    }
  });

  await test.step("?errors= selects the forms of an error", async () => {
    const error = "no such table: none";
    const coded = { error_v2: { message: error, sqlite: { code: 1, extended_code: 1 } } };
    for (const url of bases.flatMap((base) =>
      ["execute", "query", "request"].map((each) => `${base}/${each}`)
    )) {
      for (
        const [query, expected] of [
          ["", { error, ...coded }],
          ["errors=other", { error, ...coded }],
          ["errors=V1", { error }],
          ["errors=V2", coded],
        ] as const
      ) deepStrictEqual(await results(`${url}?${query}`, ["SELECT * FROM none"]), [expected], url);
    }
  });

  await test.step("a key that Dust 0.8 has stored without error_v2 still matches", async () => {
    const send = (query: string): Promise<unknown> =>
      results(`${follower}/db/execute${query}`, ["INSERT INTO t(rowid) VALUES(500)"], {
        "idempotency-key": "k",
      });
    for (const query of ["?errors=v1", ""]) {
      deepStrictEqual(await send(query), [{ last_insert_id: 500, rows_affected: 1 }]);
    }
  });

  await test.step("an infinity is a string", async () => {
    for (const base of bases) {
      for (
        const [route, sql] of [
          ["query", "SELECT 9e999, -9e999"],
          ["execute", "INSERT INTO t VALUES(9e999) RETURNING a, -a"],
        ]
      ) {
        const [{ values }] = Object(await results(`${base}/${route}`, [sql]));
        strictEqual(JSON.stringify(values), '[["Infinity","-Infinity"]]');
      }
    }
  });
});
