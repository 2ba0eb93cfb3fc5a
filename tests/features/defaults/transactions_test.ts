/** A transaction is all or nothing on every route, or it fails at its BEGIN. */
import { deepStrictEqual, doesNotMatch, match, rejects, strictEqual } from "node:assert/strict";
import { createClient } from "@libsql/client/http";
import { inBothDatabases, type TestDatabase } from "./databases.ts";

const test = inBothDatabases();

const SCHEMA = [
  "CREATE TABLE account(name TEXT PRIMARY KEY, balance INTEGER CHECK(balance >= 0))",
  "INSERT INTO account VALUES('ann', 10), ('bob', 0)",
];
const DEBIT = "UPDATE account SET balance = balance - 50 WHERE name = 'ann'";
const CREDIT = "UPDATE account SET balance = balance + 50 WHERE name = 'bob'";
const LEFT_OPEN = /still open at the end of the request; send BEGIN and COMMIT in one request/;

const total = async (db: TestDatabase) => (await db.rows("SELECT sum(balance) FROM account"))[0][0];

test("a lone BEGIN fails on every route without streams", async (db) => {
  for (const route of ["request", "query", "execute", "query?transaction", "request?level=none"]) {
    for (const sql of ["BEGIN", "begin immediate;", "SAVEPOINT a", "BEGIN; SELECT 1"]) {
      // An immediate transaction is a write.
      match(
        await db.errorOf(route, sql),
        /still open at the end|attempt to change/,
        `${route} ${sql}`,
      );
    }
    match((await db.outcomes(route, "BEGIN", "SELECT 1"))[0] ?? "", LEFT_OPEN);
    for (const sql of ["ROLLBACK", "COMMIT", "RELEASE a", "ROLLBACK TO a"]) {
      match(await db.errorOf(route, sql), /no transaction is active|no such savepoint/);
    }
    deepStrictEqual(await db.outcomes(route, "BEGIN", "SELECT 1", "COMMIT"), ["ok", "ok", "ok"]);
  }
  const stmt = { sql: "BEGIN" };
  match(await db.post("/v1/execute", { stmt }), /^400 .*would end with this request/);
  match(await db.post("/v1/batch", { batch: { steps: [{ stmt }] } }), /^400 .*would end with/);
  match(await db.post(db.name === "default" ? "" : "/", { statements: ["BEGIN"] }), /^400 /);
  match(await db.post("/db/execute?queue&wait", ["BEGIN"]), LEFT_OPEN);
  const client = createClient({ url: `${db.url}/` });
  await rejects(client.execute("BEGIN"), /use the client's transaction\(\) or batch\(\)/);
  client.close();
  match(await db.errorOf("execute?transaction", "SAVEPOINT a"), LEFT_OPEN);
  // As Python's libsql sends it.
  const batch = { steps: [{ stmt: { sql: "SAVEPOINT a" } }] };
  const requests = [{ type: "batch", batch }, { type: "get_autocommit" }, { type: "close" }];
  match(await db.post("/v3/pipeline", { requests }), /would end with.*is_autocommit":true.*close/);
});

test("a new stream has nothing to roll back", async (db) => {
  for (const sql of ["ROLLBACK", "RELEASE a", "ROLLBACK TO a"]) {
    match(await db.stream().attempt(sql), /no transaction is active|no such savepoint: a/);
  }
});

test("an error rolls back its block, and every result of the block says so", async (db) => {
  await db.write(...SCHEMA);
  const blocks = [
    ["BEGIN", DEBIT, CREDIT, "COMMIT"],
    ["BEGIN", CREDIT, DEBIT, "END"],
    ["SAVEPOINT a", CREDIT, "SAVEPOINT b", DEBIT, "RELEASE b", CREDIT, "RELEASE a"],
    ["BEGIN", DEBIT.replace("UPDATE", "UPDATE OR ROLLBACK"), CREDIT, "COMMIT"],
    ["BEGIN", "UPDATE nope", CREDIT, "COMMIT"],
    ["BEGIN TRANSATION", CREDIT, "COMMIT"],
    [`BEGIN; ${CREDIT}; ${DEBIT}`, `${CREDIT}; COMMIT`],
    [`BEGIN; ${CREDIT}; ${DEBIT}; COMMIT`],
  ];
  for (const route of ["execute", "request"]) {
    for (const block of blocks) {
      const outcomes = await db.outcomes(
        route,
        "SELECT 1",
        ...block,
        "DELETE FROM account WHERE 0",
      );
      deepStrictEqual(outcomes.map((each) => each === "ok"), [
        true,
        ...block.map(() => false),
        true,
      ]);
      strictEqual(await total(db), 10, block.join());
    }
  }
  deepStrictEqual(await db.outcomes("execute", "BEGIN", DEBIT, CREDIT, "COMMIT"), [
    "transaction was rolled back, because a statement failed: CHECK constraint failed: balance >= 0",
    "CHECK constraint failed: balance >= 0",
    "transaction was rolled back, so this statement did not run",
    "transaction was rolled back, so this statement did not run",
  ]);
  const outcomes = await db.outcomes(
    "execute",
    "BEGIN",
    CREDIT,
    "COMMIT; BEGIN",
    DEBIT,
    "COMMIT",
    "BEGIN",
    CREDIT,
  );
  deepStrictEqual(outcomes.map((each) => each === "ok"), [
    true,
    true,
    false,
    false,
    false,
    false,
    false,
  ]);
  strictEqual(await total(db), 60);
});

test("a queued transaction is atomic beside other queued writes, and wait reports its error", async (db) => {
  await db.write(...SCHEMA, "CREATE TABLE log(n UNIQUE ON CONFLICT FAIL)");
  const queue = (...statements: string[]) =>
    db.post("/db/execute?transaction&queue&wait", statements);
  const answers = await Promise.all([
    queue("INSERT INTO log VALUES(1)", "INSERT INTO log VALUES(2)"),
    queue(CREDIT, DEBIT),
    queue("INSERT INTO log VALUES(4), (4)"),
    queue("PRAGMA foreign_keys=OFF", CREDIT, DEBIT),
    queue("INSERT INTO log VALUES(3)"),
    db.post("/db/execute?queue&wait", [DEBIT]),
  ]);
  for (const [at, answer] of answers.entries()) {
    if (at === 0 || at === 4) match(answer, /^200 {"results":\[\],"sequence_number"/);
    else match(answer, /^200 {"results":\[{"error":".*constraint failed.*"}}\],"error":/);
  }
  strictEqual(await total(db), 10);
  deepStrictEqual(await db.rows("SELECT n FROM log ORDER BY n"), [[1], [2], [3]]);
});

test("a queued request shares no setting and no rowid with another client's", async (db) => {
  await db.write("CREATE TABLE p(id INTEGER PRIMARY KEY)", "CREATE TABLE c(p REFERENCES p)");
  const answers = await Promise.all([
    ["PRAGMA foreign_keys=OFF", "INSERT INTO p VALUES(1)"],
    ["INSERT INTO c VALUES(99)"],
    ["INSERT INTO p VALUES(2)"],
    ["INSERT INTO c VALUES(last_insert_rowid())"],
  ].map((body) => db.post("/db/execute?queue&wait", body)));
  deepStrictEqual(answers.map((each) => each.includes("error")), [false, true, false, true]);
  deepStrictEqual(await db.rows("SELECT * FROM c"), []);
});

test("a temporary table never leads to the permanent one of its name", async (db) => {
  await db.write("CREATE TABLE orders(n)", "INSERT INTO orders VALUES('real')");
  const create = "CREATE TEMP TABLE Orders(n)";
  const refusal = /cannot commit: the temporary object/;
  for (
    const [begin, commit] of [
      ["BEGIN", "COMMIT"],
      ["BEGIN IMMEDIATE", "END"],
      ["BEGIN CONCURRENT", "COMMIT"],
      ["SAVEPOINT a", "RELEASE a"],
    ] as const
  ) {
    const stream = db.stream();
    await stream.run(begin, create, "INSERT INTO orders VALUES('temporary')");
    match(await stream.attempt(commit), refusal, begin);
    await stream.run("DROP TABLE orders", commit);
  }
  // All in one pipeline, by a client that looks at no result.
  await db.stream().attempt("BEGIN", create, "COMMIT", "DROP TABLE orders", "ROLLBACK");
  const script = `${create}; INSERT INTO main.orders VALUES('half')`;
  match(await db.stream().send([{ type: "sequence", sql: script }]), refusal);
  for (const route of ["execute", "request?transaction"]) {
    match(await db.errorOf(route, create, "INSERT INTO main.orders VALUES('half')"), refusal);
    doesNotMatch(
      (await db.outcomes(route, create, "DELETE FROM orders", "DROP TABLE orders")).join(),
      /[^ok,]/,
    );
  }
  await db.stream().run("BEGIN", "CREATE TEMP TABLE other(n)", "COMMIT");
  deepStrictEqual(await db.rows("SELECT * FROM orders"), [["real"]]);
});
